package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/internal/test/proc"
	"github.com/gorocketmq/rocketmq/internal/test/relay"
	"github.com/gorocketmq/rocketmq/producer"
)

const (
	roundTrip = 20 * time.Millisecond
	queues    = 8

	// Codes of requests.
	updateBrokerConfig = 25
	unregisterBroker   = 104
)

var errorsOnly = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))

// A cluster is a name server, and a broker behind a relay.
type cluster struct {
	release    string
	nameServer string
	client     *rocketmq.Client
	names      int
	delay      atomic.Int64
	undo       []func()
}

func startCluster(ctx context.Context, release string) (*cluster, error) {
	c := &cluster{release: release}
	c.delay.Store(int64(roundTrip / 2))
	if err := c.start(ctx); err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

func (c *cluster) start(ctx context.Context) error {
	home, err := os.MkdirTemp("", "tenants-")
	if err != nil {
		return err
	}
	c.undo = append(c.undo, func() { _ = os.RemoveAll(home) })
	var ports [3]int
	for i := range ports {
		var release func()
		if ports[i], release, err = freeport.Reserve(); err != nil {
			return err
		}
		c.undo = append(c.undo, release)
	}
	c.nameServer = fmt.Sprint("127.0.0.1:", ports[0])
	near, far := fmt.Sprint("127.0.0.1:", ports[1]), fmt.Sprint("127.0.0.1:", ports[2])

	launcher := apache.Launcher{Release: c.release, Home: home, Heap: "1g", Benchmark: true}
	nameServer, err := launcher.NameServer(ctx, c.nameServer)
	if err != nil {
		return err
	}
	broker, err := launcher.Broker(ctx, apache.Broker{
		Name: "broker-a", Addr: near, NameServer: c.nameServer, Store: filepath.Join(home, "store"),
	})
	if err != nil {
		return err
	}
	for _, s := range []apache.Server{nameServer, broker} {
		p, err := proc.StartReady(ctx, s.Cmd, s.Ready, 2*time.Minute)
		if err != nil {
			return err
		}
		c.undo = append(c.undo, p.Kill)
	}
	link, err := relay.Start(far, &c.delay, near)
	if err != nil {
		return err
	}
	c.undo = append(c.undo, func() { _ = link.Close() })
	if err := c.registerRelay(ctx, near, ports[2]); err != nil {
		return err
	}
	if c.client, err = c.newClient(); err != nil {
		return err
	}
	c.undo = append(c.undo, func() { _ = c.client.Close(ctx) })
	return nil
}

// registerRelay makes the broker at addr register another port, although it goes on listening at its own.
func (c *cluster) registerRelay(ctx context.Context, addr string, port int) error {
	if err := apache.AwaitBroker(ctx, c.nameServer, addr); err != nil {
		return err
	}
	// Otherwise the name server of 4.9 would drop the broker when its old address expires.
	old := map[string]string{"clusterName": "DefaultCluster", "brokerName": "broker-a", "brokerId": "0", "brokerAddr": addr}
	if _, _, err := apache.Call(ctx, c.nameServer, unregisterBroker, old, ""); err != nil {
		return err
	}
	// A change of the permission makes the broker register at once.
	if _, _, err := apache.Call(ctx, addr, updateBrokerConfig, nil, fmt.Sprintf("listenPort=%d\nbrokerPermission=6\n", port)); err != nil {
		return err
	}
	return apache.AwaitBroker(ctx, c.nameServer, fmt.Sprint("127.0.0.1:", port))
}

func (c *cluster) stop() {
	for _, undo := range slices.Backward(c.undo) {
		undo()
	}
}

func (c *cluster) newClient() (*rocketmq.Client, error) {
	return rocketmq.NewClient(rocketmq.WithNameServers(c.nameServer), rocketmq.WithLogger(errorsOnly))
}

// newTopic creates a topic, and a group with the same name.
func (c *cluster) newTopic(ctx context.Context) (string, error) {
	c.names++
	name, a := fmt.Sprint("tenants-", c.names), admin.New(c.client)
	if err := a.CreateTopic(ctx, admin.TopicConfig{Name: name, Queues: queues}); err != nil {
		return "", err
	}
	return name, a.SetGroup(ctx, admin.GroupConfig{Name: name})
}

// fill returns a new topic that has the messages, in their order within each queue.
func (c *cluster) fill(ctx context.Context, messages iter.Seq[*rocketmq.Message]) (string, error) {
	topic, err := c.newTopic(ctx)
	if err != nil {
		return "", err
	}
	p, err := producer.New(c.client, producer.WithTimeout(time.Minute))
	if err != nil {
		return "", err
	}
	c.delay.Store(0)
	defer c.delay.Store(int64(roundTrip / 2))
	// A batch goes to one queue, so small ones spread the last messages over all queues.
	for batch := range slices.Chunk(slices.Collect(messages), healthySellers/queues) {
		for _, m := range batch {
			m.Topic = topic
		}
		if _, err = p.SendBatch(ctx, batch); err != nil {
			break
		}
	}
	return topic, errors.Join(err, p.Close(ctx))
}
