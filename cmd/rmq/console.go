package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/console"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
)

func consoleCommand() command {
	return command{
		use: "console", summary: "Serve the web console for a cluster",
		details: `The console is read-only without --writable. Your credentials are not used: if
the cluster has access control, visitors log in. If it has none, everyone who
can reach the console can read all messages, so an address for other machines
needs --public.`,
		examples: []string{
			"rmq console -n mq.example.com:9876",
			"rmq console --listen :8443 --https-cert web.pem --https-key web.key --writable",
		},
		flags: []cli.Flag{
			stringFlag("listen ADDRESS", "127.0.0.1:8080", "where to listen"),
			boolFlag("writable", "let visitors send messages and make changes"),
			boolFlag("public", "let other machines in without a login"),
			listFlag("host NAME", "another host name that browsers may use"),
			stringFlag("https-cert FILE", "", "serve HTTPS with this certificate (PEM)"),
			stringFlag("https-key FILE", "", "private key of that certificate (PEM)"),
		},
		local: serveConsole,
	}
}

func serveConsole(ctx context.Context, c *call) error {
	t, err := c.chooseTarget()
	if err != nil {
		return err
	}
	cfg, err := consoleConfig(c, t)
	if err != nil {
		return err
	}
	log, closeLog := c.newLogger()
	defer closeLog()
	c.showWarnings()
	saved := c.loadRoster(t)
	defer func() { _ = saved.save() }() // the console works without the file
	cfg.Logger, cfg.Roster = log, &saved.Roster
	s, err := console.Start(ctx, cfg)
	if cannotListen(err) {
		return fmt.Errorf("%w; choose another address with --listen", err)
	} else if errors.Is(err, console.ErrUnprotected) {
		return c.usagef("%v; listen on 127.0.0.1, turn on access control, or add --public", err)
	} else if err != nil {
		return err
	}
	if err = c.done(object{"console": s.URL()}, "Stop with Ctrl-C. The console for %s is at %s", t.NameServers, s.URL()); err == nil {
		<-ctx.Done()
	}
	return errors.Join(err, shutDown(s.Close))
}

func consoleConfig(c *call, t target) (console.Config, error) {
	cfg := console.Config{Addr: c.cmd.String("listen"), Writable: c.cmd.Bool("writable"), Public: c.cmd.Bool("public"), Hosts: c.cmd.StringSlice("host")}
	if c.cmd.IsSet("https-cert") || c.cmd.IsSet("https-key") {
		cert, err := servertls.KeyPair(c.cmd.String("https-cert"), c.cmd.String("https-key"))
		if err != nil {
			return cfg, c.usagef("--https-cert and --https-key: %v", err)
		}
		cfg.TLS = &tls.Config{Certificates: []tls.Certificate{*cert}}
	}
	t.AccessKey, t.SecretKey = "", ""
	opts, err := t.options()
	cfg.ClientOptions = append(opts, rocketmq.WithRequestTimeout(c.cmd.Duration("timeout")))
	return cfg, err
}
