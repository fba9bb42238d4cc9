# Completion of rmq for bash 3.2 and later. It never evaluates the command line.
_rmq() {
  local line=${COMP_LINE:0:COMP_POINT} words current name
  line=${line//[\"\']/}
  current=${line##*[[:space:]]}
  # COMP_WORDS would split addresses at their colon.
  read -ra words <<< "${line%"$current"}"
  COMPREPLY=()
  case "${words[*]}" in *[\<\>]) return ;; esac
  case $current in -*) words+=("${current%%=*}") ;; esac
  words=("${words[@]/#\~/$HOME}")
  while IFS=: read -r name _; do
    if [[ -n $name && $name == "$2"* ]]; then COMPREPLY+=("$name"); fi
  done <<< "$("${1/#\~/$HOME}" "${words[@]:1}" --generate-shell-completion 2> /dev/null)"
}
complete -o bashdefault -o default -F _rmq rmq
