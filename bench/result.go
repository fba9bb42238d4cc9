package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"
)

// A result is what a benchmark saves for the documentation.
type result struct {
	Name, Command, Commit, Date, Machine, Other, Method, Table string
	Reports                                                    []report
}

func newResult(s settings, name, other string) (result, error) {
	machine, err := describeMachine(s.dir)
	return result{
		Name: name, Command: s.command, Commit: s.commit, Date: time.Now().UTC().Format(time.DateOnly), Machine: machine, Other: other,
		Method: fmt.Sprintf("%d rounds of %v, each after a warm-up of %v", s.rounds, s.window, s.warmup),
	}, err
}

func (r *result) markdown() string {
	return fmt.Sprintf("* Command: `%s`, on %s at commit %s\n* Machine: %s\n* Other: %s\n* Medians of %s\n\n%s",
		r.Command, r.Date, r.Commit, r.Machine, r.Other, r.Method, r.Table)
}

// finish prints the closing table and saves the result. A partial or profiled run does not replace
// a complete one.
func (r *result) finish(s settings) error {
	if len(r.Reports) == 0 {
		return fmt.Errorf("no workload matches -only %q", s.only)
	}
	r.Table = table(r.Reports)
	fmt.Print("\n", r.markdown())
	if s.results == "" {
		return nil
	}
	file := r.Name + ".json"
	if s.only != "" || len(s.on) == 1 || s.profiles != "" || s.network.partial() {
		file = r.Name + ".partial.json"
	}
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.results, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.results, file), append(b, '\n'), 0o644)
}

func readResult(dir, name string) (r result, err error) {
	b, err := os.ReadFile(filepath.Join(dir, name+".json"))
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	return r, err
}

func moduleVersion(path string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == path {
				return m.Version
			}
		}
	}
	return "(unknown version)"
}
