//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"
)

// transacted is the number of transactions of each kind.
const transacted = 10

// soonChecked are settings that make brokers check transactions soon, but not
// before a slow client knows that it has sent the message.
var soonChecked = []string{"transactionTimeOut=3000", "transactionCheckInterval=1000"}

// soonDecided makes Apache's brokers write the outcome of each transaction at once. The size triggers that,
// because the thread spins once its interval has passed.
var soonDecided = []string{"transactionOpBatchInterval=3600000", "transactionOpMsgMaxSize=1"}

// kinds lists the kinds of transactions, and whether their messages are delivered.
var kinds = []struct {
	name string
	out  bool
}{{"commit", true}, {"rollback", false}, {"later-commit", true}, {"later-rollback", false}}

// transactions tests those of Java's producer, of which some are decided at once and others
// by a check, and a late commit of ours.
func transactions(t *testing.T, version string, c *cluster) {
	name := strings.ReplaceAll(version, ".", "_")
	t.Run("java", func(t *testing.T) {
		topic := "TxnJava_" + name
		c.makeTopic(t, topic)
		dir := javaHome(t, "transact-"+version)
		out, err := output(t, patience, apache.Java(dir, javaClasses(t, version), toolFlags,
			"Transact", c.namesrv, topic, "transact_"+topic, fmt.Sprint(transacted)))
		want := fmt.Sprintf("sent %d checked %d altered 0", 4*transacted, 2*transacted)
		if err != nil || !strings.Contains(out, want+"\n") { // 4.9.7 logs after it
			t.Fatalf("%v, no line %q; output:\n%s", err, want, quiet(out))
		}
		line := want + outcomes(t, c, topic)
		control := ""
		if c.apache {
			control = " (control)"
		}
		pairing("java "+version+" transactions", c.name+control, "%s", line)
	})
	t.Run("late", func(t *testing.T) {
		topic := "TxnLate_" + name
		c.makeTopic(t, topic)
		commitLate(t, c, topic)
	})
}

// commitLate commits a transaction after another member has rolled it back in
// response to a check. Apache's brokers deliver the message, ours reports that it
// is lost.
func commitLate(t *testing.T, c *cluster, topic string) {
	asked := make(chan struct{}, 100)
	rollback := func(*rocketmq.MessageView) txn.State {
		asked <- struct{}{}
		return txn.Rollback
	}
	unknown := func(*rocketmq.MessageView) txn.State { return txn.Unknown }
	withTransactions(t, c, topic, rollback, func(context.Context, *txn.Producer) {
		withTransactions(t, c, topic, unknown, func(ctx context.Context, p *txn.Producer) {
			res, err := p.Send(ctx, &rocketmq.Message{Topic: topic, Body: []byte("late")}, func(context.Context, txn.Tx) (txn.State, error) {
				select {
				case <-asked:
				case <-ctx.Done():
					t.Error("the broker does not ask")
				}
				time.Sleep(2 * time.Second) // until the response to the check has taken effect
				return txn.Commit, nil
			})
			if c.apache && (err != nil || res.Unconfirmed != nil) || !c.apache && !errors.Is(err, txn.ErrDecided) {
				t.Errorf("%v, %v", err, res)
			}
		})
	})
}

// outcomes consumes the committed messages.
func outcomes(t *testing.T, c *cluster, topic string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(c.namesrv), rocketmq.WithRequestTimeout(10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cl.Close(context.WithoutCancel(ctx)) }()
	want := map[string]bool{}
	for _, k := range kinds {
		for i := range transacted {
			want[fmt.Sprintf("%s-%d", k.name, i)] = k.out
		}
	}
	var mu sync.Mutex // guards got
	got := map[string]int{}
	all := make(chan struct{})
	cons, err := consumer.NewPush(cl, "out_"+topic, consumer.Subscribe(topic, selector.Tags("tag"), consumer.Each(
		func(_ context.Context, m *rocketmq.MessageView) error {
			mu.Lock()
			defer mu.Unlock()
			if got[string(m.Body)]++; len(got) == 2*transacted && got[string(m.Body)] == 1 {
				close(all)
			}
			return nil
		})), consumer.StartFrom(rocketmq.Earliest()))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cons.Run(context.WithoutCancel(ctx)) }()
	select {
	case <-all:
		time.Sleep(time.Second) // time for unexpected messages
	case <-ctx.Done():
	}
	if err := cons.Close(context.WithoutCancel(ctx)); err != nil {
		t.Error(err)
	}
	<-ended
	twice := 0
	for body, out := range want {
		if n := got[body]; out != (n > 0) {
			t.Errorf("%s came %d times", body, n)
		} else if n > 1 {
			twice++
		}
	}
	if twice > 0 && !c.apache {
		t.Errorf("%d messages came more than once", twice)
	}
	return fmt.Sprintf(" delivered %d duplicates %d", len(got), twice)
}
