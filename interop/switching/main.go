// Switching runs one scenario with the API of rocketmq-client-go, and prints each
// observation as a line of JSON. Observations hold no ids, times or ports, so those of
// two clients can be compared. What they must be is in ../testdata/switching.txt.
//
//	switching                                         lists the scenarios
//	switching SCENARIO PREFIX NAMESRV BROKER BROKER   runs one; its topics and groups begin with PREFIX
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

const (
	// patience limits the wait for what must happen. 2.1.2 needs 40 s to notice a new subscription.
	patience = 100 * time.Second
	// chance is the wait for what happens with only one of the clients.
	chance = 30 * time.Second
	// quiet is the wait for what must not happen, where no later message can prove it.
	quiet = 3 * time.Second
)

type (
	message  = primitive.Message
	received = primitive.MessageExt
	queue    = primitive.MessageQueue
	result   = consumer.ConsumeResult
	handler  = func(context.Context, ...*received) (result, error)
)

var (
	ctx        = context.Background()
	everything = consumer.MessageSelector{}
)

// A run is one scenario at one cluster.
type run struct {
	topic, group string
	servers      []string
	brokers      []string
	serial       int // makes names unique
}

// With the API of 2.1.2, api212.go adds to these.
var (
	scenarios = maps.Clone(ofEachRelease)
	sentinels map[string]error
)

func main() {
	if len(os.Args) == 1 {
		fmt.Println(strings.Join(slices.Sorted(maps.Keys(scenarios)), "\n"))
		return
	}
	if len(os.Args) != 6 || scenarios[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: switching [SCENARIO PREFIX NAMESRV BROKER BROKER]")
		os.Exit(2)
	}
	name := os.Args[2] + "_" + os.Args[1]
	scenarios[os.Args[1]](&run{topic: name, group: name + "_g", servers: os.Args[3:4], brokers: os.Args[4:]})
}

// see prints an observation. The name of the scenario's topic becomes T.
func (r *run) see(name string, values ...any) {
	words := make([]string, len(values))
	for i, v := range values {
		switch v := v.(type) {
		case nil:
			words[i] = "ok"
		case error:
			fmt.Fprintf(os.Stderr, "%s: %v\n", name, v)
			words[i] = kind(v)
		default:
			words[i] = fmt.Sprint(v)
		}
	}
	value := strings.ReplaceAll(strings.Join(words, " "), r.topic, "T")
	check(json.NewEncoder(os.Stdout).Encode(map[string]string{"name": name, "value": value}))
}

// kind names the sentinel. Programs compare with ==, so a wrapped one is marked.
func kind(err error) string {
	for name, sentinel := range sentinels {
		if err == sentinel {
			return name
		} else if errors.Is(err, sentinel) {
			return "wrapped " + name
		}
	}
	return "error"
}

var errOwn = errors.New("an error of the application")

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func errOf[T any](_ T, err error) error { return err }

// within reports whether the condition comes true in time.
func within(limit time.Duration, done func() bool) bool {
	for end := time.Now().Add(limit); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// A list collects what callbacks see.
type list[T any] struct {
	mu    sync.Mutex
	items []T
}

func (l *list[T]) add(items ...T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.items = append(l.items, items...)
}

func (l *list[T]) all() []T {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.items)
}

// wait returns the items when there are n, or those that have come when patience ends.
func (l *list[T]) wait(n int) []T { return l.waitFor(patience, n) }

func (l *list[T]) waitFor(limit time.Duration, n int) []T {
	within(limit, func() bool { return len(l.all()) >= n })
	return l.all()
}

// settled is like wait, but gives surplus items the time to come.
func (l *list[T]) settled(n int) []T {
	l.wait(n)
	time.Sleep(quiet)
	return l.all()
}

func sorted(s []string) []string { return slices.Sorted(slices.Values(s)) }

func bodies(msgs []*received) (all []string) {
	for _, m := range msgs {
		all = append(all, string(m.Body))
	}
	return all
}

func place(q *queue) string { return fmt.Sprint(q.BrokerName, "/", q.QueueId) }

func (r *run) unique(name string) string {
	r.serial++
	return fmt.Sprint(r.topic, "_", name, r.serial)
}

func send(p rocketmq.Producer, topic string, bodies ...string) {
	for _, body := range bodies {
		must(p.SendSync(ctx, primitive.NewMessage(topic, []byte(body))))
	}
}

func (r *run) message(body string) *message { return primitive.NewMessage(r.topic, []byte(body)) }

// producer returns a started producer with a group and an instance of its own.
func (r *run) producer(opts ...producer.Option) rocketmq.Producer {
	name := r.unique("p")
	p := must(rocketmq.NewProducer(append([]producer.Option{
		producer.WithNameServer(r.servers), producer.WithGroupName(name), producer.WithInstanceName(name),
	}, opts...)...))
	check(p.Start())
	return p
}

// options are those of a member of the scenario's group that begins with the first message.
func (r *run) options(more ...consumer.Option) []consumer.Option {
	return append([]consumer.Option{
		consumer.WithNameServer(r.servers), consumer.WithGroupName(r.group), consumer.WithInstance(r.unique("c")),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
	}, more...)
}

func (r *run) consume(topic string, filter consumer.MessageSelector, h handler, opts ...consumer.Option) rocketmq.PushConsumer {
	c := must(rocketmq.NewPushConsumer(r.options(opts...)...))
	check(c.Subscribe(topic, filter, h))
	check(c.Start())
	return c
}

func into(l *list[*received]) handler {
	return func(_ context.Context, msgs ...*received) (result, error) {
		l.add(msgs...)
		return consumer.ConsumeSuccess, nil
	}
}

// watch reads a topic with a new group, each queue in order.
func (r *run) watch(topic string, filter consumer.MessageSelector, opts ...consumer.Option) *list[*received] {
	l := new(list[*received])
	r.consume(topic, filter, into(l), append([]consumer.Option{consumer.WithGroupName(r.unique("g")), consumer.WithConsumerOrder(true)}, opts...)...)
	return l
}

func (r *run) read(n int) []*received { return r.watch(r.topic, everything).wait(n) }

// readAll returns all that is in the one queue of the scenario's topic.
func (r *run) readAll() []*received {
	send(r.producer(), r.topic, "end")
	l := r.watch(r.topic, everything)
	within(patience, func() bool { return slices.Contains(bodies(l.all()), "end") })
	return slices.DeleteFunc(l.all(), func(m *received) bool { return string(m.Body) == "end" })
}
