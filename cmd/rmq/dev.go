package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/cmd/internal/node"
	"github.com/gorocketmq/rocketmq/cmd/internal/shared"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/console"
	"github.com/gorocketmq/rocketmq/internal/grpc/proxy"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/server/conffile"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
)

// stopLimit is the time limit for a clean shutdown of servers.
const stopLimit = 30 * time.Second

func devCommand() command {
	return command{
		use: "dev", summary: "Run a cluster with a web console on this machine",
		details: `It runs a name server, a broker, a port for gRPC clients and the console until
Ctrl-C. They listen on 127.0.0.1 and have no access control.

Traces, SQL92 filters and the recall of delayed messages are enabled, and gRPC
clients get fast retries and short polls. With --apache, the cluster lacks and
refuses what that release does as it is shipped. --conf applies the keys of a
broker.conf that applications can notice. For other addresses and settings, use
rmqbroker.

Port 0 selects a free port. All but the name server also select one if their
default port is taken. With -o json, it prints one line when it is ready.`,
		examples: []string{"rmq dev", "rmq dev --dir ./data", "rmq dev --topic orders --topic payments:4:fifo", "rmq dev --port 0 -o json", "rmq dev --apache 5.3.2"},
		flags: append([]cli.Flag{
			stringFlag("dir DIR", "", "keep the data in this directory; otherwise it is deleted"),
			listFlag("topic NAME[:QUEUES[:TYPE]]", "create this topic, by default with 8 queues"),
			stringFlag("apache VERSION", "", "behave like this release of Apache RocketMQ"),
			stringFlag("conf FILE", "", "take the settings of this broker.conf"),
			intFlag("port PORT", 9876, 0, "port of the name server"),
			intFlag("broker-port PORT", 10911, 0, "port of the broker"),
			intFlag("console-port PORT", 8080, 0, "port of the console"),
			intFlag("grpc-port PORT", 8081, 0, "port for gRPC clients"),
		}, grpcFlags("100ms", time.Second)...),
		local: dev,
	}
}

// devCluster is the cluster of "rmq dev".
type devCluster struct {
	NameServer string `json:"nameServer" text:"Name server"`
	Broker     string `json:"broker" text:"Broker"`
	GRPC       string `json:"grpc" text:"gRPC"`
	Console    string `json:"console" text:"Console"`
	Dir        string `json:"dir"`
	Data       string `json:"-" text:"Data"`

	topics  []admin.TopicConfig
	closers []func(context.Context) error
}

func dev(ctx context.Context, c *call) (err error) {
	log, closeLog := c.newLogger()
	defer closeLog()
	c.showWarnings()
	var d devCluster
	grpc, err := proxyConfig(c)
	if err != nil {
		return err
	}
	if d.topics, err = devTopics(c); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, shutDown(d.closers...)) }()
	if err := d.chooseDir(c.cmd.String("dir")); err != nil {
		return err
	}
	n := &node.Node{Config: devConfig(d.Dir, c.cmd.String("dir") != ""), Log: log}
	if err := imitateApache(c, n, &grpc); err != nil {
		return err
	}
	if err := d.start(ctx, c.cmd, n, grpc); err != nil {
		return err
	}
	d.replaceRoster(c)
	if err := d.createTopics(ctx, c, log); err != nil {
		return err
	}
	if err := c.done(d, "%s\n%s", formatText(d), d.nextSteps(c)); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// replaceRoster tells later commands which broker this cluster has. Another one may have had its address.
func (d *devCluster) replaceRoster(c *call) {
	s := savedRoster{paths: c.rosterPaths(target{NameServers: d.NameServer})}
	for _, path := range s.paths {
		_ = os.Remove(path) // there may be none
	}
	s.Merge(roster.Entry{Name: devBroker, Seen: time.Now()})
	_ = s.save() // commands say so if they find none
}

const devBroker = "broker-a"

// devTopics parses --topic, which is like that of rmqbroker.
func devTopics(c *call) (topics []admin.TopicConfig, err error) {
	for _, value := range c.cmd.StringSlice("topic") {
		full := value
		if !strings.Contains(value, ":") {
			full += ":1"
		}
		t, err := shared.ParseTopic(full)
		if err != nil {
			return nil, c.usagef("--topic %s: %v", value, err)
		}
		if full != value {
			t.ReadQueues = 0 // the default, or as many as it has in --dir
		}
		topics = append(topics, admin.TopicConfig{Name: t.Name, Queues: int(t.ReadQueues), Attributes: t.Attributes})
	}
	return topics, nil
}

func (d *devCluster) createTopics(ctx context.Context, c *call, log *slog.Logger) error {
	if len(d.topics) == 0 {
		return nil
	}
	own := target{NameServers: d.NameServer, Namespace: c.variable("RMQ_NAMESPACE")}
	overrideLine(c.cmd, "namespace", &own.Namespace)
	cl, err := c.newClient(own, log)
	if err != nil {
		return err
	}
	errs := rows(d.topics, func(t admin.TopicConfig) error { return admin.New(cl).CreateTopic(ctx, t) })
	return errors.Join(append(errs, cl.Close(ctx))...)
}

// shutDown closes servers, the last one first.
func shutDown(closers ...func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), stopLimit)
	defer cancel()
	for _, f := range slices.Backward(closers) {
		err = errors.Join(err, f(ctx))
	}
	return err
}

func (d *devCluster) chooseDir(dir string) (err error) {
	if dir != "" {
		d.Dir, err = filepath.Abs(dir)
		d.Data = d.Dir
		return err
	}
	if d.Dir, err = os.MkdirTemp("", "rmq-dev-"); err != nil {
		return err
	}
	d.Data = "deleted on exit; keep it with --dir"
	d.closers = append(d.closers, func(context.Context) error { return os.RemoveAll(d.Dir) })
	return nil
}

// devConfig returns the configuration of the broker. kept says that dir outlives the process.
func devConfig(dir string, kept bool) config.Config {
	cfg := config.Default()
	cfg.TraceTopic, cfg.Recall, cfg.PropertyFilter = true, true, true
	cfg.Name, cfg.Store.Dir = devBroker, dir
	cfg.Store.SyncFlush = kept
	// The disk of a laptop is often fuller than a server would allow.
	cfg.Store.DiskFullPercent = 99
	return cfg
}

// imitateApache applies --apache and --conf.
func imitateApache(c *call, n *node.Node, grpc *proxy.Config) error {
	if c.cmd.IsSet("apache") {
		imitated, err := release.Parse(c.cmd.String("apache"))
		if err != nil {
			return c.usagef("--apache: %v", err)
		}
		n.Config.Imitate(imitated)
		grpc.Apache = &proxy.Apache{Release: imitated, TypeOf: func(_ context.Context, topic string) string { return n.Broker.TypeOf(topic) }}
	}
	if !c.cmd.IsSet("conf") {
		return nil
	}
	path := c.cmd.String("conf")
	entries, err := conffile.ReadFile(path)
	if err != nil {
		return c.usagef("--conf: %v", err)
	}
	ignored, err := n.Config.Adopt(entries, false)
	if errors.Is(err, config.ErrNoUsers) {
		return c.usagef("--conf: %s: %v; remove that line, or use rmqbroker", path, err)
	}
	if err != nil {
		return c.usagef("--conf: %s: %v", path, err)
	}
	if len(ignored) > 0 {
		c.notef("These keys have no effect here: %q", ignored)
	}
	return nil
}

func (d *devCluster) start(ctx context.Context, flags *cli.Command, n *node.Node, grpc proxy.Config) error {
	certificate, err := servertls.SelfSigned()
	if err != nil {
		return err
	}
	d.closers = append(d.closers, n.Close)
	for _, server := range []struct {
		flag    string
		movable bool // clients need not know its port
		start   func(addr string) error
	}{
		{"port", false, func(addr string) error { return n.StartNameServer(ctx, addr) }},
		{"broker-port", true, func(addr string) error {
			n.Config.Listen = addr
			return n.StartBroker(ctx)
		}},
		{"grpc-port", true, func(addr string) error {
			if !n.Config.Has(release.Proxy) {
				return nil
			}
			return n.StartGRPC(ctx, addr, grpc, certificate)
		}},
		{"console-port", true, func(addr string) error { return n.StartConsole(ctx, console.Config{Addr: addr, Writable: true}) }},
	} {
		err := server.start("127.0.0.1:" + strconv.Itoa(flags.Int(server.flag)))
		if cannotListen(err) && server.movable && !flags.IsSet(server.flag) {
			err = server.start("127.0.0.1:0")
		}
		switch {
		case cannotListen(err):
			return fmt.Errorf("%w\nIs a cluster running already? Stop it, or choose another port with --%s (0 selects a free one)", err, server.flag)
		case errors.Is(err, mfile.ErrLocked):
			return fmt.Errorf("%w\nStop the broker that uses this directory, or choose another one with --dir", err)
		case err != nil:
			return err
		}
	}
	d.NameServer, d.Broker, d.Console = n.NameServer.Addr(), n.Broker.Addr(), n.Console.URL()
	if n.GRPC != nil {
		d.GRPC = n.GRPC.Addr()
	}
	return nil
}

// cannotListen also works on Windows, which has its own error numbers.
func cannotListen(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "listen"
}

// nextSteps suggests commands. They must reach this cluster, whatever the current context is.
func (d *devCluster) nextSteps(c *call) string {
	where := " -n " + d.NameServer
	if t, err := c.chooseTarget(); err == nil && t.NameServers == d.NameServer && !c.cmd.IsSet("namesrv") && !c.cmd.IsSet("context") {
		where = ""
	}
	topic, create := "greetings", "  rmq topic create greetings"+where+"\n"
	if len(d.topics) > 0 {
		topic, create = d.topics[0].Name, ""
	}
	return fmt.Sprintf(`Ready. Stop with Ctrl-C. In another terminal, try:
%s  rmq send %s hello%s
  rmq tail %[2]s --from 10m%[3]s`, create, topic, where)
}
