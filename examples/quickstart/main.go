// Command quickstart sends 100,000 messages, consumes them with two members of a group,
// and checks that each one arrives unchanged.
//
// It starts a name server and a broker in the same process. With -namesrv it uses any
// other RocketMQ cluster:
//
//	go run ./examples/quickstart
//	go run ./examples/quickstart -namesrv 127.0.0.1:9876
//	go run ./examples/quickstart -namesrv 127.0.0.1:8081 -grpc
//
// If the cluster does not create topics, as behind Apache's proxy, create the topic
// quickstart with the type NORMAL first, or name another one with -topic.
//
// The last line of the output is the result. The exit status is 0 if no message is
// missing or changed, 1 if one is, and 2 for invalid flags. Duplicates are no failure,
// because RocketMQ delivers at least once.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the program at once
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// queues is the number of queues of the topic.
const queues = 8

// standingTopic is used if the cluster does not create a topic with a fresh name.
const standingTopic = "quickstart"

// settings has the values of the flags.
type settings struct {
	namesrv, topic   string
	grpc             bool
	freshTopic       bool // -topic was not given
	n, size, senders int
	patience         time.Duration
}

func parse(args []string, stderr io.Writer) (*settings, error) {
	s := &settings{}
	fs := flag.NewFlagSet("quickstart", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&s.namesrv, "namesrv", "", "name servers, host:port separated by ';' (default: a cluster inside this process)")
	fs.BoolVar(&s.grpc, "grpc", false, "speak gRPC if -namesrv is a port that has it, such as 8081 of Apache's proxy")
	fs.IntVar(&s.n, "n", 100_000, "number of messages")
	fs.IntVar(&s.size, "size", 1024, "bytes of each message's body")
	fs.StringVar(&s.topic, "topic", "", "topic, created if the cluster allows (default: a fresh name, or else "+standingTopic+")")
	fs.IntVar(&s.senders, "senders", 64, "goroutines that send")
	fs.DurationVar(&s.patience, "patience", 30*time.Second, "how long to wait for a message when none arrives")
	if err := fs.Parse(args); err != nil {
		return nil, err
	}
	var err error
	switch {
	case fs.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q", fs.Arg(0))
	case s.n < 1:
		err = fmt.Errorf("-n %d: at least one message is needed", s.n)
	case s.size < minBody:
		err = fmt.Errorf("-size %d: a body has at least %d bytes: run, number and checksum", s.size, minBody)
	case s.senders < 1:
		err = fmt.Errorf("-senders %d: at least one is needed", s.senders)
	case s.patience <= 0:
		err = fmt.Errorf("-patience %s: must be positive", s.patience)
	}
	if err != nil {
		fmt.Fprintln(stderr, "quickstart:", err)
		return nil, err
	}
	if s.freshTopic = s.topic == ""; s.freshTopic {
		s.topic = "quickstart-" + rand.Text()[:12]
	}
	return s, nil
}

// run is the program.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	s, err := parse(args, stderr)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err != nil:
		return 2
	}
	began := time.Now()
	opts := []rocketmq.Option{rocketmq.WithNameServers(s.namesrv), rocketmq.WithRouteRefresh(2 * time.Second)}
	if s.namesrv == "" {
		cluster, err := testbroker.Start(ctx, testbroker.Apache("5.3.2"), testbroker.Topic(s.topic, queues))
		if err != nil {
			fmt.Fprintln(stderr, "quickstart: start of the embedded cluster:", err)
			return 1
		}
		defer func() {
			if err := cluster.Close(context.WithoutCancel(ctx)); err != nil {
				fmt.Fprintln(stderr, "quickstart: end of the embedded cluster:", err)
			}
		}()
		opts = cluster.ClientOptions()
	}
	if s.grpc {
		opts = append(opts, grpcmq.Enable())
	}
	l := &load{settings: s, began: began, opts: opts, bar: newBar(stdout, s.n)}
	err = l.run(ctx)
	l.bar.finish()
	if err != nil {
		fmt.Fprintln(stderr, "quickstart:", err)
	}
	if ok := l.report(stdout); !ok || err != nil {
		return 1
	}
	return 0
}
