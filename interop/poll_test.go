//go:build interop

package interop

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// pollVersion is the Apache version against which polling consumers are tested.
const pollVersion = "5.3.3"

// pollShared lets both members poll and commit. One leaves and returns, then the other
// one leaves.
func pollShared(t *testing.T, version string, c *cluster) {
	g := newGroup(t, c, "poll of both")
	g.poll = true
	theirs, ours := g.join(java+version), g.join(us)
	g.settle("joining")
	g.load("steady", nil)
	g.load("java leaves", theirs)
	g.join(java + version)
	g.settle("java again")
	g.load("ours leaves", ours)
	g.leave(g.members[0])
	pairing(c.name, "our lite pull and java "+version+" lite pull", "%s", g.checkShared(ours))
}

// oursPolling runs a member with our LitePull.
func (g *group) oursPolling(m *member) {
	g.t.Helper()
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(g.c.namesrv))
	if err != nil {
		g.t.Fatal(err)
	}
	l, err := consumer.NewLitePull(cl, g.name, consumer.FromTopic(g.sender.topic, selector.All()),
		consumer.StartFrom(rocketmq.Earliest()), consumer.WithManualCommit())
	if err != nil {
		g.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(g.t.Context()))
	ended := make(chan error, 1)
	go func() { ended <- g.pollOurs(ctx, m, l) }()
	m.leave = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			g.t.Errorf("our lite pull: %v", err)
		}
		closed(g.t, "lite pull", l.Close)
		closed(g.t, "client", cl.Close)
	})
	m.read = func() {}
	g.t.Cleanup(m.leave)
	ready, end := context.WithTimeout(ctx, patience)
	defer end()
	if err := l.Ready(ready); err != nil {
		g.t.Fatalf("our lite pull is not ready after %v: %v", patience, err)
	}
}

func (g *group) pollOurs(ctx context.Context, m *member, l *consumer.LitePull) error {
	for {
		msgs, err := l.Poll(ctx)
		if err != nil {
			return err
		}
		for _, v := range msgs {
			rec := viewRecord(v)
			rec["begin"] = strconv.FormatInt(time.Now().UnixMicro(), 10)
			work, _ := strconv.Atoi(v.Properties.Get("work"))
			time.Sleep(time.Duration(work) * time.Millisecond)
			rec["failed"], rec["end"] = "false", strconv.FormatInt(time.Now().UnixMicro(), 10)
			g.took(m, rec)
		}
		// Messages that were already returned are committed, even if the member is
		// leaving.
		err = l.Commit(context.WithoutCancel(ctx), msgs[0].Queue)
		if err != nil && !errors.Is(err, rocketmq.ErrRevoked) {
			return err
		}
	}
}
