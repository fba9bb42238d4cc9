package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/mfile"
)

// contextFile is the file of saved contexts.
type contextFile struct {
	Current  string            `json:"current"`
	Contexts map[string]target `json:"contexts"`

	path string // "" if the user has no home directory
}

func (p *process) loadContexts() (*contextFile, error) {
	f := &contextFile{path: p.getenv("RMQ_CONFIG")}
	if dir, err := os.UserConfigDir(); f.path == "" && err == nil {
		f.path = filepath.Join(dir, "rmq", "contexts.json")
	}
	text, err := os.ReadFile(f.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(text) > 0 {
		if err := json.Unmarshal(text, f); err != nil {
			return nil, fmt.Errorf("%s: %w; repair or delete this file", f.path, err)
		}
	}
	if f.Contexts == nil {
		f.Contexts = map[string]target{}
	}
	return f, nil
}

func (f *contextFile) names() []string { return slices.Sorted(maps.Keys(f.Contexts)) }

func (f *contextFile) get(name string) (target, error) {
	t, ok := f.Contexts[name]
	if !ok {
		return t, notFoundf("there is no context %q%s", name, didYouMean(name, f.names()))
	}
	return t, nil
}

// save replaces the file with one that only its owner can read.
func (f *contextFile) save() error {
	if f.path == "" {
		return errors.New("there is no home directory to save contexts in; set RMQ_CONFIG to the name of a file")
	}
	text, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return err
	}
	return mfile.ReplacePrivate(f.path, append(text, '\n'))
}
