#!/usr/bin/env bash
# Compares the speed of two commits, and fails if NEW is clearly slower. Both are
# measured with the benchmark of the working tree, so that their loads are the same.
set -euo pipefail

resolve() {
	git rev-parse --quiet --short --verify "$1^{commit}" && return
	echo "bench/compare.sh: $1 is not a commit, branch or tag" >&2
	return 2
}

if [ $# -lt 2 ]; then
	echo "usage: bench/compare.sh OLD NEW [flags of mqbench]" >&2
	exit 2
fi
cd "$(dirname "$0")/.."
old=$(resolve "$1")
new=$(resolve "$2")
shift 2
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

for commit in "$old" "$new"; do
	echo "building $commit"
	src=$tmp/$commit/src
	mkdir -p "$src/bench"
	git archive "$commit" -- . ':!bench' | tar -x -C "$src"
	cp bench/*.go bench/go.mod bench/go.sum "$src/bench"
	rm "$src/bench/ours_recent.go"
	rm -rf "$src"/internal/test/{apache,freeport,proc,relay}
	mkdir -p "$src/internal/test"
	cp -R internal/test/{apache,freeport,proc,relay} "$src/internal/test"
	go -C "$src" build -trimpath -o "$tmp/$commit/rmqbroker" ./cmd/rmqbroker
	go -C "$src/bench" build -trimpath -mod=mod -o "$tmp/$commit/mqbench" .
done

"$tmp/$new/mqbench" -base "$tmp/$old" -rmqbroker "$tmp/$new/rmqbroker" \
	-commit "$new" -command "bench/compare.sh $old $new${*:+ $*}" "$@"
