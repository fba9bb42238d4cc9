//go:build !earlier

package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// laxities has what the official client allows or reports, and the engine's own API does not.
var laxities = map[string]func(*run){
	"dotted-group": func(r *run) {
		r.create(r.topic, 1, 1)
		send(r.producer(producer.WithGroupName("order.rpc")), r.topic, "m")
		r.see("stored", bodies(r.read(1)))
	},

	"transactions-dotted": func(r *run) { transact(r, "", producer.WithGroupName(r.group+".rpc")) },

	"no-home": func(r *run) {
		if os.Getenv(roleVariable) == "" {
			r.fill("m")
			r.child("homeless", "HOME="+os.Args[0]) // not even root can enter a file
			return
		}
		got := new(list[*received])
		r.consume(r.topic, everything, into(got), consumer.WithConsumerModel(consumer.BroadCasting))
		r.see("broadcast", bodies(got.wait(1)))
	},

	"dead-letter-topic": func(r *run) {
		r.attempts([]string{"m"}, func(context.Context, *received) (result, error) {
			return consumer.ConsumeRetryLater, nil
		}, consumer.WithMaxReconsumeTimes(0))
		r.deadLetters(patience)
		got := new(list[*received])
		r.consume("%DLQ%"+r.group, everything, into(got), consumer.WithGroupName(r.unique("g")))
		m := got.wait(1)[0]
		r.see("topics", m.Topic, m.GetProperty(primitive.PropertyRetryTopic))
	},

	"second-start": func(r *run) {
		r.fill()
		h := into(new(list[*received]))
		c := r.consume(r.topic, everything, h)
		r.see("missing topic", c.Subscribe(r.topic+"_missing", everything, h), c.Start(), c.Subscribe(r.topic, everything, h))
	},

	"ended-context": func(r *run) {
		p := r.fill("first")
		ended, cancel := context.WithCancel(ctx)
		cancel()
		r.see("one way", p.SendOneWay(ended, r.message("late")), bodies(r.read(2)))
		c := r.puller()
		q := &queue{Topic: r.topic, BrokerName: "broker-a"}
		r.see("pull", errOf(c.PullFrom(ended, q, 0, 1)), c.UpdateOffset(q, 1), c.PersistOffset(ended, r.topic))
	},

	"star-among-tags": func(r *run) {
		p := r.fill()
		must(p.SendSync(ctx, r.message("b").WithTag("B")))
		must(p.SendSync(ctx, r.message("a").WithTag("A")))
		r.see("selected", bodies(r.watch(r.topic, consumer.MessageSelector{Type: consumer.TAG, Expression: "A || *"}).wait(1)))
	},

	"silent-broker": func(r *run) {
		broker := listen()
		defer broker.Close()
		r.servers = []string{routeTo(broker.Addr())}
		p := r.producer(producer.WithRetry(0))
		r.see("no deadline", errOf(p.SendSync(ctx, r.message("m"))))
		soon, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		r.see("deadline", errOf(p.SendSync(soon, r.message("m"))))
	},

	"dead-broker": func(r *run) {
		broker := listen()
		r.servers = []string{routeTo(broker.Addr())}
		check(broker.Close())
		p := r.producer()
		var longest time.Duration
		for range 1100 {
			began := time.Now()
			soon, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
			_ = p.SendAsync(soon, func(context.Context, *primitive.SendResult, error) {}, r.message("m"))
			cancel()
			longest = max(longest, time.Since(began))
		}
		r.see("a call outlasts its deadline by seconds", longest > 6*time.Second)
	},
}

func listen() net.Listener { return must(net.Listen("tcp", "127.0.0.1:0")) }

// routeTo returns the address of a name server that lists one broker for all topics. It runs until the process ends.
func routeTo(broker net.Addr) string {
	route := fmt.Sprintf(`{"brokerDatas":[{"brokerAddrs":{"0":"%s"},"brokerName":"b","cluster":"c"}],`+
		`"queueDatas":[{"brokerName":"b","perm":6,"readQueueNums":1,"writeQueueNums":1}]}`, broker)
	l := listen()
	go func() {
		for {
			go respond(must(l.Accept()), route)
		}
	}()
	return l.Addr().String()
}

// respond gives each request on a connection the same response. Headers must be JSON.
func respond(c net.Conn, body string) {
	defer c.Close()
	var sizes struct{ Frame, Header uint32 }
	for binary.Read(c, binary.BigEndian, &sizes) == nil {
		frame := must(io.ReadAll(io.LimitReader(c, int64(sizes.Frame)-4)))
		var request struct{ Opaque int32 }
		check(json.Unmarshal(frame[:sizes.Header], &request))
		header := fmt.Sprintf(`{"code":0,"flag":1,"language":"JAVA","opaque":%d}`, request.Opaque)
		out := binary.BigEndian.AppendUint32(nil, uint32(4+len(header)+len(body)))
		out = binary.BigEndian.AppendUint32(out, uint32(len(header)))
		must(c.Write(append(out, header+body...)))
	}
}
