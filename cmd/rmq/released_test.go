package main

import (
	"flag"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/internal/test/released"
)

var releasing = flag.Bool("release", false, "add the current commands, flags and keys to "+released.File)

func TestNothingReleasedIsRemoved(t *testing.T) {
	p := &process{stdout: io.Discard, stderr: io.Discard, getenv: func(string) string { return "" }}
	app := rootCommand().build(p)
	enableCompletion(app, p)
	require.NoError(t, app.Run(t.Context(), []string{"rmq"})) // adds the command "completion"

	var items []string
	var walk func(path string, cmd *cli.Command)
	walk = func(path string, cmd *cli.Command) {
		items = append(items, path)
		for _, alias := range cmd.Aliases {
			items = append(items, path+" or "+alias)
		}
		for _, f := range cmd.Flags {
			item := path + " --" + f.Names()[0]
			for _, alias := range f.Names()[1:] {
				items = append(items, item+" or -"+alias)
			}
			if f.(cli.DocGenerationFlag).TakesValue() {
				item += " VALUE"
			}
			items = append(items, item)
		}
		for _, sub := range cmd.Commands {
			walk(path+" "+sub.Name, sub)
		}
	}
	walk("rmq", app)
	for _, typ := range []reflect.Type{reflect.TypeFor[contextFile](), reflect.TypeFor[target]()} {
		for f := range typ.Fields() {
			if key, _, _ := strings.Cut(f.Tag.Get("json"), ","); key != "" {
				items = append(items, "contexts.json "+key)
			}
		}
	}
	released.Check(t, items, *releasing)
}
