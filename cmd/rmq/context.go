package main

import (
	"context"
	"path/filepath"

	"github.com/urfave/cli/v3"
)

func contextCommand() command {
	return command{
		use: "context", summary: "Save the settings of clusters under names",
		details: `Flags take precedence over the environment, and that over the current context.
Without any of them, rmq uses ` + defaultNameServer + `. Contexts are saved in the file
$RMQ_CONFIG, or rmq/contexts.json in your configuration directory.`,
		sub: []command{{
			use: "set CONTEXT", aliases: []string{"add"}, summary: "Create or change a context",
			details: `It saves the global flags for name servers, namespace, expected brokers,
credentials and TLS.

The file has mode 0600, but is not encrypted. To keep the secret key out of it,
set RMQ_SECRET_KEY instead.`,
			examples: []string{
				"rmq context set staging -n ns1:9876,ns2:9876",
				"rmq context set prod -n mq:9876 --tls --access-key ops --secret-stdin < secret.txt",
			},
			flags: []cli.Flag{boolFlag("secret-stdin", "read the secret key from standard input")},
			local: withContexts(setContext),
		}, {
			use: "use CONTEXT", summary: "Choose the current context",
			examples: []string{"rmq context use staging"}, local: withContexts(useContext),
		}, {
			use: "list", aliases: []string{"ls"}, summary: "List the contexts",
			examples: []string{"rmq context list"}, local: withContexts(listContexts),
		}, {
			use: "show", summary: "Show the settings that commands would use",
			examples: []string{"rmq context show"}, local: showTarget,
		}, {
			use: "delete CONTEXT", aliases: []string{"rm"}, summary: "Delete a context",
			examples: []string{"rmq context delete staging"}, local: withContexts(deleteContext),
		}},
	}
}

func withContexts(do func(context.Context, *call, *contextFile) error) action {
	return func(ctx context.Context, c *call) error {
		f, err := c.loadContexts()
		if err != nil {
			return err
		}
		return do(ctx, c, f)
	}
}

func setContext(ctx context.Context, c *call, f *contextFile) (err error) {
	name := c.arg(0)
	t := f.Contexts[name]
	t.applyFlags(c.cmd)
	if t.NameServers == "" {
		return c.usagef("a context needs name servers; pass them with -n")
	}
	if c.cmd.Bool("secret-stdin") {
		if t.SecretKey, err = c.readSecret(ctx); err != nil {
			return err
		}
	}
	for _, path := range []*string{&t.TLSCA, &t.TLSCert, &t.TLSKey} {
		if *path != "" {
			if *path, err = filepath.Abs(*path); err != nil {
				return err
			}
		}
	}
	f.Contexts[name] = t
	if err := f.save(); err != nil {
		return err
	}
	if name != f.Current {
		defer c.notef("Choose it with --context %s, or with: rmq context use %[1]s", name)
	}
	return c.done(object{"context": name}, "Saved context %s in %s.", name, f.path)
}

func useContext(_ context.Context, c *call, f *contextFile) error {
	f.Current = c.arg(0)
	if _, err := f.get(f.Current); err != nil {
		return err
	}
	if err := f.save(); err != nil {
		return err
	}
	if c.variable("NAMESRV_ADDR") != "" {
		defer c.notef("NAMESRV_ADDR is set and takes precedence. Unset it to use the context.")
	}
	return c.done(object{"context": f.Current}, "The current context is %s.", f.Current)
}

func deleteContext(_ context.Context, c *call, f *contextFile) error {
	name := c.arg(0)
	if _, err := f.get(name); err != nil {
		return err
	}
	delete(f.Contexts, name)
	if f.Current == name {
		f.Current = ""
	}
	if err := f.save(); err != nil {
		return err
	}
	return c.done(object{"context": name}, "Deleted context %s.", name)
}

// targetRow is a target without its secret.
type targetRow struct {
	NameServers string `json:"nameServers" text:"Name servers"`
	Namespace   string `json:"namespace" text:"Namespace"`
	AccessKey   string `json:"accessKey" text:"Access key"`
	TLS         bool   `json:"tls" text:"TLS"`

	ExpectBrokers words `json:"expectBrokers,omitempty" text:"Expected brokers"`
}

func (t target) row() targetRow {
	return targetRow{t.NameServers, t.Namespace, t.AccessKey, t.usesTLS(), t.ExpectBrokers}
}

func listContexts(_ context.Context, c *call, f *contextFile) error {
	type row struct {
		Context string `json:"context" text:"Context"`
		Current bool   `json:"current" text:"Current"`
		targetRow
	}
	return c.print(rows(f.names(), func(name string) row { return row{name, name == f.Current, f.Contexts[name].row()} }))
}

func showTarget(_ context.Context, c *call) error {
	t, err := c.chooseTarget()
	if err != nil {
		return err
	}
	type row struct {
		Context string `json:"context" text:"Context"`
		targetRow
	}
	return c.print(row{t.context, t.row()})
}
