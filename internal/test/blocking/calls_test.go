package blocking_test

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// env is what a call can use: a cluster with one broker and the topic T, which
// has one queue and one message.
type env struct {
	t  *testing.T
	c  *testbroker.Cluster
	cl *rocketmq.Client
}

var queue = rocketmq.Queue{Topic: "T", Broker: "broker-a"}

func message() *rocketmq.Message { return &rocketmq.Message{Topic: "T", Body: []byte("x")} }

// A call is a public method that waits for a server.
type call struct {
	do    func(ctx context.Context) error
	close func(ctx context.Context) error // closes the method's object; nil: only the client can be closed
	// asks is the server that the method waits for; "" means broker-a.
	asks string
	// endless calls outlast the failures of servers.
	endless bool
	// orderly calls still tell brokers what has been consumed when their context
	// ends.
	orderly bool
	// ofCluster is set for calls that need no client.
	ofCluster bool
}

func ofAdmin(f func(ctx context.Context, a *admin.Client) error) func(*env) call {
	return func(e *env) call {
		return call{do: func(ctx context.Context) error { return f(ctx, admin.New(e.cl)) }}
	}
}

func errOf[T any](_ T, err error) error { return err }

func lastErr[T any](items iter.Seq2[T, error]) (err error) {
	for _, err = range items {
	}
	return err
}

// calls has every public function and method that takes a context, by package,
// type and name. Package archtest finds those that are missing.
var calls = map[string]func(e *env) call{
	"rocketmq.Client.Ping": func(e *env) call {
		e.producer()
		return call{do: e.cl.Ping}
	},
	"rocketmq.Client.Close": func(e *env) call {
		e.producer()
		return call{do: e.cl.Close}
	},

	"admin.Client.Topics": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Topics(ctx))
	}),
	"admin.Client.Topic": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Topic(ctx, "T"))
	}),
	"admin.Client.TopicStats": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.TopicStats(ctx, "T"))
	}),
	"admin.Client.Arrivals": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Arrivals(ctx, "T", nil))
	}),
	"admin.Client.TopicGroups": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.TopicGroups(ctx, "T"))
	}),
	"admin.Client.UpdateTopic": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return a.UpdateTopic(ctx, "T", admin.TopicChange{})
	}),
	"admin.Client.DeleteTopic": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return a.DeleteTopic(ctx, "T")
	}),
	"admin.Client.Groups": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Groups(ctx))
	}),
	"admin.Client.Group": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Group(ctx, "G"))
	}),
	"admin.Client.SetGroup": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return a.SetGroup(ctx, admin.GroupConfig{Name: "G"})
	}),
	"admin.Client.SetGroupAttributes": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return a.SetGroupAttributes(ctx, "G", map[string]string{"lite.sub.client.quota": "10"})
	}),
	"admin.Client.DeleteGroup": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return a.DeleteGroup(ctx, "G")
	}),
	"admin.Client.Connections": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Connections(ctx, "G"))
	}),
	"admin.Client.Members": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Members(ctx, "G"))
	}),
	"admin.Client.Lag": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Lag(ctx, "G"))
	}),
	"admin.Client.StrandedRetries": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.StrandedRetries(ctx, "G"))
	}),
	"admin.Client.ChangeProtocol": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.ChangeProtocol(ctx, "G", admin.ProtocolChange{To: admin.GRPC}))
	}),
	"admin.Client.MoveRetries": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.MoveRetries(ctx, "G"))
	}),
	"admin.Client.Lags": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Lags(ctx))
	}),
	"admin.Client.GroupSummaries": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.GroupSummaries(ctx))
	}),
	"admin.Client.GivenUpTransactions": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.GivenUpTransactions(ctx, "", admin.Period{}, 0))
	}),
	"admin.Client.RecheckTransaction": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return a.RecheckTransaction(ctx, admin.GivenUpTransaction{Topic: "orders", Broker: "broker-a", OffsetID: "7F00000100002A9F0000000000000000"})
	}),
	"admin.Client.Diagnose": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Diagnose(ctx, "G", admin.DiagnoseOptions{}))
	}),
	"admin.Client.Diagnoses": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Diagnoses(ctx, admin.DiagnoseOptions{}))
	}),
	"admin.Client.SkipMessage": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.SkipMessage(ctx, "G", rocketmq.Queue{Topic: "T", Broker: "broker-a"}, 0))
	}),
	"admin.Client.SkipAhead": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.SkipAhead(ctx, "G", rocketmq.Queue{Topic: "T", Broker: "broker-a"}, 0))
	}),
	"admin.Client.SkipBacklog": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.SkipBacklog(ctx, "G", "T"))
	}),
	"admin.Client.CloneOffset": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.CloneOffset(ctx, "G", "H", "T"))
	}),
	"admin.Client.Cluster": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Cluster(ctx))
	}),
	"admin.Client.Do": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Do(ctx, "broker-a", admin.Request{Code: 28}))
	}),
	"admin.Client.BrokerConfig": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.BrokerConfig(ctx, "broker-a"))
	}),
	"admin.Client.SetBrokerConfig": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return a.SetBrokerConfig(ctx, "broker-a", map[string]string{"deleteWhen": "05"})
	}),
	"admin.Client.Send": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.Send(ctx, message()))
	}),
	"admin.Client.MessageByID": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.MessageByID(ctx, "T", "id"))
	}),
	"admin.Client.MessagesByKey": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.MessagesByKey(ctx, "T", "key", admin.Period{}))
	}),
	"admin.Client.History": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return errOf(a.History(ctx, "T", "id"))
	}),
	"admin.Client.Read": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return lastErr(a.Read(ctx, "T", admin.Range{}))
	}),
	"admin.Client.Tail": ofAdmin(func(ctx context.Context, a *admin.Client) error {
		return lastErr(a.Tail(ctx, "T", admin.Range{}))
	}),
	"admin.Client.Route": func(e *env) call {
		return call{asks: "namesrv-0", do: func(ctx context.Context) error { return errOf(admin.New(e.cl).Route(ctx, "T")) }}
	},
	"admin.Client.DeadLetters": func(e *env) call {
		e.c.CreateTopic("%DLQ%G", 1)
		return call{do: func(ctx context.Context) error { return lastErr(admin.New(e.cl).DeadLetters(ctx, "G", admin.Range{})) }}
	},
	"admin.Client.DeadLetterReasons": func(e *env) call {
		e.c.CreateTopic("%DLQ%G", 1)
		return call{do: func(ctx context.Context) error { return errOf(admin.New(e.cl).DeadLetterReasons(ctx, "G")) }}
	},
	"admin.Client.Discard": func(e *env) call {
		e.c.CreateTopic("%DLQ%G", 1)
		return call{do: func(ctx context.Context) error {
			return errOf(admin.New(e.cl).Discard(ctx, "G", admin.DeadLetterSelection{}))
		}}
	},
	"admin.Client.ResendSelected": func(e *env) call {
		e.c.CreateTopic("%DLQ%G", 1)
		return call{do: func(ctx context.Context) error {
			return errOf(admin.New(e.cl).ResendSelected(ctx, "G", admin.DeadLetterSelection{}))
		}}
	},
	"admin.Client.Resend": func(e *env) call {
		e.c.CreateTopic("%DLQ%G", 1)
		return call{do: func(ctx context.Context) error {
			_, err := admin.New(e.cl).Resend(ctx, "G")
			return err
		}}
	},
	"admin.Client.StartGroup": func(e *env) call {
		return call{do: func(ctx context.Context) error { return admin.New(e.cl).StartGroup(ctx, "G", "T") }}
	},
	"admin.Client.ResetOffset": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			_, err := admin.New(e.cl).ResetOffset(ctx, "G", "T", rocketmq.Earliest())
			return err
		}}
	},

	"admin.Client.CreateTopic": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			return admin.New(e.cl).CreateTopic(ctx, admin.TopicConfig{Name: "New", Queues: 1})
		}}
	},

	"admin.Client.Users": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			_, err := admin.New(e.cl).Users(ctx)
			return err
		}}
	},
	"admin.Client.User": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			_, err := admin.New(e.cl).User(ctx, "ann")
			return err
		}}
	},
	"admin.Client.Permissions": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			_, err := admin.New(e.cl).Permissions(ctx, "")
			return err
		}}
	},
	"admin.Client.CreateUser": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			return admin.New(e.cl).CreateUser(ctx, admin.User{Name: "ann"}, "secret")
		}}
	},
	"admin.Client.UpdateUser": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			return admin.New(e.cl).UpdateUser(ctx, admin.User{Name: "ann"})
		}}
	},
	"admin.Client.SetPassword": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			return admin.New(e.cl).SetPassword(ctx, "ann", "secret")
		}}
	},
	"admin.Client.DeleteUser": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			return admin.New(e.cl).DeleteUser(ctx, "ann")
		}}
	},
	"admin.Client.Grant": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			return admin.New(e.cl).Grant(ctx, admin.Permission{User: "ann", Resource: "*", Actions: []admin.Action{admin.ActionGet}})
		}}
	},
	"admin.Client.Revoke": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			return admin.New(e.cl).Revoke(ctx, "ann", "*")
		}}
	},

	"admin.Client.Replicas": func(e *env) call {
		return call{asks: "namesrv-0", do: func(ctx context.Context) error {
			_, err := admin.New(e.cl).Replicas(ctx, "broker-a")
			return err
		}}
	},
	"admin.Client.ForgetBroker": func(e *env) call {
		return call{asks: "namesrv-0", do: func(ctx context.Context) error { return admin.New(e.cl).ForgetBroker(ctx, "broker-z") }}
	},
	"admin.Client.Promote": func(e *env) call {
		return call{asks: "namesrv-0", do: func(ctx context.Context) error {
			_, err := admin.New(e.cl).Promote(ctx, "broker-a", 0)
			return err
		}}
	},
	"admin.Client.ElectionStatus": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			_, err := admin.New(e.cl).ElectionStatus(ctx, "broker-a")
			return err
		}}
	},
	"admin.Client.Handover": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			_, err := admin.New(e.cl).Handover(ctx, "broker-a", "")
			return err
		}}
	},
	"admin.Client.AddMember": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			return admin.New(e.cl).AddMember(ctx, "broker-a", "n3-10.0.0.4:40911")
		}}
	},
	"admin.Client.RemoveMember": func(e *env) call {
		return call{do: func(ctx context.Context) error {
			return admin.New(e.cl).RemoveMember(ctx, "broker-a", "n0")
		}}
	},

	"producer.Producer.Send": func(e *env) call {
		p := e.producer()
		return call{close: p.Close, do: func(ctx context.Context) error {
			_, err := p.Send(ctx, message())
			return err
		}}
	},
	"producer.Producer.SendValue": func(e *env) call {
		p := e.producer()
		return call{close: p.Close, do: func(ctx context.Context) error { return errOf(p.SendValue(ctx, &rocketmq.Message{Topic: "T"}, 1)) }}
	},
	"producer.Producer.SendBatch": func(e *env) call {
		p := e.producer()
		return call{close: p.Close, do: func(ctx context.Context) error {
			_, err := p.SendBatch(ctx, []*rocketmq.Message{message(), message()})
			return err
		}}
	},
	"producer.Producer.SendAsync": func(e *env) call {
		p := e.producer(producer.WithMaxInFlight(1), producer.WithMaxInFlightBytes(1<<20))
		return call{close: p.Close, do: func(ctx context.Context) error {
			p.SendAsync(context.Background(), message(), func(rocketmq.SendResult, error) {})
			done := make(chan error, 1)
			p.SendAsync(ctx, message(), func(_ rocketmq.SendResult, err error) { done <- err }) // waits for room
			return <-done
		}}
	},
	"producer.Producer.SendOneway": func(e *env) call {
		p, err := producer.New(e.cl)
		require.NoError(e.t, err)
		return call{asks: "namesrv-0", close: p.Close, do: func(ctx context.Context) error { return p.SendOneway(ctx, message()) }}
	},
	"producer.Producer.Request": func(e *env) call {
		p := e.producer()
		return call{close: p.Close, do: func(ctx context.Context) error {
			_, err := p.Request(ctx, message())
			return err
		}}
	},
	"producer.Producer.Recall": func(e *env) call {
		p := e.producer()
		m := message()
		m.Delay = rocketmq.DelayFor(time.Hour)
		res, err := p.Send(e.t.Context(), m)
		require.NoError(e.t, err)
		return call{close: p.Close, do: func(ctx context.Context) error {
			_, err := p.Recall(ctx, "T", res.RecallHandle)
			return err
		}}
	},
	"producer.Producer.Queues": func(e *env) call {
		p, err := producer.New(e.cl)
		require.NoError(e.t, err)
		return call{asks: "namesrv-0", close: p.Close, do: func(ctx context.Context) error {
			_, err := p.Queues(ctx, "T")
			return err
		}}
	},
	"producer.Producer.Flush": func(e *env) call {
		p := e.producer()
		return call{close: p.Close, do: func(ctx context.Context) error {
			p.SendAsync(context.Background(), message(), func(rocketmq.SendResult, error) {})
			return p.Flush(ctx)
		}}
	},
	"producer.Producer.Close": func(e *env) call {
		p := e.producer()
		return call{close: p.Close, do: func(ctx context.Context) error {
			p.SendAsync(context.Background(), message(), func(rocketmq.SendResult, error) {})
			return p.Close(ctx)
		}}
	},

	"txn.Producer.Send": func(e *env) call {
		p := e.txn()
		return call{close: p.Close, do: func(ctx context.Context) error {
			_, err := p.Send(ctx, message(), func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })
			return err
		}}
	},
	"txn.Producer.SendValue": func(e *env) call {
		p := e.txn()
		return call{close: p.Close, do: func(ctx context.Context) error {
			_, err := p.SendValue(ctx, &rocketmq.Message{Topic: "T"}, 1, func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })
			return err
		}}
	},
	"txn.Producer.Begin": func(e *env) call {
		p := e.txn()
		return call{close: p.Close, do: func(ctx context.Context) error { return errOf(p.Begin(ctx, message())) }}
	},
	"txn.Tx.Commit":   func(e *env) call { return call{do: e.begin().Commit} },
	"txn.Tx.Rollback": func(e *env) call { return call{do: e.begin().Rollback} },
	"txn.ListenerProducer.SendMessageInTransaction": func(e *env) call {
		p, err := txn.NewListenerProducer(e.cl, "PG", commits{})
		require.NoError(e.t, err)
		do := func(ctx context.Context) error { return errOf(p.SendMessageInTransaction(ctx, message())) }
		require.NoError(e.t, do(e.t.Context()))
		return call{close: p.Close, do: do}
	},
	"txn.Producer.Close": func(e *env) call {
		p := e.txn()
		return call{close: p.Close, do: p.Close}
	},

	"consumer.Push.Run": func(e *env) call {
		c := e.push()
		return call{close: c.Close, do: c.Run, endless: true, orderly: true}
	},
	"consumer.Push.Ready": func(e *env) call {
		c, err := consumer.NewPush(e.cl, "G", consumer.Subscribe("T", selector.All(), consumer.Each(discard)), consumer.WithStrategy(noStrategy{}))
		require.NoError(e.t, err)
		go func() { _ = c.Run(context.Background()) }()
		return call{close: c.Close, do: c.Ready, endless: true, orderly: true}
	},
	"consumer.Push.Close": func(e *env) call {
		c := e.push()
		e.run(c)
		return call{close: c.Close, do: c.Close, orderly: true}
	},
	"consumer.Ordered.Run": func(e *env) call {
		c := e.ordered()
		return call{close: c.Close, do: c.Run, endless: true, orderly: true}
	},
	"consumer.Ordered.Ready": func(e *env) call {
		c, err := consumer.NewOrdered(e.cl, "G", consumer.Subscribe("T", selector.All(), consumer.Each(discard)), consumer.WithStrategy(noStrategy{}))
		require.NoError(e.t, err)
		go func() { _ = c.Run(context.Background()) }()
		return call{close: c.Close, do: c.Ready, endless: true, orderly: true}
	},
	"consumer.Ordered.Close": func(e *env) call {
		c := e.ordered()
		e.run(c)
		return call{close: c.Close, do: c.Close, orderly: true}
	},
	"consumer.Pop.Run": func(e *env) call {
		c := e.pop()
		return call{close: c.Close, do: c.Run, endless: true, orderly: true}
	},
	"consumer.Pop.Ready": func(e *env) call {
		e.c.On(testbroker.PopMessage).Optional().Reply(rocketmq.CodeSystemBusy, "never ready")
		c := e.pop()
		go func() { _ = c.Run(context.Background()) }()
		return call{close: c.Close, do: c.Ready, endless: true, orderly: true}
	},
	"consumer.Pop.Close": func(e *env) call {
		c := e.pop()
		e.run(c)
		return call{close: c.Close, do: c.Close, orderly: true}
	},

	"consumer.Streams.Run": func(e *env) call {
		c := e.streams()
		return call{close: c.Close, do: c.Run, endless: true, orderly: true}
	},
	"consumer.Streams.Ready": func(e *env) call {
		c := e.streams()
		return call{close: c.Close, endless: true, orderly: true, do: func(ctx context.Context) error {
			go func() { _ = c.Run(context.Background()) }()
			return c.Ready(ctx)
		}}
	},
	"consumer.Streams.Follow": func(e *env) call {
		c := e.streams()
		e.run(c)
		return call{close: c.Close, endless: true, do: func(ctx context.Context) error { return c.Follow(ctx, "a") }}
	},
	"consumer.Streams.FollowFrom": func(e *env) call {
		c := e.streams()
		e.run(c)
		return call{close: c.Close, endless: true, do: func(ctx context.Context) error { return c.FollowFrom(ctx, rocketmq.AtOffset(1), "a") }}
	},
	"consumer.Streams.Close": func(e *env) call {
		c := e.streams()
		e.run(c)
		require.NoError(e.t, c.Follow(e.t.Context(), "a"))
		return call{close: c.Close, do: c.Close, orderly: true}
	},

	"consumer.Combined.Run": func(e *env) call {
		c := e.push()
		return call{close: c.Close, do: consumer.Combine(c).Run, endless: true, orderly: true}
	},
	"consumer.Combined.Ready": func(e *env) call {
		c, err := consumer.NewPush(e.cl, "G", consumer.Subscribe("T", selector.All(), consumer.Each(discard)), consumer.WithStrategy(noStrategy{}))
		require.NoError(e.t, err)
		all := consumer.Combine(c)
		go func() { _ = all.Run(context.Background()) }()
		return call{close: c.Close, do: all.Ready, endless: true, orderly: true}
	},

	"consumer.LitePull.Ready": func(e *env) call {
		c := e.lite()
		return call{close: c.Close, do: c.Ready, endless: true}
	},
	"consumer.LitePull.Poll": func(e *env) call {
		c := e.lite()
		return call{close: c.Close, endless: true, do: func(ctx context.Context) error {
			_, err := c.Poll(ctx)
			return err
		}}
	},
	"consumer.LitePull.Messages": func(e *env) call {
		c := e.lite()
		return call{close: c.Close, endless: true, do: func(ctx context.Context) error {
			for _, err := range c.Messages(ctx) {
				if err != nil {
					return err
				}
			}
			return nil
		}}
	},
	"consumer.LitePull.Seek": func(e *env) call {
		c := e.polled()
		return call{close: c.Close, do: func(ctx context.Context) error { return c.Seek(ctx, queue, rocketmq.AtTime(time.Now())) }}
	},
	"consumer.LitePull.Commit": func(e *env) call {
		c := e.polled()
		return call{close: c.Close, do: func(ctx context.Context) error { return c.Commit(ctx) }}
	},
	"consumer.LitePull.Committed": func(e *env) call {
		c := e.polled()
		return call{close: c.Close, do: func(ctx context.Context) error {
			_, _, err := c.Committed(ctx, queue)
			return err
		}}
	},
	"consumer.LitePull.Close": func(e *env) call {
		c := e.polled()
		return call{close: c.Close, do: c.Close}
	},

	"consumer.Pull.Pull": func(e *env) call {
		c := e.pull()
		return call{do: func(ctx context.Context) error {
			_, err := c.Pull(ctx, consumer.Request{Queue: queue, Offset: 1, Wait: time.Second})
			return err
		}}
	},
	"consumer.Pull.Range": func(e *env) call {
		c := e.pull()
		return call{do: func(ctx context.Context) error {
			_, _, err := c.Range(ctx, queue)
			return err
		}}
	},
	"consumer.Pull.SearchOffset": func(e *env) call {
		c := e.pull()
		return call{do: func(ctx context.Context) error {
			_, err := c.SearchOffset(ctx, queue, time.Now())
			return err
		}}
	},
	"consumer.Pull.Commit": func(e *env) call {
		c := e.pull()
		return call{do: func(ctx context.Context) error { return c.Commit(ctx, queue, 1) }}
	},
	"consumer.Pull.Committed": func(e *env) call {
		c := e.pull()
		return call{do: func(ctx context.Context) error {
			_, _, err := c.Committed(ctx, queue)
			return err
		}}
	},

	"consumer.Simple.Receive": func(e *env) call {
		c := e.simple()
		return call{close: c.Close, endless: true, do: func(ctx context.Context) error {
			_, err := c.Receive(ctx, 1, time.Minute)
			return err
		}}
	},
	"consumer.Simple.AckAll": func(e *env) call {
		c, m := e.received()
		return call{close: c.Close, do: func(ctx context.Context) error { return c.AckAll(ctx, m) }}
	},
	"consumer.Simple.Close": func(e *env) call {
		c, _ := e.received()
		return call{close: c.Close, do: c.Close, orderly: true}
	},
	"consumer.Received.Ack": func(e *env) call {
		c, m := e.received()
		return call{close: c.Close, do: m.Ack}
	},
	"consumer.Received.Extend": func(e *env) call {
		c, m := e.received()
		return call{close: c.Close, do: func(ctx context.Context) error { return m.Extend(ctx, time.Minute) }}
	},

	"testbroker.Cluster.WaitConsumed": func(e *env) call {
		return call{close: e.c.Close, ofCluster: true, endless: true, do: func(ctx context.Context) error { return e.c.WaitConsumed(ctx, "G", "T", 9) }}
	},
	"testbroker.Cluster.WaitIdle": func(e *env) call {
		c := e.push()
		require.NoError(e.t, c.Pause("T"))
		e.run(c)
		return call{close: e.c.Close, ofCluster: true, endless: true, do: e.c.WaitIdle}
	},
	"testbroker.Cluster.WaitDecided": func(e *env) call {
		p, err := txn.NewProducer(e.cl, "PG", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Unknown, nil })
		require.NoError(e.t, err)
		_, err = p.Send(e.t.Context(), message(), func(context.Context, txn.Tx) (txn.State, error) { return txn.Unknown, nil })
		require.ErrorIs(e.t, err, txn.ErrUnknown)
		return call{close: e.c.Close, ofCluster: true, endless: true, do: e.c.WaitDecided}
	},
	"testbroker.Cluster.AdvanceToNext": func(e *env) call {
		return call{close: e.c.Close, ofCluster: true, endless: true, do: func(ctx context.Context) error {
			_, err := e.c.AdvanceToNext(ctx)
			return err
		}}
	},
	"testbroker.Handle.Wait": func(e *env) call {
		h := e.c.On(testbroker.PopMessage).Optional().Drop()
		return call{close: e.c.Close, ofCluster: true, endless: true, do: func(ctx context.Context) error { return h.Wait(ctx, 1) }}
	},
}

// notHere lists functions that are tested elsewhere, or that only wait for functions of the
// caller.
var notHere = map[string]string{
	"rocketmq.ResolverFunc.Resolve":     "calls the user's function",
	"consumer.HandlerFunc.Handle":       "calls the user's function",
	"sqlmq.WithoutTransaction":          "only derives a context",
	"testbroker.Start":                  "TestStartThatIsCutShort",
	"testbroker.Cluster.Close":          "TestCloseEndsWithItsContext",
	"testbroker.Cluster.WaitReplicated": "TestWaitReplicatedGivesUp",
	"testbroker.Cluster.Dial":           "TestDialGivesUpWithContext of internal/base/vnet",

	// These need a database, so their tests are in the module internal/test/sqlmqtest.
	"sqlmq.Store.CreateTables":        "TestCallsEndWithTheirContext",
	"sqlmq.Store.CheckTables":         "TestCallsEndWithTheirContext",
	"sqlmq.Store.Transact":            "TestCallsEndWithTheirContext",
	"sqlmq.Store.Add":                 "TestCallsEndWithTheirContext",
	"event.Type.Send":                 "TestSendEndsWithItsContext",
	"consumer.ContextOf":              "TestContextOfEndsWithEitherContext",
	"consumer.InfoOf":                 "TestHandlerKnowsItsConsumer",
	"consumer.Info.NewContext":        "TestInboxPerGroupContinuesNamedInboxes",
	"event.Type.Add":                  "TestOrderIsPaidAndRefunded",
	"topology.Plan.Check":             "TestSilenceIsNoDifference",
	"topology.Plan.Create":            "TestSilenceIsNoDifference",
	"servicehttp.Server.Run":          "TestServerStopsBeforeWhatItFeeds",
	"servicehttp.Server.Ready":        "TestServerThatCannotListen",
	"testbroker.Cluster.WaitFinished": "TestWaitFinishedSaysWhatIsUnfinished",
	"testbroker.Cluster.WaitSettled":  "TestWaitSettledOverGRPC",
	"sqlmq.Store.WaitSent":            "TestCallsEndWithTheirContext",
	"sqlmq.Store.Schedule":            "TestCallsEndWithTheirContext",
	"sqlmq.Store.Cancel":              "TestCallsEndWithTheirContext",
	"sqlmq.Store.TimerTopics":         "TestCallsEndWithTheirContext",
	"sqlmq.Store.Timers":              "TestCallsEndWithTheirContext",
	"sqlmq.Store.CancelTimers":        "TestCallsEndWithTheirContext",
	"event.Type.Schedule":             "calls sqlmq.Store.Schedule",
	"event.Type.Cancel":               "calls sqlmq.Store.Cancel",
	"sqlmq.Store.Topics":              "TestCallsEndWithTheirContext",
	"sqlmq.Store.Entries":             "TestCallsEndWithTheirContext",
	"sqlmq.Store.RetryAll":            "TestCallsEndWithTheirContext",
	"sqlmq.Store.DiscardAll":          "TestCallsEndWithTheirContext",
	"sqlmq.Store.Redirect":            "TestCallsEndWithTheirContext",
	"sqlmq.Producer.Send":             "TestCallsEndWithTheirContext",
	"sqlmq.Relay.Run":                 "TestCallsEndWithTheirContext",
	"sqlmq.Relay.Ready":               "TestCallsEndWithTheirContext",
	"sqlmq.Relay.Close":               "TestCloseWhileTheBrokerHangs",
	"sqlmq.Producer.Close":            "calls txn.Producer.Close",
}
