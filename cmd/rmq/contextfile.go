package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gorocketmq/rocketmq/internal/base/textfile"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
)

// contextFile is the file of saved contexts.
type contextFile struct {
	Current  string            `json:"current"`
	Contexts map[string]target `json:"contexts"`

	path    string // "" if the user has no home directory
	unknown error  // names a key without effect
}

// contextsPath returns "" if the user has no home directory.
func (p *process) contextsPath() string {
	path := p.variable("RMQ_CONFIG")
	if dir, err := os.UserConfigDir(); path == "" && err == nil {
		path = filepath.Join(dir, "rmq", "contexts.json")
	}
	return path
}

func (p *process) loadContexts() (*contextFile, error) {
	f := &contextFile{path: p.contextsPath()}
	text, err := textfile.Read(f.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(bytes.TrimSpace(text)) > 0 {
		if err := f.decode(text); err != nil {
			return nil, fmt.Errorf("%s: %.500s; repair or delete this file", f.path, err.Error())
		}
	}
	if f.unknown != nil { // it may be misspelt, or belong to a newer version
		p.notef("%s: %.200s is ignored.", f.path, strings.TrimPrefix(f.unknown.Error(), "json: "))
	}
	if f.Contexts == nil {
		f.Contexts = map[string]target{}
	}
	return f, nil
}

// maxContextFile has room for thousands of contexts.
const maxContextFile = 1 << 20

func (f *contextFile) decode(text []byte) error {
	if len(text) > maxContextFile {
		return fmt.Errorf("the file is larger than the limit of %d MiB", maxContextFile>>20)
	}
	for i, line := range bytes.Split(text, []byte("\n")) {
		if !utf8.Valid(line) { // package json would silently change it
			return fmt.Errorf("line %d is not UTF-8", i+1)
		}
	}
	err := json.Unmarshal(text, f)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("line %d: %w", textfile.LineAt(text, int(max(syntax.Offset-1, 0))), err)
	}
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	f.unknown = strict.Decode(new(contextFile))
	return err
}

// usable is get for a context that is about to be used.
func (f *contextFile) usable(name string) (target, error) {
	t, err := f.get(name)
	if err == nil && t.NameServers == "" {
		err = fmt.Errorf("context %q has no nameServers; set them with rmq context set", name)
	}
	return t, err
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
	if len(text) >= maxContextFile { // No later command could read it.
		return fmt.Errorf("%s would be larger than the limit of %d MiB, so nothing was saved", f.path, maxContextFile>>20)
	}
	if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return err
	}
	return mfile.ReplacePrivate(f.path, append(text, '\n'))
}
