package main

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

// TestReplacedRelease checks that builds are only compared if the replace line is their difference.
func TestReplacedRelease(t *testing.T) {
	plain := []*debug.Module{{Path: "other"}, {Path: officialModule, Version: "v2.1.2"}}
	replaced := []*debug.Module{{Path: officialModule, Version: "v2.1.2", Replace: &debug.Module{}}}
	older := []*debug.Module{{Path: officialModule, Version: "v2.1.1"}}
	if got, err := replacedRelease(plain, replaced); got != "v2.1.2" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	for name, builds := range map[string][2][]*debug.Module{
		"neither replaced": {plain, plain}, "both replaced": {replaced, replaced}, "swapped": {replaced, plain},
		"other version": {older, replaced}, "no client": {nil, replaced},
	} {
		if _, err := replacedRelease(builds[0], builds[1]); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

// TestSwitchDocs checks that a result is judged by the required ratios, and reaches the documentation.
func TestSwitchDocs(t *testing.T) {
	s, docs := settings{results: t.TempDir()}, t.TempDir()
	res := result{Name: "switch"}
	for _, w := range switchWorkloads(s) {
		res.Reports = append(res.Reports, report{Workload: w.Name, goals: w.goals, Rounds: []round{{Points: []point{{Rate: 1000}, {Rate: 9000}}}}})
	}
	if err := res.finish(s); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(res.Table, ">= 15x | **NOT met**") || !strings.Contains(res.Table, ">= 4x | met") {
		t.Errorf("with a ratio of 9:\n%s", res.Table)
	}
	page := prepareDocs(t, docs)
	if err := os.WriteFile(page, []byte("<!-- generated: switch --><!-- end: switch -->"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := docsMain([]string{s.results, docs}); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(page); err != nil || !strings.Contains(string(b), figuresOnly(res.Table)) {
		t.Errorf("%v; the page is\n%s", err, b)
	}
}
