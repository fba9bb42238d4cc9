package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var natsWorkloads = []workload{senders("publish", 1, 4), senders("publish", 16, 2), senders("publish", 128, 2.2)}

// versusNATS compares our client and broker with those of NATS JetStream. All have their defaults:
// both servers write to files, and acknowledge without waiting for the disk.
func versusNATS(ctx context.Context, s settings) error {
	res, err := newResult(s, "nats", fmt.Sprintf("nats-server %s with a JetStream file store, embedded in a process of its own, and nats.go %s",
		server.VERSION, nats.Version))
	if err != nil {
		return err
	}
	res.Reports, err = eachSelected(s, natsWorkloads, func(w workload) (report, error) {
		names, kinds := []string{"nats", "ours"}, []string{onNATS, onOurs}
		return alternate(s, w, names, func(i, n int) (point, error) { return freshPoint(ctx, s, kinds[i], w, names[i], n) })
	})
	if err != nil {
		return err
	}
	return res.finish(s)
}

// launchNATS starts the NATS server, which is this program. In a process of its own, its CPU time
// and its path to the client are comparable with those of rmqbroker.
func launchNATS(ctx context.Context, s settings) (*broker, error) {
	b, err := newBroker(s)
	if err != nil {
		return nil, err
	}
	b.namesrv, b.nats = b.addr, true
	if err := b.run(ctx, exec.CommandContext(ctx, s.mqbench, "nats", b.addr, b.dir), "nats ready"); err != nil {
		return nil, errors.Join(err, os.RemoveAll(b.dir))
	}
	return b, nil
}

// natsMain serves one stream until it is killed.
func natsMain(args []string) error {
	if len(args) != 2 {
		return errors.New("want an address and a directory")
	}
	addr, err := netip.ParseAddrPort(args[0])
	if err != nil {
		return err
	}
	srv, err := server.NewServer(&server.Options{Host: addr.Addr().String(), Port: int(addr.Port()), JetStream: true, StoreDir: args[1], NoSigs: true})
	if err != nil {
		return err
	}
	srv.Start()
	if !srv.ReadyForConnections(30 * time.Second) {
		return errors.New("the server did not start in 30 s")
	}
	js, err := dialNATS(args[0])
	if err != nil {
		return err
	}
	_, err = js.CreateStream(context.Background(), jetstream.StreamConfig{Name: topic, Storage: jetstream.FileStorage})
	js.Conn().Close()
	if err != nil {
		return err
	}
	fmt.Println("nats ready")
	srv.WaitForShutdown()
	return nil
}

func dialNATS(addr string) (jetstream.JetStream, error) {
	conn, err := nats.Connect(addr)
	if err != nil {
		return nil, err
	}
	return jetstream.New(conn)
}

// natsStored returns the number of messages in the stream.
func natsStored(addr string) (int64, error) {
	js, err := dialNATS(addr)
	if err != nil {
		return 0, err
	}
	defer js.Conn().Close()
	stream, err := js.Stream(context.Background(), topic)
	if err != nil {
		return 0, err
	}
	return int64(stream.CachedInfo().State.Msgs), nil
}

// natsClient publishes with nats.go.
type natsClient struct {
	driver // nil: natsWorkloads need nothing but synchronous sends
	js     jetstream.JetStream
}

func (d *natsClient) startSender(addr, _ string, _ int) (err error) {
	d.js, err = dialNATS(addr)
	return err
}

func (d *natsClient) send(ctx context.Context, body []byte) error {
	_, err := d.js.Publish(ctx, topic, body)
	return err
}

func (d *natsClient) stop() error {
	d.js.Conn().Close()
	return nil
}
