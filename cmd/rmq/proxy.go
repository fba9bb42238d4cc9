package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/gateway"
	"github.com/gorocketmq/rocketmq/internal/grpc/proxy"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
)

func proxyCommand() command {
	return command{
		use: "proxy", summary: "Serve the gRPC clients of RocketMQ 5 for a cluster",
		details: `It accepts TLS and plain connections on one port. If the cluster has access
control, pass the credentials of a super user. The proxy needs them to verify
its clients, who only get their own permissions.`,
		examples: []string{
			"rmq proxy -n mq.example.com:9876",
			"rmq proxy --listen :8081 --grpc-cert server.pem --grpc-key server.key",
		},
		flags: append([]cli.Flag{
			stringFlag("listen ADDRESS", "127.0.0.1:8081", "where to listen"),
			stringFlag("grpc-cert FILE", "", "require TLS, with this certificate (PEM)"),
			stringFlag("grpc-key FILE", "", "private key of that certificate (PEM)"),
			stringFlag("grpc-client-ca FILE", "", "require client certificates of these CAs (PEM)"),
		}, grpcFlags("", 20*time.Second)...),
		run: serveProxy,
	}
}

// grpcFlags returns the flags that proxyConfig reads.
func grpcFlags(retry string, poll time.Duration) []cli.Flag {
	pollFlag := durationFlag("grpc-poll", poll, "longest wait for messages")
	pollFlag.Validator = gateway.CheckPoll
	return []cli.Flag{
		stringFlag("grpc-retry DELAYS", retry, "retry delays, such as 10ms,1s"),
		pollFlag,
		boolFlag("grpc-validate-types", "enforce the message.type of topics"),
	}
}

func proxyConfig(c *call) (cfg proxy.Config, err error) {
	cfg.LongPoll, cfg.ValidateTypes = c.cmd.Duration("grpc-poll"), c.cmd.Bool("grpc-validate-types")
	if list := c.cmd.String("grpc-retry"); list != "" {
		if cfg.RetryDelays, err = gateway.ParseDelays(list); err != nil {
			return cfg, c.usagef("--grpc-retry: %v", err)
		}
	}
	return cfg, nil
}

func serveProxy(ctx context.Context, c *call) error {
	log, closeLog := c.newLogger()
	defer closeLog()
	cfg, err := gatewayConfig(c, log)
	if err != nil {
		return err
	}
	if c.proxied(ctx) {
		return client.NotThroughProxy("rmq proxy receives by POP, which")
	}
	c.showWarnings()
	users, err := loadUsers(ctx, c, log)
	if err != nil {
		return err
	}
	cfg.Users, cfg.Proxy.MayPublish = users.current, users.mayPublish
	if c.target.TLSCert != "" && c.cmd.String("grpc-client-ca") == "" && !users.secured.Load() {
		return c.usagef("anybody could reach the cluster with the certificate of --tls-cert; add --grpc-client-ca")
	}
	s, err := gateway.Listen(ctx, c.cmd.String("listen"), cfg)
	if cannotListen(err) {
		return fmt.Errorf("%w; choose another address with --listen", err)
	} else if err != nil {
		return err
	}
	if err = c.done(object{"grpc": s.Addr()}, "Stop with Ctrl-C. The gRPC endpoint for %s is at %s", c.target.NameServers, s.Addr()); err == nil {
		users.follow(ctx)
	}
	return errors.Join(err, shutDown(s.Close))
}

func gatewayConfig(c *call, log *slog.Logger) (cfg gateway.Config, err error) {
	if c.target.Namespace != "" {
		return cfg, c.usagef(`a proxy serves all namespaces; pass --namespace ""`)
	}
	if cfg.Proxy, err = proxyConfig(c); err != nil {
		return cfg, err
	}
	cfg.Proxy.Logger = log
	for _, written := range client.SplitAddrs(c.target.NameServers) {
		addr, err := client.ServerAddr(written)
		if err != nil {
			return cfg, c.usagef("name server %q: %v", written, err)
		}
		cfg.Proxy.NameServers = append(cfg.Proxy.NameServers, addr)
	}
	if cfg.Proxy.TLS, err = c.target.tlsConfig(); err != nil {
		return cfg, err
	}
	cfg.TLS, err = gatewayTLS(c, log)
	return cfg, err
}

func gatewayTLS(c *call, log *slog.Logger) (servertls.Config, error) {
	s := servertls.Settings{CertPath: c.cmd.String("grpc-cert"), KeyPath: c.cmd.String("grpc-key"), ClientCAPath: c.cmd.String("grpc-client-ca")}
	if s == (servertls.Settings{}) {
		return servertls.SelfSigned()
	}
	if s.CertPath == "" || s.KeyPath == "" {
		return servertls.Config{}, c.usagef("TLS needs both --grpc-cert and --grpc-key")
	}
	s.Mode = "enforcing"
	if s.ClientCAPath != "" {
		s.ClientAuth, s.CheckClients = "require", true
	}
	return s.Load(log)
}
