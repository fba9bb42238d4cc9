package main

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/environment"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
)

const defaultNameServer = "127.0.0.1:9876"

// target says how to reach a cluster. A context is a saved target.
type target struct {
	NameServers string `json:"nameServers"`
	Namespace   string `json:"namespace,omitempty"`
	AccessKey   string `json:"accessKey,omitempty"`
	SecretKey   string `json:"secretKey,omitempty"`
	TLS         bool   `json:"tls,omitempty"`
	TLSCA       string `json:"tlsCa,omitempty"`
	TLSCert     string `json:"tlsCert,omitempty"`
	TLSKey      string `json:"tlsKey,omitempty"`
	TLSInsecure bool   `json:"tlsInsecure,omitempty"`

	ExpectBrokers []string `json:"expectBrokers,omitempty"`

	context string // the one that chooseTarget has used, if any
}

// chooseTarget combines flags, the environment and the current context, in this order.
// A context that is named with --context counts as flags.
func (c *call) chooseTarget() (target, error) {
	saved, err := c.loadContexts()
	if err != nil {
		return target{}, err
	}
	env, err := environment.Read(c.getenv)
	if err != nil {
		return target{}, codedError{exitUsage, err}
	}
	t := saved.Contexts[saved.Current]
	t.context = saved.Current
	if c.cmd.IsSet("context") {
		if t, err = saved.get(c.cmd.String("context")); err != nil {
			return t, err
		}
		t.context = c.cmd.String("context")
		t.AccessKey, t.SecretKey = cmp.Or(t.AccessKey, env.AccessKey), cmp.Or(t.SecretKey, env.SecretKey)
	} else {
		if saved.Current != "" && c.cmd.String("namesrv") == "" && env.NameServers == "" {
			if _, err := saved.usable(saved.Current); err != nil { // the default would be another cluster
				return t, fmt.Errorf("%s: current context: %w", saved.path, err)
			}
		}
		if servers := cmp.Or(c.cmd.String("namesrv"), env.NameServers, t.NameServers, defaultNameServer); servers != t.NameServers {
			t = target{NameServers: servers} // the context's credentials are for another cluster
		}
		t.AccessKey, t.SecretKey = cmp.Or(env.AccessKey, t.AccessKey), cmp.Or(env.SecretKey, t.SecretKey)
		t.Namespace = cmp.Or(env.Namespace, t.Namespace)
		if env.TLS {
			t.TLS = true
			t.TLSInsecure = env.SkipsVerification(t.TLSInsecure)
			t.TLSCA = cmp.Or(env.TLSCA, t.TLSCA)
			t.TLSCert = cmp.Or(env.TLSCert, t.TLSCert)
			t.TLSKey = cmp.Or(env.TLSKey, t.TLSKey)
		} else if env.NoTLS {
			t.TLS = false
		}
	}
	t.applyFlags(c.cmd)
	if owner := saved.Contexts[t.context].AccessKey; owner != "" && owner != t.AccessKey {
		t.SecretKey = cmp.Or(textfile.Value(c.cmd.String("secret-key")), env.SecretKey) // the saved one is another user's
	}
	return t, nil
}

func (t *target) applyFlags(cmd *cli.Command) {
	override(cmd, "namesrv", &t.NameServers)
	overrideLine(cmd, "namespace", &t.Namespace)
	if cmd.IsSet("expect-brokers") {
		t.ExpectBrokers = splitList(cmd.String("expect-brokers"))
	}
	overrideLine(cmd, "access-key", &t.AccessKey)
	overrideLine(cmd, "secret-key", &t.SecretKey)
	overrideLine(cmd, "tls-ca", &t.TLSCA)
	overrideLine(cmd, "tls-cert", &t.TLSCert)
	overrideLine(cmd, "tls-key", &t.TLSKey)
	override(cmd, "tls-insecure", &t.TLSInsecure)
	t.TLS = t.TLS || cmd.Bool("tls-insecure") || cmp.Or(cmd.String("tls-ca"), cmd.String("tls-cert"), cmd.String("tls-key")) != ""
	override(cmd, "tls", &t.TLS)
}

// overrideLine is override without a final line end. Kubernetes fills flags from the same secrets as variables.
func overrideLine(cmd *cli.Command, flag string, v *string) {
	if cmd.IsSet(flag) {
		*v = textfile.Value(cmd.String(flag))
	}
}

func (t target) options() ([]rocketmq.Option, error) {
	opts := []rocketmq.Option{rocketmq.WithNameServers(t.NameServers)}
	if t.Namespace != "" {
		opts = append(opts, rocketmq.WithNamespace(t.Namespace))
	}
	if (t.AccessKey == "") != (t.SecretKey == "") {
		return nil, codedError{exitUsage, errors.New("credentials need both --access-key (RMQ_ACCESS_KEY) and --secret-key (RMQ_SECRET_KEY)")}
	}
	if t.AccessKey != "" {
		opts = append(opts, rocketmq.WithCredentials(rocketmq.StaticCredentials(t.AccessKey, t.SecretKey)))
	}
	cfg, err := t.tlsConfig()
	if cfg != nil {
		opts = append(opts, rocketmq.WithTLS(cfg))
	}
	return opts, err
}

func (t target) usesTLS() bool { return t.TLS || client.WantsTLS(t.NameServers) }

// tlsConfig returns nil for plain connections.
func (t target) tlsConfig() (*tls.Config, error) {
	if !t.usesTLS() {
		return nil, nil
	}
	if (t.TLSCert == "") != (t.TLSKey == "") {
		return nil, codedError{exitUsage, errors.New("a client certificate needs both --tls-cert and --tls-key")}
	}
	settings := servertls.Settings{
		Mode: "disabled", Dial: true, CheckServers: !t.TLSInsecure,
		ServerCAPath: t.TLSCA, DialCertPath: t.TLSCert, DialKeyPath: t.TLSKey,
	}
	cfg, err := settings.Load(slog.New(slog.DiscardHandler))
	return cfg.Dial, err
}
