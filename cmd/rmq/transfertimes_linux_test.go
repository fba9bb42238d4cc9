package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

var (
	transferCount  = flag.Int("messages", 0, "number of messages in TestTransferTimes")
	transferSize   = flag.Int("size", 256, "size of their bodies")
	transferRounds = flag.Int("rounds", 3, "rounds of TestTransferTimes")
)

const (
	transferRatio  = 2
	transferMemory = 100 // MiB
)

type transferRow struct {
	Command string  `text:"Command"`
	Took    millis  `text:"rmq"`
	SDK     millis  `text:"SDK"`
	Ratio   float64 `text:"Ratio"`
	Memory  int     `text:"Peak MiB"`
}

// TestTransferTimes compares export and import with a consumer and a producer. See make export-times.
func TestTransferTimes(t *testing.T) {
	if *transferCount == 0 {
		t.Skip("needs an idle machine; run make export-times")
	}
	install(t, *timedProgram)
	var exports, imports []transferRow
	for range *transferRounds {
		e, i := transferRound(t)
		exports, imports = append(exports, e), append(imports, i)
	}
	fmt.Printf("%s\n%d messages of %d bytes.\n", formatText(slices.Concat(exports, imports)), *transferCount, *transferSize)
	for _, all := range [][]transferRow{exports, imports} {
		median := slices.Sorted(slices.Values(rows(all, func(r transferRow) float64 { return r.Ratio })))[len(all)/2]
		peak := slices.Max(rows(all, func(r transferRow) int { return r.Memory }))
		fmt.Printf("%s: median ratio %.2f (limit %d), peak memory %d MiB (limit %d)\n", all[0].Command, median, transferRatio, peak, transferMemory)
		assert.LessOrEqual(t, median, float64(transferRatio), "too slow")
		assert.LessOrEqual(t, peak, transferMemory, "too much memory")
	}
}

func transferRound(t *testing.T) (exported, imported transferRow) {
	_, stop := startDevProcess(t, "rmq dev --topic from --topic to")
	defer stop()
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(os.Getenv("NAMESRV_ADDR")))
	require.NoError(t, err)
	defer cl.Close(t.Context())
	file := filepath.Join(t.TempDir(), "export.jsonl")
	defer os.Remove(file)
	sent := timeSending(t, cl)
	exported = timeCommand(t, timeConsuming(t, cl), "export", "from", file)
	return exported, timeCommand(t, sent, "import", "to", file)
}

func timeSending(t *testing.T, cl *rocketmq.Client) time.Duration {
	p, err := producer.New(cl, producer.WithTimeout(patience), producer.WithAttemptTimeout(patience))
	require.NoError(t, err)
	const text = `{"order":1001,"customer":"Ana Souza","note":"Please leave the parcel with the neighbours on the left."}`
	body := []byte(strings.Repeat(text, *transferSize/len(text)+1)[:*transferSize])
	properties := map[string]string{"region": "eu-west"}
	var pending sync.WaitGroup
	pending.Add(*transferCount)
	done := func(_ rocketmq.SendResult, err error) {
		if pending.Done(); err != nil {
			t.Error(err)
		}
	}
	begin := time.Now()
	for i := range *transferCount {
		key := "order-" + strconv.Itoa(i)
		p.SendAsync(t.Context(), &rocketmq.Message{Topic: "from", Body: body, Tag: "paid", Keys: []string{key}, Properties: properties}, done)
	}
	pending.Wait()
	return time.Since(begin)
}

func timeConsuming(t *testing.T, cl *rocketmq.Client) (took time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var seen atomic.Int64
	begin := time.Now()
	c, err := consumer.NewPush(cl, "timed", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("from", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			if seen.Add(1) == int64(*transferCount) {
				took = time.Since(begin)
				cancel()
			}
			return nil
		})))
	require.NoError(t, err)
	require.NoError(t, c.Run(ctx))
	return took
}

// timeCommand watches the memory in /proc, because the figure of wait4 includes that of the parent.
func timeCommand(t *testing.T, sdk time.Duration, args ...string) transferRow {
	var out strings.Builder
	cmd := exec.Command("rmq", append([]string{"topic", "--timeout", "30s"}, args...)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	begin := time.Now()
	require.NoError(t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for kib, tick := 0, time.Tick(10*time.Millisecond); ; {
		select {
		case <-tick:
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid)) // it may just have ended
			if _, peak, ok := strings.Cut(string(status), "VmHWM:"); ok {
				_, err := fmt.Sscan(peak, &kib)
				require.NoError(t, err)
			}
		case err := <-ended:
			took := time.Since(begin)
			require.NoError(t, err, "%s", &out)
			require.Contains(t, out.String(), fmt.Sprintf(" %d messages ", *transferCount))
			return transferRow{args[0], millis(took), millis(sdk), took.Seconds() / sdk.Seconds(), (kib + 1023) >> 10}
		}
	}
}
