package producer_test

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

// singleWays are the ways to send one message.
var singleWays = map[string]func(t *testing.T, p *producer.Producer, m *rocketmq.Message) error{
	"Send": func(t *testing.T, p *producer.Producer, m *rocketmq.Message) error {
		_, err := p.Send(t.Context(), m)
		return err
	},
	"SendAsync": func(t *testing.T, p *producer.Producer, m *rocketmq.Message) error {
		outcome := make(chan error, 1)
		p.SendAsync(t.Context(), m, func(_ rocketmq.SendResult, err error) { outcome <- err })
		return <-outcome
	},
	"SendOneway": func(t *testing.T, p *producer.Producer, m *rocketmq.Message) error {
		defer synctest.Wait()
		return p.SendOneway(t.Context(), m)
	},
}

// inEachWay runs f in virtual time for each of singleWays.
func inEachWay(t *testing.T, f func(t *testing.T, c *cluster, send func(*rocketmq.Message) error), opts ...producer.Option) {
	for name, send := range singleWays {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.topic("orders", 2, "b1=b1:0")
				p := c.producer(opts...)
				f(t, c, func(m *rocketmq.Message) error { return send(t, p, m) })
			})
		})
	}
}

func timer(body []byte) *rocketmq.Message {
	return &rocketmq.Message{Topic: "orders", Body: body, Delay: rocketmq.DelayFor(time.Minute)}
}

func TestTimerMessageThatApacheLosesIsRefused(t *testing.T) {
	const limit = 128 << 10
	random := make([]byte, limit)
	_, _ = rand.Read(random)
	inEachWay(t, func(t *testing.T, c *cluster, send func(*rocketmq.Message) error) {
		b := c.broker("b1:0")
		tooLarge := func(m *rocketmq.Message) {
			t.Helper()
			err := send(m)
			require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
			require.ErrorIs(t, err, rocketmq.ErrTooLarge)
		}
		tooLarge(timer(random))
		require.NoError(t, send(timer(random[:limit-600])))
		require.NoError(t, send(timer(make([]byte, limit))), "the compressed size counts")
		m := timer(random[:limit-600])
		m.Delay, m.Tag = rocketmq.DeliverAt(time.Now().Add(time.Hour)), strings.Repeat("t", 200)
		tooLarge(m)
		m.Body, m.Delay = random, rocketmq.DelayLevel(1)
		require.NoError(t, send(m))
		require.Len(t, b.got(), 3)
	}, producer.WithMaxBody(limit))
}

// oldAnswer is a response with another version than ours.
type oldAnswer struct{ version uint16 }

func (oldAnswer) ResponseCode() int32 { return wire.RespSuccess }

func (a oldAnswer) AppendResponse(dst []byte, h wire.Head) []byte {
	const versionAt = 11
	h.Encoding = wire.Binary
	e := wire.Begin(dst, h)
	out := e.Finish(nil)
	binary.BigEndian.PutUint16(out[len(dst)+versionAt:], a.version)
	return out
}

// oldBroker returns a broker of 4.9.7, and a channel that has an element for each question about
// its version.
func (c *cluster) oldBroker(addr string) (*server, chan struct{}) {
	b, asked := c.broker(addr), make(chan struct{}, 100)
	b.on(wire.ReqHeartBeat, func(q *remoting.Request) {
		if !bytes.Contains(q.Frame().Body, []byte(wire.GroupGoProducer)) {
			asked <- struct{}{}
		}
		q.ReplyAppend(oldAnswer{version: 407}) // 4.9.7
	})
	return b, asked
}

func TestTimerMessageIsNotSentToOldBroker(t *testing.T) {
	inEachWay(t, func(t *testing.T, c *cluster, send func(*rocketmq.Message) error) {
		b, asked := c.oldBroker("b1:0")
		m := timer([]byte("x"))
		for range 3 {
			err := send(m)
			require.ErrorIs(t, err, rocketmq.ErrUnsupported)
			require.False(t, rocketmq.IsRetryable(err))
		}
		require.Empty(t, b.got())
		require.LessOrEqual(t, len(asked), 1, "any earlier response has the version, too")
		require.NoError(t, send(&rocketmq.Message{Topic: "orders", Body: m.Body, Delay: rocketmq.DelayLevel(1)}))

		b.stop()
		upgraded := c.broker("b1:0")
		synctest.Wait()
		require.NoError(t, send(m))
		require.Len(t, upgraded.got(), 1)
	})
}

// A broker that reports the version 0 may be too old for timers.
func TestTimerMessageIsNotSentToBrokerWithoutVersion(t *testing.T) {
	inEachWay(t, func(t *testing.T, c *cluster, send func(*rocketmq.Message) error) {
		b := c.broker("b1:0")
		b.on(wire.ReqHeartBeat, func(q *remoting.Request) { q.ReplyAppend(oldAnswer{version: 0}) })
		m := timer([]byte("x"))
		for _, m.Delay = range []rocketmq.Delay{rocketmq.DelayFor(time.Hour), rocketmq.DeliverAt(time.Now().Add(time.Hour))} {
			err := send(m)
			require.ErrorIs(t, err, rocketmq.ErrUnsupported)
			require.ErrorContains(t, err, "reports no version")
		}
		require.Empty(t, b.got())

		require.NoError(t, send(&rocketmq.Message{Topic: "orders", Body: m.Body, Delay: rocketmq.DelayLevel(1)}))
	})
}

func TestLaterResponseMayHaveTheVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "b1=b1:0")
		c.broker("b1:0").on(wire.ReqHeartBeat, func(q *remoting.Request) { q.ReplyAppend(oldAnswer{version: 0}) })
		p := c.producer()
		_, err := p.Send(t.Context(), timer([]byte("x")))
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
		_, err = p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		_, err = p.Send(t.Context(), timer([]byte("x")))
		require.NoError(t, err)
	})
}

func TestTimerMessagesPassOverOldBrokers(t *testing.T) {
	inEachWay(t, func(t *testing.T, c *cluster, send func(*rocketmq.Message) error) {
		c.topic("orders", 1, "b1=b1:0", "b2=b2:0")
		old, _ := c.oldBroker("b1:0")
		b := c.broker("b2:0")
		m := timer([]byte("x"))
		for range 10 {
			require.NoError(t, send(m))
		}
		require.Len(t, b.got(), 10)
		m.ShardingKey = "0"
		require.ErrorIs(t, send(m), rocketmq.ErrUnsupported, "a key stays with its queue")
		require.Empty(t, old.got())
	})
}

func TestDisabledTimersAreUnsupported(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.b.refusing(func(*poolRequest) (int32, string) {
			return wire.RespSystemError, "accurate timer message is not enabled, timerWheelEnable is false"
		})
		_, err := l.p.Send(t.Context(), timer([]byte("x")))
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
		require.False(t, rocketmq.IsRetryable(err))
	})
}
