package main

import (
	"context"
	"flag"
)

func (o *options) consoleFlags(fs *flag.FlagSet) {
	fs.StringVar(&o.console.Addr, "console", "", "")
	fs.BoolVar(&o.console.Writable, "console-write", false, "")
	fs.BoolVar(&o.console.Public, "console-public", false, "")
	fs.Func("console-host", "", func(name string) error {
		o.console.Hosts = append(o.console.Hosts, name)
		return nil
	})
}

// startConsole starts the console if it is wanted.
func (n *servers) startConsole(ctx context.Context, o *options) error {
	cfg := o.console
	if cfg.Addr == "" {
		return nil
	}
	if tls := n.Config.TLS; tls.Required || o.tls.CertPath != "" {
		cfg.TLS = tls.Accept // or the console would be a way around client certificates
	}
	cfg.Public = cfg.Public || n.Config.TLS.Mutual // the certificate is the login
	if cfg.TLS == nil && !loopback(cfg.Addr) {
		n.Log.With("server", "console").Warn("other machines can reach the console, and it is not encrypted; use 127.0.0.1, or -tls-cert and access control", "addr", cfg.Addr)
	}
	return n.StartConsole(ctx, cfg)
}
