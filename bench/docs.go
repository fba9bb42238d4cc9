package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// docsMain writes the saved results into PERFORMANCE.md, and draws its charts.
func docsMain(args []string) error {
	if len(args) != 2 {
		return errors.New("want the directories of the results and of the documentation")
	}
	file := filepath.Join(args[1], "reference", "PERFORMANCE.md")
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	page, results := string(b), map[string]result{}
	for _, name := range []string{"switch", "network", "ordered", "breadth", "proxy", "lite", "peer", "java", "nats"} {
		r, err := readResult(args[0], name)
		if errors.Is(err, fs.ErrNotExist) && !strings.Contains(page, beginMark(name)) {
			continue
		}
		text := r.published()
		if errors.Is(err, fs.ErrNotExist) {
			fmt.Printf("%s has no result in %s\n", name, args[0])
			text = "Not measured.\n"
		} else if err != nil {
			return fmt.Errorf("result of %s: %w", name, err)
		}
		if page, err = replaceSection(page, name, text); err != nil {
			return err
		}
		results[name] = r
	}
	rates := chart("Messages per second (more is better)", results, func(panel) metric { return byRate })
	costs := chart("CPU time per message (less is better)", results, func(p panel) metric { return p.cpu })
	if r := results["network"]; r.Reports != nil {
		if err := os.WriteFile(filepath.Join(args[1], "images", "network.svg"), networkChart(r), 0o644); err != nil {
			return err
		}
	}
	return errors.Join(
		os.WriteFile(file, []byte(page), 0o644),
		os.WriteFile(filepath.Join(args[1], "images", "throughput.svg"), rates, 0o644),
		os.WriteFile(filepath.Join(args[1], "images", "cpu.svg"), costs, 0o644))
}

// published returns a result as the page shows it.
func (r *result) published() string {
	machine, _, _ := strings.Cut(r.Machine, ";")
	return fmt.Sprintf("`%s` at commit %s, on %s. Medians of %s. Compared with %s.\n\n%s",
		r.Command, r.Commit, machine, r.Method, r.Other, figuresOnly(r.Table))
}

// figuresOnly removes from a closing table what only developers need: the last two columns, with the
// targets, and the CPU times, which a chart shows.
func figuresOnly(table string) string {
	var b strings.Builder
	for row := range strings.Lines(table) {
		if strings.Contains(row, "| "+byBrokerCPU.unit+" |") {
			continue
		}
		if cells := strings.SplitAfter(row, "|"); len(cells) > 7 { // the last one is the end of the line
			b.WriteString(cells[0] + cells[1] + strings.Join(cells[4:len(cells)-3], "") + "\n")
		}
	}
	return b.String()
}

func beginMark(name string) string { return "<!-- generated: " + name + " -->" }

// replaceSection replaces the text between two marks.
func replaceSection(page, name, text string) (string, error) {
	begin, end := beginMark(name), "<!-- end: "+name+" -->"
	before, rest, _ := strings.Cut(page, begin)
	_, after, ok := strings.Cut(rest, end)
	if !ok {
		return "", fmt.Errorf("the page needs the marks %s and %s", begin, end)
	}
	return before + begin + "\n\n" + text + "\n" + end + after, nil
}
