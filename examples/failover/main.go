// Command failover starts three brokers that elect their leader, a producer, an ordered and
// a concurrent consumer. It kills the leader again and again, and exits with status 1 if a send
// fails, or a message is lost or out of order.
//
// The clients need no special options and no code for retries.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const (
	topic = "Numbers"
	keys  = 8 // message n has the sharding key n % keys
	kills = 5
)

func main() {
	if err := run(context.Background(), os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out io.Writer, opts ...testbroker.Option) (err error) {
	cluster, err := testbroker.Start(ctx, append(opts, testbroker.Elected(3), testbroker.Topic(topic, 4))...)
	if err != nil {
		return err
	}
	defer demo.Close(ctx, &err, cluster)
	quiet := rocketmq.WithLogger(slog.New(slog.DiscardHandler)) // it would warn about each dead broker
	client, err := rocketmq.NewClient(append(cluster.ClientOptions(), quiet)...)
	if err != nil {
		return err
	}
	defer demo.Close(ctx, &err, client)

	inOrder, anyOrder := newTally(), newTally()
	ordered, err := consumer.NewOrdered(client, "ordered",
		consumer.Subscribe(topic, selector.All(), consumer.Each(inOrder.handle)))
	if err != nil {
		return err
	}
	concurrent, err := consumer.NewPush(client, "concurrent",
		consumer.Subscribe(topic, selector.All(), consumer.Each(anyOrder.handle)))
	if err != nil {
		return err
	}
	for _, c := range []demo.Role{ordered, concurrent} {
		if _, err := demo.Start(ctx, c); err != nil { // closing the client stops it
			return err
		}
	}
	p, err := producer.New(client)
	if err != nil {
		return err
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		killLeaders(cluster, out)
	}()
	sent, pause, err := sendUntil(ctx, p, done)
	<-done
	return errors.Join(err, cluster.WaitIdle(ctx), report(out, sent, pause, inOrder, anyOrder))
}

func killLeaders(cluster *testbroker.Cluster, out io.Writer) {
	for range kills {
		time.Sleep(500 * time.Millisecond)
		old := cluster.Leader("broker-a")
		cluster.Kill(old)
		fmt.Fprintf(out, "killed %s, the new leader is %s\n", old, cluster.Leader("broker-a"))
		cluster.Restart(old)
	}
}

// sendUntil sends the numbers from 0 on until done is closed. pause is the duration of the slowest send.
func sendUntil(ctx context.Context, p *producer.Producer, done <-chan struct{}) (sent int, pause time.Duration, err error) {
	for ; ; sent++ {
		select {
		case <-done:
			return sent, pause, nil
		case <-time.After(time.Millisecond):
		}
		began := time.Now()
		m := &rocketmq.Message{Topic: topic, ShardingKey: strconv.Itoa(sent % keys), Body: []byte(strconv.Itoa(sent))}
		if _, err := p.Send(ctx, m); err != nil {
			return sent, pause, err
		}
		pause = max(pause, time.Since(began))
	}
}
