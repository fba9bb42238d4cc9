// Command rmqbroker runs a broker and a name server that are compatible with Apache
// RocketMQ, including the files of a store. Run it with -h for help.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gorocketmq/rocketmq/cmd/internal/node"
	"github.com/gorocketmq/rocketmq/internal/base/errno"
	"github.com/gorocketmq/rocketmq/internal/base/lograte"
	task "github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/console"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/server/plainyaml"
)

// Exit codes.
const (
	exitOK      = 0
	exitFailure = 1
	exitUsage   = 2
)

// stopLimit is the time limit for a clean shutdown.
const stopLimit = 30 * time.Second

func main() {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr, signals))
}

// run is the program. The first signal stops it cleanly, another one at least
// [sameRequest] later stops it immediately.
func run(args []string, stdout, stderr io.Writer, signals <-chan os.Signal) int {
	if len(args) > 0 {
		switch args[0] {
		case "store":
			return storeMain(args[1:], stdout, stderr, signals)
		case "replicas":
			return remoteCommand{args[0], replicasUsage, parseReplicas}.main(args[1:], stdout, stderr, signals)
		case "promote":
			return remoteCommand{args[0], replicasUsage, parsePromote}.main(args[1:], stdout, stderr, signals)
		case "health":
			return remoteCommand{args[0], healthUsage, parseHealth}.main(args[1:], stdout, stderr, signals)
		case "version", "-version", "--version":
			return versionMain(args[1:], stdout, stderr)
		case "group":
			return remoteCommand{args[0], groupUsage, parseGroup}.main(args[1:], stdout, stderr, signals)
		}
	}
	o, err := parse(args, stdout)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return exitOK
	case err != nil:
		fmt.Fprintf(stderr, "rmqbroker: %v\nRun rmqbroker -h for help.\n", err)
		return exitUsage
	}
	level := slog.LevelWarn
	if o.verbose {
		level = slog.LevelInfo
	}
	text := slog.NewTextHandler(stderr, nil)
	limited := lograte.New(text, level, slog.LevelInfo)
	defer limited.Close()
	log := slog.New(limited)
	for _, w := range o.warnings {
		log.Warn(w)
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	started := make(chan result, 1)
	go func() {
		n, err := start(ctx, o, log)
		started <- result{n, err}
	}()
	var sig os.Signal
	select {
	case r := <-started:
		if r.err != nil {
			fmt.Fprintf(stderr, "rmqbroker: %v%s\n", r.err, advice(r.err))
			return exitFailure
		}
		fmt.Fprintf(stdout, "rmqbroker ready namesrv=%s broker=%s%s store=%s\n", r.node.nameServers(), r.node.Broker.Addr(), r.node.grpcField(), o.broker.Store.Dir)
		if c := r.node.Console; c != nil {
			fmt.Fprintf(stdout, "rmqbroker console url=%s\n", c.URL())
		}
		if e := o.broker.Election; e.Enabled && !o.verbose { // with -v, the broker logs that
			r.node.tasks.Go(func(ctx context.Context) { logLeaders(ctx, r.node.Broker, slog.New(text).With("member", e.Self)) })
		}
		started <- r
		sig = <-signals
	case sig = <-signals:
		cancel()
	}
	log.Info("stopping", "signal", sig.String())
	done := make(chan error, 1)
	go func() { done <- stop(started) }()
	return awaitStop(log, done, signals)
}

// advice returns what to do about an error at the start, if the error does not say so.
func advice(err error) string {
	if errno.DiskFull(err) {
		return "\nFree some space on this disk, or choose another directory with -store."
	}
	if errors.Is(err, mfile.ErrLocked) {
		return "\nEach broker needs its own directory; stop the other process, or choose another one with -store."
	}
	if errors.Is(err, broker.ErrPeerPort) {
		return "\nEach process needs its own -member, whose port in dLegerPeers nothing else uses, not even the broker."
	}
	if errors.Is(err, console.ErrUnprotected) {
		return "\nUse -console 127.0.0.1:PORT, turn on access control, or add -console-public."
	}
	if errno.AddrInUse(err) {
		return "\nServers on one machine need different ports; see -listen, -namesrv-listen and -n."
	}
	return ""
}

// servers are the running servers.
type servers struct {
	node.Node
	tasks *task.Group // of a member of an elected group
}

// result is the result of start.
type result struct {
	node *servers
	err  error
}

// start starts the name server and the broker. If it fails, nothing is running.
func start(ctx context.Context, o *options, log *slog.Logger) (*servers, error) {
	dir, err := filepath.Abs(o.broker.Store.Dir)
	if err != nil {
		return nil, err
	}
	o.broker.Store.Dir = dir
	n := &servers{Config: o.broker, Log: log, tasks: task.NewGroup(context.Background())}
	cfg := &n.Config
	if cfg.TLS, err = o.tls.Load(log); err != nil {
		return nil, err
	}
	o.access.PlainFormat = plainyaml.Format{}
	if cfg.Access, err = acl.New(o.access, cfg.Cluster); err != nil {
		return nil, err
	}
	cfg.Signer = o.access.Signer(cfg.Access)
	cfg.Guard = remoting.NewGuard(cfg.Limits) // both servers use the files and the memory of one process
	if o.namesrvListen != "" {
		err := n.StartNameServer(ctx, o.namesrvListen)
		if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "listen" && o.namesrvOptional {
			log.Warn("starting without a name server; the broker registers with "+namesrvVariable, "err", err)
		} else if err != nil {
			return nil, err
		}
	}
	var created atomic.Bool
	cfg.Election.Pending = func() string {
		if len(o.topics)+len(o.groups) == 0 || created.Load() {
			return ""
		}
		return "the topics and groups of its -topic and -group flags are not created yet"
	}
	if err := n.StartBroker(ctx); err != nil {
		return nil, errors.Join(err, n.close(ctx))
	}
	if cfg.Election.Enabled {
		n.tasks.Go(func(ctx context.Context) {
			createInGroup(ctx, n.Broker, cfg, o.creations())
			created.Store(ctx.Err() == nil)
		})
	} else if err := o.create(ctx, n.Broker); err != nil {
		return nil, errors.Join(err, n.close(context.WithoutCancel(ctx)))
	}
	if err := errors.Join(n.startGRPC(ctx, o), n.startConsole(ctx, o)); err != nil {
		return nil, errors.Join(err, n.close(context.WithoutCancel(ctx)))
	}
	return n, nil
}

// nameServers returns the addresses of the name servers, for clients.
func (n *servers) nameServers() string {
	all := slices.Clone(n.Config.NameServers)
	if n.NameServer != nil {
		all[0] = n.NameServer.Addr() // as it listens, not as the broker dials it
	}
	return strings.Join(all, ";")
}

// stop waits until start has returned and then stops everything cleanly. If start failed,
// nothing is left to stop.
func stop(started <-chan result) error {
	r := <-started
	if r.err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopLimit)
	defer cancel()
	return r.node.close(ctx)
}

func (n *servers) close(ctx context.Context) error {
	n.tasks.Stop()
	return n.Close(ctx)
}

// sameRequest is the time after the first signal during which others belong to the
// same request. For example, timeout(1) signals the process and then its group, so
// the process gets every signal twice.
const sameRequest = time.Second

// awaitStop waits for a clean shutdown. A signal later than sameRequest aborts it.
func awaitStop(log *slog.Logger, done <-chan error, signals <-chan os.Signal) int {
	begin := time.Now()
	for {
		select {
		case err := <-done:
			if err != nil {
				log.Error("shutdown failed; the next start checks the store", "error", err)
				return exitFailure
			}
			return exitOK
		case <-signals:
			if time.Since(begin) < sameRequest {
				continue
			}
			log.Error("shutdown aborted by a second signal; the next start checks the store")
			return exitFailure
		}
	}
}
