package admin_test

import (
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestRead(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		sent := e.sendEvery(time.Millisecond, 200) // several pages in each queue
		msgs := must(all(e.a.Read(e.ctx, "orders", admin.Range{})))
		require.Len(t, msgs, 200)
		for i, m := range msgs {
			require.Equal(t, strconv.Itoa(i), string(m.Body))
			require.Equal(t, sent[i].Queue, m.Queue)
		}
		for want, span := range map[string]admin.Range{
			"197 198 199":     {Last: 3},
			"5 6 7":           {From: rocketmq.AtTime(msgs[5].StoredAt), Until: msgs[7].StoredAt},
			"196 197 198 199": {From: rocketmq.AtOffset(49)},
			"192 196":         {Last: 2, Queues: []rocketmq.Queue{sent[0].Queue}},
		} {
			require.Equal(t, want, bodies(must(all(e.a.Read(e.ctx, "orders", span)))))
		}
		require.Equal(t, bodies(msgs), bodies(must(e.a.MessagesByKey(e.ctx, "orders", "k", admin.Period{}))))
		require.Equal(t, "5 6 7", bodies(must(e.a.MessagesByKey(e.ctx, "orders", "k", admin.Period{From: msgs[5].StoredAt, Until: msgs[7].StoredAt}))))
		for _, topic := range []string{"", "orders"} {
			for _, m := range msgs[:4] {
				require.Equal(t, m, must(e.a.MessageByID(e.ctx, topic, m.ID)))
				require.Equal(t, m, must(e.a.MessageByID(e.ctx, topic, m.OffsetID)))
			}
		}
	})
}

func TestSearchFindsDelayedMessages(t *testing.T) {
	slow.Test(t)
	virtual(t, func(t *testing.T, e *env) {
		require.NoError(t, e.a.CreateTopic(e.ctx, admin.TopicConfig{Name: "other", Queues: 1}))
		for _, topic := range []string{"orders", "other"} {
			must(e.a.Send(e.ctx, &rocketmq.Message{Topic: topic, Keys: []string{"k"}, Body: []byte(topic), Delay: rocketmq.DelayFor(time.Hour)}))
		}
		for _, queueTopic := range []string{"rmq_sys_wheel_timer", "orders"} {
			found := must(e.a.MessagesByKey(e.ctx, "orders", "k", admin.Period{}))
			require.Equal(t, "orders", bodies(found))
			require.Equal(t, queueTopic, found[0].Queue.Topic)
			require.Regexp(t, "^for (1h0m0s|59m59s)$", must(e.a.History(e.ctx, "orders", found[0].ID)).Events[1].Detail)
			time.Sleep(61 * time.Minute)
		}
	})
}

func TestSearchSaysThatItIsIncomplete(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(0, 200)
		synctest.Wait() // for the index
		msgs, err := e.a.MessagesByKey(e.ctx, "orders", "k", admin.Period{})
		require.ErrorIs(t, err, admin.ErrTooMany)
		require.Len(t, msgs, 128)
	})
}

func TestSearchLimitsDecompressedBodies(t *testing.T) {
	slow.Test(t)
	virtual(t, func(t *testing.T, e *env) {
		p := must(producer.New(e.cl))
		var last rocketmq.SendResult
		for range 18 {
			last = must(p.Send(e.ctx, &rocketmq.Message{Topic: "orders", Keys: []string{"k"}, Body: make([]byte, 4<<20)}))
			time.Sleep(time.Second)
		}
		msgs, err := e.a.MessagesByKey(e.ctx, "orders", "k", admin.Period{})
		require.ErrorIs(t, err, admin.ErrTooMany)
		require.Equal(t, 16, len(msgs))
		require.Equal(t, last.MessageID, msgs[15].ID)
	})
}

// tail runs Tail until the test ends. The channels have what it has yielded.
func (e *env) tail(span admin.Range) (msgs chan string, errs chan error) {
	msgs, errs = make(chan string, 100), make(chan error, 100)
	go func() {
		defer close(msgs)
		for m, err := range e.a.Tail(e.ctx, "orders", span) {
			if err != nil {
				errs <- err
			} else {
				msgs <- string(m.Body)
			}
		}
	}()
	synctest.Wait()
	return msgs, errs
}

func TestTail(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(time.Second, 5)
		msgs, errs := e.tail(admin.Range{Last: 2})
		require.Equal(t, "34", next(t, msgs)+next(t, msgs))

		e.Kill("broker-b")
		time.Sleep(30 * time.Second)
		require.ErrorContains(t, next(t, errs), "broker-b")
		e.Restart("broker-b")
		require.NoError(t, e.a.CreateTopic(e.ctx, admin.TopicConfig{Name: "orders", Queues: 3}))
		e.sendEvery(0, 6)
		time.Sleep(15 * time.Second)
		require.Len(t, msgs, 6)
		require.Empty(t, errs, "one error for an outage")

		require.NoError(t, e.a.DeleteTopic(e.ctx, "orders"))
		err := next(t, errs)
		for strings.Contains(err.Error(), "no longer reaches") { // a pull can find its queue emptied first
			err = next(t, errs)
		}
		require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
		for range msgs { // it ends
		}
	})
}

func TestTailOfShorterQueues(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		queue := e.sendEvery(0, 40)[0].Queue
		msgs, errs := e.tail(admin.Range{Queues: []rocketmq.Queue{queue}})
		busy := e.On(testbroker.PullMessage).Reply(rocketmq.CodeSystemBusy, "busy") // hides the deletion
		time.Sleep(20 * time.Second)
		require.ErrorContains(t, next(t, errs), "busy")
		e.recreateTopic()
		busy.Remove()
		require.ErrorContains(t, next(t, errs), "no longer reaches offset 10; continuing at 0")
		e.sendEvery(time.Second, 4)
		require.Len(t, msgs, 1)
	})
}

func TestTailIgnoresRemovedQueues(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		msgs, errs := e.tail(admin.Range{})
		require.NoError(t, e.a.UpdateTopic(e.ctx, "orders", admin.TopicChange{ReadQueues: 1, WriteQueues: 1}))
		e.sendEvery(10*time.Second, 6)
		require.Len(t, msgs, 6)
		require.Empty(t, errs)
	})
}

func TestTailKeepsTheLastMessagesIfAPullFails(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		sent := e.sendEvery(0, 160) // two pages in each queue
		e.On(testbroker.PullMessage).Skip(1).Times(1).Reply(rocketmq.CodeSystemBusy, "busy")
		msgs, _ := e.tail(admin.Range{Last: 40, Queues: []rocketmq.Queue{sent[0].Queue}})
		time.Sleep(time.Second)
		require.Len(t, msgs, 40)
	})
}

func TestTailFollowsElections(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(time.Second, 4)
		msgs, errs := e.tail(admin.Range{})
		e.Kill(e.Leader("broker-a"))
		e.sendEvery(time.Second, 8)
		require.Len(t, msgs, 8)
		require.Empty(t, errs)
	}, testbroker.Elected(3))
}

// Queues without an offset begin at From.
func TestReadContinuesAtOffsets(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		sent := e.sendEvery(time.Second, 8)
		s := admin.Range{Offsets: []admin.QueueOffset{{Queue: sent[0].Queue, Offset: 1}, {Queue: sent[1].Queue, Offset: 9}}}
		require.Equal(t, "2 3 4 6 7", bodies(must(all(e.a.Read(e.ctx, "orders", s)))))
		s.Last = 1
		require.ErrorIs(t, errOf(all(e.a.Read(e.ctx, "orders", s))), rocketmq.ErrInvalidOption)
	})
}

// gaps reads a range, calls each after every message, and returns the gaps and the beginnings.
func (e *env) gaps(s admin.Range, each func()) (gaps []string, starts []admin.QueueOffset) {
	s.OnGap = func(_ rocketmq.Queue, err error) { gaps = append(gaps, err.Error()) }
	s.OnStart = func(o admin.QueueOffset) { starts = append(starts, o) }
	for _, err := range e.a.Read(e.ctx, "orders", s) {
		if err != nil {
			require.ErrorIs(e.t, err, rocketmq.ErrNotFound)
		}
		each()
	}
	return gaps, starts
}

func TestReadReportsExpiredMessages(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		p := must(producer.New(e.cl))
		fill := func(id, n int) {
			for range n {
				must(p.Send(e.ctx, &rocketmq.Message{Topic: "orders", Body: make([]byte, 2000)}, producer.To(rocketmq.Queue{Topic: "orders", Broker: "broker-a", ID: id})))
			}
			synctest.Wait()
		}
		fill(0, 40) // more than a page; none of them stays
		fill(1, 150)
		gaps, starts := e.gaps(admin.Range{}, sync.OnceFunc(func() {
			e.FillDisk("broker-a", 0.87)
			time.Sleep(200 * time.Second)
		}))
		require.Len(t, gaps, 2, "overtaken while reading")
		gaps, _ = e.gaps(admin.Range{Offsets: starts}, func() {})
		require.Len(t, gaps, 2, "expired between two calls")
		require.Regexp(t, "^offsets 0 to 39 of queue .* are gone$", gaps[1])
		gaps, _ = e.gaps(admin.Range{}, func() {})
		require.Empty(t, gaps, "expired before the first call")

		require.NoError(t, e.a.CreateTopic(e.ctx, admin.TopicConfig{Name: "orders", Attributes: map[string]string{"cleanup.policy": "COMPACTION"}}))
		gaps, _ = e.gaps(admin.Range{Offsets: starts}, func() {})
		require.Empty(t, gaps, "compacted")
	}, knob.SegmentSize(64<<10))
}

func TestReadReportsShorterAndRemovedQueues(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		at := func(id int) admin.QueueOffset {
			return admin.QueueOffset{Queue: rocketmq.Queue{Broker: "broker-a", ID: id}, Offset: 5}
		}
		gaps, _ := e.gaps(admin.Range{Offsets: []admin.QueueOffset{at(0), at(7)}}, func() {})
		require.Len(t, gaps, 2)
		require.Contains(t, gaps[0], "no longer reaches offset 5")
		require.Equal(t, "queue 7 on broker-a can no longer be read", gaps[1])
	})
}
