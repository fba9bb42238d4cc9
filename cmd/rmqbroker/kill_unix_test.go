//go:build unix

package main

import (
	"bytes"
	"context"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/test/crashtest"
	"github.com/gorocketmq/rocketmq/internal/test/seed"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

// killConf makes files small and flushes frequent, so that kills meet more of them.
const killConf = "mappedFileSizeCommitLog=1048576\nmappedFileSizeConsumeQueue=20000\ndefaultTopicQueueNums=4\n" +
	"flushConsumeQueueThoroughInterval=500\nflushCommitLogThoroughInterval=500\n"

// killTopic is created by the first send.
const killTopic = "kill-under-load"

// kills returns how often a test kills the program.
func kills() int {
	if crashtest.Thorough() {
		return 20
	}
	return 2
}

// TestKillUnderLoad kills the program with SIGKILL while producers send, and restarts it on the same
// directory. Every acknowledged message must be at its offset.
func TestKillUnderLoad(t *testing.T) {
	slow.Test(t)
	for _, flush := range []string{"ASYNC_FLUSH", "SYNC_FLUSH"} {
		t.Run(flush, func(t *testing.T) {
			var ledger crashtest.Ledger
			args := []string{
				"-namesrv-listen", "127.0.0.1:0", "-listen", "127.0.0.1:0", "-store", t.TempDir(), "-c", confFile(t, killConf+"flushDiskType="+flush),
			}
			stored := 0
			random := rand.New(rand.NewPCG(seed.Get(t), 0))
			for range kills() {
				p := startProcess(t, args...)
				load := startLoad(t, &ledger, p.namesrv)
				load.await(200 + random.IntN(1500))
				p.Kill()
				load.abort()
				has := readStore(t, args)
				require.NoError(t, ledger.Check(has))
				stored = len(has)
			}
			t.Logf("%d kills, %d messages acknowledged and there, %d more that nobody waited for", kills(), ledger.Acked(), stored-ledger.Acked())
		})
	}
}

// load sends messages from many goroutines.
type load struct {
	t      *testing.T
	ledger *crashtest.Ledger
	client *rocketmq.Client
	wg     sync.WaitGroup
	end    context.CancelFunc // of the loops
	cancel context.CancelFunc // of the sends
}

func startLoad(t *testing.T, ledger *crashtest.Ledger, namesrv string) *load {
	l := &load{t: t, ledger: ledger}
	var err error
	l.client, err = rocketmq.NewClient(rocketmq.WithNameServers(namesrv), rocketmq.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	p, err := producer.New(l.client, producer.WithAutoCreate(4))
	require.NoError(t, err)
	sending, cancel := context.WithCancel(context.Background())
	ctx, end := context.WithCancel(sending)
	l.end, l.cancel = end, cancel
	t.Cleanup(func() { // if the test has failed
		cancel()
		l.wg.Wait()
	})
	for range 16 {
		l.wg.Go(func() {
			ledger.Send(ctx, func(body []byte) (int, int64, error) {
				m := &rocketmq.Message{Topic: killTopic, Body: body, Properties: map[string]string{"copy": propertyFor(body)}}
				res, err := p.Send(sending, m)
				return res.Queue.ID, res.Offset, err
			})
		})
	}
	return l
}

// propertyFor returns the property that goes with a body. It has the same runs of zeros.
func propertyFor(body []byte) string {
	return strings.ToValidUTF8(crashtest.PropertyValue(body), "?")
}

// await waits until n more messages have been acknowledged.
func (l *load) await(n int) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	require.NoError(l.t, l.ledger.Await(ctx, n))
}

// stop waits for the sends in progress.
func (l *load) stop() {
	l.end()
	l.wg.Wait()
	l.cancel()
	require.NoError(l.t, l.client.Close(context.Background()))
}

// abort cancels the sends in progress.
func (l *load) abort() {
	l.cancel()
	l.stop()
}

// reopen opens the store that the program has left, as it does itself.
func reopen(t *testing.T, args []string) *store.Store {
	t.Helper()
	o, err := parse(args, &bytes.Buffer{})
	require.NoError(t, err)
	s, err := store.Open(o.broker.Store)
	require.NoError(t, err)
	return s
}

// readStore returns the messages that the program has left. It leaves the directory as after
// another kill.
func readStore(t *testing.T, args []string) []crashtest.Message {
	t.Helper()
	s := reopen(t, args)
	defer s.Abandon()
	return readMessages(t, s)
}

func readMessages(t *testing.T, s *store.Store) (has []crashtest.Message) {
	t.Helper()
	for _, queue := range s.Queues(killTopic) {
		phy := int64(-1)
		for at := int64(0); at < s.MaxOffset(killTopic, queue); {
			b, res := s.Get(nil, store.GetRequest{Topic: []byte(killTopic), QueueID: queue, Offset: at, MaxMsgs: 32})
			require.Equal(t, store.Found, res.Status, "queue %d at %d", queue, at)
			it := wire.Records(b)
			for r := new(wire.Record); ; {
				ok, err := it.Next(r)
				require.NoError(t, err)
				if !ok {
					break
				}
				require.Greater(t, r.PhyOffset, phy, "queue %d has a record twice", queue)
				require.True(t, r.CheckBody())
				require.Equal(t, propertyFor(r.Body), r.Properties.Text("copy"))
				phy = r.PhyOffset
				has = append(has, crashtest.Message{Queue: int(queue), Offset: r.QueueOffset, Body: string(r.Body)})
			}
			at = res.NextOffset
		}
	}
	return has
}
