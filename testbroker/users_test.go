package testbroker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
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

var (
	rootUser  = testbroker.User{Name: "root", Password: "root-secret", Super: true}
	appUser   = testbroker.User{Name: "app", Password: "app-secret", Allow: map[string]string{"Topic:T": "Pub,Sub", "Group:G": "Sub", "Topic:RMQ_SYS_TRACE_TOPIC": "Pub"}}
	guestUser = testbroker.User{Name: "guest", Password: "guest-secret", Allow: map[string]string{"Group:G": "Sub"}}
)

// withUsers runs a subtest in virtual time.
func withUsers(t *testing.T, name string, f func(*testing.T, *testbroker.Cluster), opts ...testbroker.Option) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f(t, testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.Users(rootUser, appUser, guestUser))...))
		})
	})
}

func sendWith(t *testing.T, cl *rocketmq.Client, opts ...producer.Option) error {
	p, err := producer.New(cl, opts...)
	require.NoError(t, err)
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")})
	return errors.Join(err, p.Close(t.Context()))
}

func TestRejectionsAreTyped(t *testing.T) {
	calls := map[string]func(context.Context, *testing.T, *rocketmq.Client) error{
		"producer": func(_ context.Context, t *testing.T, cl *rocketmq.Client) error { return sendWith(t, cl) },
		"admin": func(ctx context.Context, _ *testing.T, cl *rocketmq.Client) error {
			return admin.New(cl).CreateTopic(ctx, admin.TopicConfig{Name: "T"})
		},
		"pull": func(ctx context.Context, t *testing.T, cl *rocketmq.Client) error {
			p, err := consumer.NewPull(cl, "G")
			require.NoError(t, err)
			_, err = p.Pull(ctx, consumer.Request{Queue: rocketmq.Queue{Topic: "T", Broker: "broker-a"}})
			return err
		},
		"simple": func(ctx context.Context, t *testing.T, cl *rocketmq.Client) error {
			s, err := consumer.NewSimple(cl, "G", consumer.FromTopic("T", selector.All()))
			require.NoError(t, err)
			_, err = s.Receive(ctx, 1, time.Minute)
			_ = s.Close(ctx)
			return err
		},
		"lite pull": func(ctx context.Context, t *testing.T, cl *rocketmq.Client) error {
			p, err := consumer.NewLitePull(cl, "G", consumer.FromTopic("T", selector.All()))
			require.NoError(t, err)
			_, err = p.Poll(ctx)
			_ = p.Close(ctx)
			return err
		},
		"push": func(ctx context.Context, t *testing.T, cl *rocketmq.Client) error {
			p, err := consumer.NewPush(cl, "G", consumer.Subscribe("T", selector.All(), consumer.Each(newBodies().handle)))
			require.NoError(t, err)
			return p.Run(ctx)
		},
	}
	for name, call := range calls {
		withUsers(t, name, func(t *testing.T, c *testbroker.Cluster) {
			rejection := func(opts ...rocketmq.Option) (denied *rocketmq.AccessError) {
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				err := call(ctx, t, c.Client(t, opts...))
				require.ErrorAs(t, err, &denied)
				require.ErrorIs(t, err, rocketmq.ErrUnauthorized)
				require.NotErrorIs(t, err, rocketmq.ErrTopicNotFound)
				require.NotContains(t, err.Error(), "secret")
				require.NoError(t, ctx.Err(), "it does not wait for the deadline")
				return denied
			}
			require.Equal(t, &rocketmq.AccessError{}, rejection())
			require.Equal(t, &rocketmq.AccessError{User: "app"}, rejection(testbroker.User{Name: "app", Password: "old-secret"}.Credentials()))
			denied := rejection(guestUser.Credentials())
			require.NotEmpty(t, denied.Action)
			require.Equal(t, &rocketmq.AccessError{Authenticated: true, User: "guest", Action: denied.Action, Resource: "Topic:T"}, denied)
		})
	}
}

func TestPubAndSubAreEnough(t *testing.T) {
	failing := consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") }))
	first := consumer.StartFrom(rocketmq.Earliest())
	for name, start := range map[string]func(*rocketmq.Client) (testbroker.Runner, error){
		"push": func(cl *rocketmq.Client) (testbroker.Runner, error) {
			return consumer.NewPush(cl, "G", failing, first, consumer.WithMaxAttempts(2))
		},
		"ordered": func(cl *rocketmq.Client) (testbroker.Runner, error) {
			return consumer.NewOrdered(cl, "G", failing, first, consumer.WithMaxAttempts(2))
		},
	} {
		withUsers(t, name, func(t *testing.T, c *testbroker.Cluster) {
			cl := c.Client(t, appUser.Credentials(), rocketmq.WithTrace(""))
			require.NoError(t, sendWith(t, cl))
			r, err := start(cl)
			require.NoError(t, err)
			c.Run(t, r)
			require.Eventually(t, func() bool { return len(c.DeadLetters("G")) == 1 }, time.Minute, time.Second)
			require.NotEmpty(t, c.Messages("RMQ_SYS_TRACE_TOPIC"))
		})
	}
	withUsers(t, "simple", func(t *testing.T, c *testbroker.Cluster) {
		cl := c.Client(t, appUser.Credentials())
		require.NoError(t, sendWith(t, cl))
		s, err := consumer.NewSimple(cl, "G", consumer.FromTopic("T", selector.All()), first)
		require.NoError(t, err)
		var got []*consumer.Received
		for len(got) < 2 { // the second one comes from the retry topic
			more, err := s.Receive(t.Context(), 1, 10*time.Second)
			require.NoError(t, err)
			got = append(got, more...)
		}
		require.NoError(t, got[1].Extend(t.Context(), time.Minute))
		require.NoError(t, got[1].Ack(t.Context()))
	})
	withUsers(t, "transaction", func(t *testing.T, c *testbroker.Cluster) {
		p, err := txn.NewProducer(c.Client(t, appUser.Credentials()), "P", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil })
		require.NoError(t, err)
		for state, want := range map[txn.State]error{txn.Commit: nil, txn.Unknown: txn.ErrUnknown} {
			_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")}, func(context.Context, txn.Tx) (txn.State, error) { return state, nil })
			require.ErrorIs(t, err, want)
		}
		require.NoError(t, c.WaitDecided(t.Context()))
		require.Len(t, c.Messages("T"), 2)
	})
}

func TestRepliesNeedTheirTopic(t *testing.T) {
	const replies = "Topic:DefaultCluster_REPLY_TOPIC"
	responder := testbroker.User{Name: "responder", Password: "secret", Allow: map[string]string{replies: "Pub"}}
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.Users(appUser, guestUser, responder))
		as := func(u testbroker.User) *producer.Producer {
			p, err := producer.New(c.Client(t, u.Credentials()))
			require.NoError(t, err)
			return p
		}
		requester, answered := as(appUser), make(chan error, 1)
		go func() {
			_, err := requester.Request(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")})
			answered <- err
		}()
		require.Eventually(t, func() bool { return len(c.Messages("T")) == 1 }, time.Second, time.Millisecond)
		reply, err := rocketmq.NewReply(c.Messages("T")[0], []byte("y"))
		require.NoError(t, err)
		_, err = as(guestUser).Send(t.Context(), reply)
		var denied *rocketmq.AccessError
		require.ErrorAs(t, err, &denied)
		require.Equal(t, replies, denied.Resource)
		_, err = as(responder).Send(t.Context(), reply)
		require.NoError(t, err)
		require.NoError(t, <-answered)
	})
}

func TestUsersOutliveTheMaster(t *testing.T) {
	after := func(event func(*testbroker.Cluster)) func(*testing.T, *testbroker.Cluster) {
		return func(t *testing.T, c *testbroker.Cluster) {
			a, ann := admin.New(c.Client(t, rootUser.Credentials())), testbroker.User{Name: "ann", Password: "ann-secret"}
			require.NoError(t, a.CreateUser(t.Context(), admin.User{Name: ann.Name}, ann.Password))
			require.NoError(t, a.Grant(t.Context(), admin.Permission{User: ann.Name, Resource: "Topic:T", Actions: []admin.Action{admin.ActionPub}}))
			require.NoError(t, a.DeleteUser(t.Context(), appUser.Name))
			cl := c.Client(t, ann.Credentials())
			require.NoError(t, sendWith(t, cl))
			require.NoError(t, c.WaitReplicated(t.Context()))
			event(c)
			require.NoError(t, sendWith(t, cl))
			require.ErrorIs(t, sendWith(t, c.Client(t, appUser.Credentials())), rocketmq.ErrUnauthorized)
		}
	}
	withUsers(t, "slave", after(func(c *testbroker.Cluster) {
		c.Kill("broker-a")
		c.Failover("broker-a")
	}), testbroker.Replicas(1))
	withUsers(t, "elected", after(func(c *testbroker.Cluster) { c.Kill(c.Leader("broker-a")) }), testbroker.Elected(3))
	withUsers(t, "restart", after(func(c *testbroker.Cluster) {
		c.Kill("broker-a")
		c.Restart("broker-a")
	}))
}

func TestGuessingIsSlowedDown(t *testing.T) {
	for password, slow := range map[string]bool{appUser.Password: false, "guess": true} {
		withUsers(t, password, func(t *testing.T, c *testbroker.Cluster) {
			a, began := admin.New(c.Client(t, testbroker.User{Name: "app", Password: password}.Credentials())), time.Now()
			for range 300 {
				_, err := a.Users(t.Context())
				require.ErrorIs(t, err, rocketmq.ErrUnauthorized)
			}
			require.Equal(t, slow, time.Since(began) > time.Second)
		})
	}
}

func TestInvalidUsers(t *testing.T) {
	for _, u := range []testbroker.User{{Name: "ann"}, {Name: "ann", Password: "x", Allow: map[string]string{"orders": "Pub"}}} {
		_, err := testbroker.Start(t.Context(), testbroker.Users(u))
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	}
}

func TestOldPasswordGetsNoTransactionChecks(t *testing.T) {
	withUsers(t, "acl", func(t *testing.T, c *testbroker.Cluster) {
		var asked atomic.Int32
		p, err := txn.NewProducer(c.Client(t, appUser.Credentials()), "PG", func(context.Context, *rocketmq.MessageView) (txn.State, error) {
			asked.Add(1)
			return txn.Unknown, nil
		})
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")}, func(context.Context, txn.Tx) (txn.State, error) {
			return txn.Unknown, nil
		})
		require.ErrorIs(t, err, txn.ErrUnknown)
		time.Sleep(3 * time.Second)
		require.NoError(t, admin.New(c.Client(t, rootUser.Credentials())).SetPassword(t.Context(), appUser.Name, "new"))
		synctest.Wait()
		require.Positive(t, asked.Swap(0))
		time.Sleep(time.Minute)
		require.Zero(t, asked.Load())
	}, testbroker.TransactionCheckAfter(time.Second), testbroker.TransactionCheckEvery(time.Second))
}
