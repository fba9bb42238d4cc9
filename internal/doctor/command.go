package doctor

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Command is a command of rmq.
type Command struct {
	Name  string // such as "msg skip"
	Args  []string
	Flags []any // names and values; true for a flag without a value
}

func command(name string, args []string, flags ...any) *Command { return &Command{name, args, flags} }

// Line returns the command for a POSIX shell, with further options.
func (c Command) Line(more ...string) string {
	var options []string
	for pair := range slices.Chunk(c.Flags, 2) {
		if options = append(options, fmt.Sprint("--", pair[0])); pair[1] != true {
			options = append(options, fmt.Sprint(pair[1]))
		}
	}
	all := slices.Concat(c.Args, options, more)
	if slices.ContainsFunc(c.Args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		all = slices.Concat(options, more, []string{"--"}, c.Args)
	}
	var line strings.Builder
	line.WriteString("rmq " + c.Name)
	for _, word := range all {
		line.WriteString(" " + shellQuote(word))
	}
	return line.String()
}

func shellQuote(word string) string {
	if plain, _ := regexp.MatchString(`^[\w%+./:=-]+$`, word); plain {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
