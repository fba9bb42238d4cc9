package topology

import (
	"cmp"
	"slices"
	"strings"
)

// A Report is the result of comparing a cluster with a [Plan].
type Report struct {
	Differences []Difference
	// NotChecked names what the cluster does not show to this client, and why. A proxy shows only that topics exist.
	NotChecked []string
}

// A Difference is something that the cluster lacks, or a setting with which messages would not be read.
type Difference struct {
	Problem string
	// Command corrects it. Run it with the name servers and the namespace of the client.
	Command string
}

// String returns the report as lines of text.
func (r Report) String() string {
	var lines []string
	for _, d := range r.Differences {
		lines = append(lines, d.Problem, "    "+d.Command)
	}
	for _, text := range r.NotChecked {
		lines = append(lines, "not checked: "+text)
	}
	return cmp.Or(strings.Join(lines, "\n"), "the cluster has all topics and groups")
}

// command returns a command line of rmq.
func command(verb, name string, flags ...string) string {
	if strings.HasPrefix(name, "-") {
		return strings.Join(slices.Concat([]string{"rmq", verb}, flags, []string{"--", quote(name)}), " ")
	}
	return strings.Join(append([]string{"rmq", verb, quote(name)}, flags...), " ")
}

// quote makes a name one word for a shell. The name of a cluster can have any characters.
func quote(name string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-%."
	if name == "" || strings.Trim(name, plain) != "" {
		return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
	}
	return name
}
