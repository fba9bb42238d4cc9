// Package demo has what the small examples share: they run with a cluster in the
// same process, or with the one that -namesrv names.
package demo

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Env is the environment of an example.
type Env struct {
	options []rocketmq.Option
	cluster *testbroker.Cluster // nil with -namesrv
	run     string

	mu  sync.Mutex // guards out
	out io.Writer
}

// Main runs an example with the arguments of the program and exits with status 0 for
// success, 1 for a failure and 2 for invalid flags.
func Main(example func(ctx context.Context, e *Env) error, opts ...testbroker.Option) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the program at once
	os.Exit(Run(ctx, os.Args[1:], os.Stdout, os.Stderr, example, opts...))
}

// Run runs an example and returns the exit status. The options are for the cluster in
// this process.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer, example func(ctx context.Context, e *Env) error, opts ...testbroker.Option) int {
	fs := flag.NewFlagSet("example", flag.ContinueOnError)
	fs.SetOutput(stderr)
	namesrv := fs.String("namesrv", "", "name servers, host:port separated by ';' (default: a cluster inside this process)")
	name := fs.String("run", "", "ends the names of topics and groups, for topics that were created beforehand (default: a fresh name)")
	switch err := fs.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err != nil:
		return 2
	}
	if err := run(ctx, *namesrv, cmp.Or(*name, rand.Text()[:8]), stdout, example, opts); err != nil {
		fmt.Fprintln(stderr, "example:", err)
		return 1
	}
	return 0
}

func run(ctx context.Context, namesrv, name string, stdout io.Writer, example func(ctx context.Context, e *Env) error, opts []testbroker.Option) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	e := &Env{run: name, out: stdout}
	if namesrv != "" {
		e.options = []rocketmq.Option{rocketmq.WithNameServers(namesrv), rocketmq.WithRouteRefresh(2 * time.Second)}
		return example(ctx, e)
	}
	if e.cluster, err = testbroker.Start(ctx, append(likeProduction(), opts...)...); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.cluster.Close(context.WithoutCancel(ctx))) }()
	e.options = e.cluster.ClientOptions()
	return example(ctx, e)
}

// likeProduction returns the release and the settings with which Apache's brokers run all examples.
func likeProduction() []testbroker.Option {
	return []testbroker.Option{
		testbroker.Apache("5.5.0"),
		testbroker.BrokerConf(
			"recallMessageEnable=true",  // delay
			"enablePropertyFilter=true", // sqlfilter
			"enableLmq=true",            // streams
			"enableMultiDispatch=true",  // streams
		),
	}
}

// Client connects to the cluster.
func (e *Env) Client(opts ...rocketmq.Option) (*rocketmq.Client, error) {
	return rocketmq.NewClient(append(e.options[:len(e.options):len(e.options)], opts...)...)
}

// Name returns a name for a topic or group that no other run uses.
func (e *Env) Name(name string) string { return name + "-" + e.run }

// Topic creates a topic unless it exists. Your own cluster must allow that (autoCreateTopicEnable).
func (e *Env) Topic(ctx context.Context, name string, queues int) (topic string, err error) {
	return e.TypedTopic(ctx, name, queues, testbroker.TypeNormal)
}

// TypedTopic is like Topic. If the user has to create the topic, the error asks for this type.
func (e *Env) TypedTopic(ctx context.Context, name string, queues int, typ testbroker.TopicType) (topic string, err error) {
	topic = e.Name(name)
	if e.cluster != nil {
		e.cluster.CreateTopic(topic, queues)
		return topic, nil
	}
	cl, err := e.Client()
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, cl.Close(ctx)) }()
	if _, err := admin.New(cl).Route(ctx, topic); !errors.Is(err, rocketmq.ErrTopicNotFound) {
		return topic, err
	}
	p, err := producer.New(cl, producer.WithAutoCreate(queues))
	if err != nil {
		return "", err
	}
	if _, err := p.Send(ctx, &rocketmq.Message{Topic: topic, Tag: "opening", Body: []byte("creates the topic")}); err != nil {
		return "", fmt.Errorf("%w\nCreate the topic %s with the type %s, then run again with -run %s", err, topic, typ, e.run)
	}
	return topic, nil
}

// Say prints a line. Handlers can call it concurrently.
func (e *Env) Say(format string, args ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	_, _ = fmt.Fprintf(e.out, format+"\n", args...)
}

// Closer is a client, producer or consumer.
type Closer interface {
	Close(ctx context.Context) error
}

// Close closes roles in order and joins their errors to *err:
//
//	defer func() { demo.Close(ctx, &err, producer, client) }()
func Close(ctx context.Context, err *error, roles ...Closer) {
	for _, r := range roles {
		*err = errors.Join(*err, r.Close(ctx))
	}
}

// Role is a consumer with a Run method.
type Role interface {
	Run(ctx context.Context) error
	Ready(ctx context.Context) error
	Closer
}

// Start runs a consumer in the background and waits until it has its queues. stop
// waits for running handlers and returns the error of Run.
//
// A program that only consumes simply calls Run.
func Start(ctx context.Context, r Role) (stop func() error, err error) {
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	stop = func() error {
		return errors.Join(r.Close(ctx), <-ended)
	}
	if err := r.Ready(ctx); err != nil {
		return nil, errors.Join(err, stop())
	}
	return stop, nil
}

// CheckTransactions makes the cluster in this process ask about undecided
// transactions now. Other clusters do that after 6 s to a minute.
func (e *Env) CheckTransactions() {
	if e.cluster != nil {
		e.cluster.CheckTransactions()
	}
}
