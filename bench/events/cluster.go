//go:build unix

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

// A cluster is a name server, two brokers, and a proxy once that is needed.
type cluster struct {
	launcher          apache.Launcher
	classPath         string // of the Java application
	nameServer, proxy server
	brokers           []*server
	releasePorts      []func()
	topics            int
}

type server struct {
	process    *proc.Process
	name, addr string
}

// processLimit is how long a process may take to start or to stop.
const processLimit = 2 * time.Minute

// start returns when a process has printed a line with the text ready.
func start(ctx context.Context, cmd *exec.Cmd, ready string) (*proc.Process, error) {
	cmd.Stderr = os.Stderr
	return proc.StartReady(ctx, cmd, ready, processLimit)
}

func startCluster(ctx context.Context, release, javaSource string) (*cluster, error) {
	home, err := os.MkdirTemp("", "events-")
	if err != nil {
		return nil, err
	}
	c := &cluster{
		launcher: apache.Launcher{Release: release, Home: home},
		brokers:  []*server{{name: "broker-a"}, {name: "broker-b"}},
	}
	if err = c.compile(ctx, javaSource); err == nil {
		err = c.startServers(ctx)
	}
	if err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

func (c *cluster) compile(ctx context.Context, source string) error {
	jars, err := apache.ClassPath(ctx, apache.RocketMQ("tools", c.launcher.Release))
	if err != nil {
		return err
	}
	c.classPath = jars + string(os.PathListSeparator) + c.launcher.Home
	if out, err := exec.CommandContext(ctx, "javac", "-cp", jars, "-d", c.launcher.Home, source).CombinedOutput(); err != nil {
		return fmt.Errorf("javac: %w\n%s", err, out)
	}
	return nil
}

func (c *cluster) startServers(ctx context.Context) (err error) {
	for _, s := range append([]*server{&c.nameServer, &c.proxy}, c.brokers...) {
		if s.addr, err = c.reserveAddr(); err != nil {
			return err
		}
	}
	s, err := c.launcher.NameServer(ctx, c.nameServer.addr)
	if err != nil {
		return err
	}
	if c.nameServer.process, err = start(ctx, s.Cmd, s.Ready); err != nil {
		return err
	}
	for _, b := range c.brokers {
		if err := c.startBroker(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) reserveAddr() (string, error) {
	port, release, err := freeport.Reserve()
	if err != nil {
		return "", err
	}
	c.releasePorts = append(c.releasePorts, release)
	return fmt.Sprint("127.0.0.1:", port), nil
}

func (c *cluster) startBroker(ctx context.Context, b *server) error {
	s, err := c.launcher.Broker(ctx, apache.Broker{
		Name:       b.name,
		Addr:       b.addr,
		NameServer: c.nameServer.addr,
		Store:      filepath.Join(c.launcher.Home, b.name),
	})
	if err != nil {
		return err
	}
	if b.process, err = start(ctx, s.Cmd, s.Ready); err != nil {
		return err
	}
	return apache.AwaitBroker(ctx, c.nameServer.addr, b.addr)
}

// entrance returns the address to which applications connect.
func (c *cluster) entrance(ctx context.Context, proxied bool) (string, error) {
	if !proxied {
		return c.nameServer.addr, nil
	}
	if c.proxy.process != nil {
		return c.proxy.addr, nil
	}
	grpc, err := c.reserveAddr()
	if err != nil {
		return "", err
	}
	s, err := c.launcher.Proxy(ctx, apache.Proxy{
		NameServer: c.nameServer.addr,
		Remoting:   c.proxy.addr,
		GRPC:       grpc,
		Settings:   map[string]any{"enableTopicMessageTypeCheck": false},
	})
	if err == nil {
		c.proxy.process, err = start(ctx, s.Cmd, s.Ready)
	}
	return c.proxy.addr, err
}

// createTopics returns the names of n new topics with 8 queues. The first is also the name of a new group.
func (c *cluster) createTopics(ctx context.Context, n int) (names []string, _ error) {
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(c.nameServer.addr))
	if err != nil {
		return nil, err
	}
	defer client.Close(ctx)
	for range n {
		c.topics++
		name := fmt.Sprint("events-", c.topics)
		if err := admin.New(client).CreateTopic(ctx, admin.TopicConfig{Name: name, Queues: 4}); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, admin.New(client).SetGroup(ctx, admin.GroupConfig{Name: names[0]})
}

func (c *cluster) signalBrokers(signal syscall.Signal) {
	for _, b := range c.brokers {
		_ = b.process.Signal(signal) // if it has ended, the messages show that
	}
}

func (c *cluster) stop() {
	for _, s := range append([]*server{&c.nameServer, &c.proxy}, c.brokers...) {
		s.process.Kill()
	}
	for _, release := range c.releasePorts {
		release()
	}
	_ = os.RemoveAll(c.launcher.Home)
}
