package testbroker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// strictly runs f with a strict cluster and returns what it finds.
func strictly(t *testing.T, f func(tb testbroker.TB, c *testbroker.Cluster), opts ...testbroker.Option) []string {
	t.Helper()
	fake := &fakeTB{T: t}
	c := testbroker.New(fake, append(opts, testbroker.Strict(), testbroker.Topic("T", 1))...)
	f(fake, c)
	fake.end()
	require.Empty(t, fake.fatal)
	return fake.errors
}

func TestStrictIsContent(t *testing.T) {
	synctest.Test(t, testStrictIsContent)
}

func testStrictIsContent(t *testing.T) {
	require.Empty(t, strictly(t, func(tb testbroker.TB, c *testbroker.Cluster) {
		got := newBodies()
		stopA := consume(t, c.Client(tb, rocketmq.WithInstanceName("a")), "G", "T", got)
		stopB := consume(t, c.Client(tb, rocketmq.WithInstanceName("b")), "G", "T", got)
		p, err := producer.New(c.Client(tb), patient()...)
		require.NoError(t, err)
		send(t, p, "T", "m", 10)
		got.await(t, 10)
		c.Restart("broker-a")
		send(t, p, "T", "n", 10)
		got.await(t, 20)
		stopB()
		stopA()
		require.NoError(t, p.Close(t.Context()))
	}, testbroker.Virtual()))
}

func TestStrictMissingTopic(t *testing.T) {
	typo := func(tb testbroker.TB, c *testbroker.Cluster) {
		p, err := producer.New(c.Client(tb))
		require.NoError(t, err)
		_, _ = one(t, p, "Typo")
		require.NoError(t, p.Close(t.Context()))
	}
	require.Equal(t, []string{`testbroker: strict: the topic "Typo" does not exist; create it with the option Topic, or fix the spelling`}, strictly(t, typo))
	require.Empty(t, strictly(t, typo, testbroker.AutoCreate(true)))
}

func TestStrictUnknownRequest(t *testing.T) {
	found := strictly(t, func(_ testbroker.TB, c *testbroker.Cluster) {
		pool := remoting.NewPool(remoting.PoolConfig{})
		defer pool.Close()
		f, err := pool.Call(t.Context(), c.NameServers()[0], &wire.Command{Code: 4711})
		require.NoError(t, err)
		require.Equal(t, wire.RespRequestCodeNotSupported, f.Code)
	})
	require.Equal(t, []string{"testbroker: strict: namesrv-0 does not know the request code 4711"}, found)
}

func TestStrictRolesThatAreNotClosed(t *testing.T) {
	found := strictly(t, func(tb testbroker.TB, c *testbroker.Cluster) {
		got := newBodies()
		cl := c.Client(tb)
		_ = consume(t, cl, "G", "T", got)
		p, err := producer.New(cl, producer.WithGroup("PG"))
		require.NoError(t, err)
		send(t, p, "T", "m", 1)
		got.await(t, 1)
	})
	require.Contains(t, found[0], "strict: the consumer G was not closed")
}

func TestStrictLeakedClient(t *testing.T) {
	synctest.Test(t, testStrictLeakedClient)
}

func testStrictLeakedClient(t *testing.T) {
	var cl *rocketmq.Client
	found := strictly(t, func(_ testbroker.TB, c *testbroker.Cluster) {
		var err error
		cl, err = rocketmq.NewClient(c.ClientOptions()...)
		require.NoError(t, err)
		require.NoError(t, cl.Ping(t.Context()))
	}, testbroker.Virtual())
	require.NoError(t, cl.Close(t.Context()))
	require.Len(t, found, 1)
	require.Regexp(t, `strict: the client at 10\.255\.0\.\d+:\d+ is still connected; close it before the cluster`, found[0])
}

// A client counts once, although the name server does not know the id that brokers know.
func TestStrictLeakedProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cl *rocketmq.Client
		found := strictly(t, func(_ testbroker.TB, c *testbroker.Cluster) {
			var err error
			cl, err = rocketmq.NewClient(c.ClientOptions()...)
			require.NoError(t, err)
			p, err := producer.New(cl)
			require.NoError(t, err)
			send(t, p, "T", "m", 1)
			synctest.Wait() // for the heartbeat
		}, testbroker.Virtual())
		require.NoError(t, cl.Close(t.Context()))
		require.Equal(t, []string{"testbroker: strict: the client " + cl.ID() + " is still connected; close it before the cluster"}, found)
	})
}

func TestStrictUnequalSubscriptions(t *testing.T) {
	found := strictly(t, func(tb testbroker.TB, c *testbroker.Cluster) {
		stopA := join(t, c.Client(tb), "T", selector.Tags("red"))
		stopB := join(t, c.Client(tb), "T", selector.Tags("blue"))
		stopA()
		stopB()
	})
	require.Equal(t, []string{"testbroker: strict: members of the group G have different subscriptions: {T: blue} and {T: red}"}, found)
}

func TestStrictSameClientID(t *testing.T) {
	found := strictly(t, func(_ testbroker.TB, c *testbroker.Cluster) {
		host, port := hostOf(t, c)
		hb := wire.Heartbeat{ClientID: "twin", Producers: []string{"P"}}
		var pools []*remoting.Pool
		for range 2 {
			pool := remoting.NewPool(remoting.PoolConfig{})
			defer pool.Close()
			pools = append(pools, pool)
		}
		for range 2 {
			for _, pool := range pools {
				_, err := pool.Call(t.Context(), host+":"+port, &wire.Command{Code: wire.ReqHeartBeat, Body: hb.AppendJSON(nil)})
				require.NoError(t, err)
			}
		}
	})
	require.Equal(t, []string{"testbroker: strict: two clients have the id twin; give one of them another instance name"}, found)
}

// Without a test, the first call of Close returns the findings.
func TestStrictWithoutATest(t *testing.T) {
	c, err := testbroker.Start(t.Context(), testbroker.Strict())
	require.NoError(t, err)
	require.Equal(t, []int32{wire.RespTopicNotExist}, routeCodes(t, c, "Typo"))
	require.ErrorContains(t, c.Close(context.Background()), `the topic "Typo" does not exist`)
	require.NoError(t, c.Close(context.Background()))
}

// join runs a consumer of the group G until the returned function is called.
func join(t *testing.T, cl *rocketmq.Client, topic string, e selector.Expr, opts ...consumer.PushOption) (stop func()) {
	t.Helper()
	con, err := consumer.NewPush(cl, "G", append(opts, consumer.Subscribe(topic, e, consumer.Each(
		func(context.Context, *rocketmq.MessageView) error { return nil })))...)
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- con.Run(context.Background()) }()
	require.NoError(t, con.Ready(t.Context()))
	return func() {
		t.Helper()
		require.NoError(t, con.Close(context.Background()))
		require.NoError(t, <-ended)
	}
}

// Correct programs are accepted, even if some of their requests fail or arrive late.
func TestStrictAcceptsCorrectPrograms(t *testing.T) {
	tests := map[string]func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster){
		"a broker is down for a while": func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			p, err := producer.New(c.Client(tb))
			require.NoError(t, err)
			c.Kill("broker-a")
			_, err = one(t, p, "T")
			require.Error(t, err)
			c.Restart("broker-a")
			_, err = one(t, p, "T")
			require.NoError(t, err)
			require.NoError(t, p.Close(t.Context()))
		},
		"the name server has forgotten all": func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			c.Kill("broker-a")
			c.Restart("namesrv-0")
			p, err := producer.New(c.Client(tb))
			require.NoError(t, err)
			_, err = one(t, p, "T")
			require.ErrorIs(t, err, rocketmq.ErrUnavailable)
			require.NoError(t, p.Close(t.Context()))
		},
		"the topic is created after the service has started": func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			p, err := producer.New(c.Client(tb))
			require.NoError(t, err)
			_, err = one(t, p, "Late")
			require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
			c.CreateTopic("Late", 1)
			_, err = one(t, p, "Late")
			require.NoError(t, err)
			require.NoError(t, p.Close(t.Context()))
		},
		"topics are created by sending from now on": func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			c.SetAutoCreate(true)
			c.Restart("broker-a")
			p, err := producer.New(c.Client(tb), producer.WithAutoCreate(1))
			require.NoError(t, err)
			_, err = one(t, p, "New")
			require.NoError(t, err)
			require.NoError(t, p.Close(t.Context()))
		},
		"members list the same tags in another order": func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			stopA := join(t, c.Client(tb), "T", selector.Tags("red", "blue"))
			stopB := join(t, c.Client(tb), "T", selector.Tags("blue", "red"))
			stopA()
			stopB()
		},
		"the next release subscribes to something else": func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			cl := c.Client(tb)
			join(t, cl, "T", selector.Tags("red"))()
			join(t, cl, "T", selector.Tags("blue"))()
			join(t, c.Client(tb), "T", selector.Tags("green"))()
		},
		"a broker freezes and is still frozen at the end": func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			p, err := producer.New(c.Client(tb), producer.WithTimeout(10*time.Second), producer.WithAttemptTimeout(5*time.Second))
			require.NoError(t, err)
			for range 2 {
				_, err = one(t, p, "T")
				require.NoError(t, err)
				c.Freeze("broker-a")
				_, err = one(t, p, "T") // tries to reconnect
				require.Error(t, err)
				c.Thaw("broker-a")
			}
			c.Freeze("broker-a")
			_ = p.Close(t.Context())
		},
	}
	for name, f := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				require.Empty(t, strictly(t, func(tb testbroker.TB, c *testbroker.Cluster) { f(t, tb, c) }, testbroker.Virtual()))
			})
		})
	}
}

// Each mistake is found, even in a very short test.
func TestStrictFindings(t *testing.T) {
	tests := map[string]struct {
		f    func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster)
		want string
	}{
		"two clients with one id": {func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			stopA := join(t, c.Client(tb, rocketmq.WithInstanceName("twin")), "T", selector.All())
			stopB := join(t, c.Client(tb, rocketmq.WithInstanceName("twin")), "T", selector.All())
			stopA()
			stopB()
		}, `^testbroker: strict: two clients have the id .*@twin; give one of them another instance name$`},
		"only some broadcast": {func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			stopA := join(t, c.Client(tb), "T", selector.All(), consumer.Broadcast(nil))
			stopB := join(t, c.Client(tb), "T", selector.All())
			stopA()
			stopB()
		}, `^testbroker: strict: members of the group G have different subscriptions: {T: \*} and {T: \*, broadcasting}$`},
		"a tag and an SQL expression of the same text": {func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			stopA := join(t, c.Client(tb), "T", selector.Tags("TRUE"))
			stopB := join(t, c.Client(tb), "T", selector.SQL("TRUE"))
			stopA()
			stopB()
		}, `^testbroker: strict: members of the group G have different subscriptions: {T: SQL TRUE} and {T: TRUE}$`},
		"the test looks at a misspelt topic": {func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			require.Empty(t, c.Messages("Typo"))
		}, `^testbroker: strict: the topic "Typo" does not exist; create it with the option Topic, or fix the spelling$`},
		"the test looks at a misspelt group": {func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			join(t, c.Client(tb), "T", selector.All())()
			require.Empty(t, c.DeadLetters("G"))
			require.Empty(t, c.DeadLetters("g"))
		}, `^testbroker: strict: the test inspects the group "g", but no client uses it; check the spelling$`},
		"a producer that has just sent": {func(t *testing.T, tb testbroker.TB, c *testbroker.Cluster) {
			p, err := producer.New(c.Client(tb, rocketmq.WithTrace("")), producer.WithGroup("PG"))
			require.NoError(t, err)
			_, err = one(t, p, "T")
			require.NoError(t, err)
			time.Sleep(10 * time.Second) // until the trace has been sent
		}, `^testbroker: strict: the producer PG was not closed$`},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				found := strictly(t, func(tb testbroker.TB, c *testbroker.Cluster) { tt.f(t, tb, c) }, testbroker.Virtual())
				require.Len(t, found, 1)
				require.Regexp(t, tt.want, found[0])
			})
		})
	}
}
