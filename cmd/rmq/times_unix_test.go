//go:build unix

package main

import (
	"crypto/tls"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/test/grpctest"
	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

var (
	timedProgram = flag.String("rmq", "", "absolute path of the program that TestTimes measures")
	timedBroker  = flag.String("rmqbroker", "", "absolute path of the program that TestTimesOfGRPC measures")
)

const (
	timeLimit   = 50 * time.Millisecond // for the 90th percentile
	grpcLimit   = 100 * time.Millisecond
	timedRounds = 20
)

// timedCommands run in this order on a new cluster. ID stands for that of the first message.
var timedCommands = []string{
	"--help", "context set local -n localhost", "topic create orders", "topic update orders -q 12", "send orders a -k k",
	"group create billing", "consume orders -g billing -c 1 --max-attempts 1 --exec false", "send orders b",
	"topic list", "topic describe orders", "topic route orders", "tail orders --from 10m -c 1", "tail --generate-shell-completion",
	"lag", "lag billing", "top --once", "group list", "group describe billing",
	"msg list orders", "msg find orders k", "msg get ID", "msg history ID", "dlq list billing", "dlq reasons", "dlq resend billing --all",
	"group reset billing orders --to 1h -y", "group clone billing orders --to audit -y", "group skip billing orders -y",
	"cluster list", "cluster status", "cluster replicas broker-a", "cluster config get broker-a",
	"cluster config set broker-a autoCreateTopicEnable=false", "group delete billing -y", "topic delete orders -y",
}

// TestTimes measures whole processes, and "rmq dev" until it is ready. See make cli-times.
func TestTimes(t *testing.T) {
	if *timedProgram == "" {
		t.Skip("needs an idle machine; run make cli-times")
	}
	install(t, *timedProgram)
	times := map[string][]millis{}
	for range timedRounds {
		timeRound(t, func(line string, begin time.Time) { times[line] = append(times[line], millis(time.Since(begin))) })
	}
	type row struct {
		Command string `text:"Command"`
		Median  millis `text:"Median"`
		P90     millis `text:"p90"`
		Max     millis `text:"Max"`
	}
	table := rows(append([]string{"dev"}, timedCommands...), func(line string) row {
		all := slices.Sorted(slices.Values(times[line]))
		return row{line, all[timedRounds/2], all[timedRounds*9/10-1], all[timedRounds-1]}
	})
	fmt.Printf("%s\n%d runs each. The limit for p90 is %v.\n", formatText(table), timedRounds, timeLimit)
	assert.Empty(t, slices.DeleteFunc(table, func(r row) bool { return r.P90 <= millis(timeLimit) }), "too slow")
}

func timeRound(t *testing.T, record func(line string, begin time.Time)) {
	begin := time.Now()
	_, stop := startDevProcess(t, "rmq dev")
	defer stop()
	record("dev", begin)
	id := ""
	for _, line := range timedCommands {
		begin = time.Now()
		out, err := exec.Command("rmq", split(strings.Replace(line, "ID", id, 1))...).CombinedOutput()
		record(line, begin)
		require.NoError(t, err, "rmq %s\n%s", line, out)
		if id == "" {
			id = string(messageID.Find(out))
		}
	}
}

// TestTimesOfGRPC measures from the start of rmqbroker on an empty store until it has accepted a message
// over TLS.
func TestTimesOfGRPC(t *testing.T) {
	if *timedBroker == "" {
		t.Skip("needs an idle machine; run make cli-times")
	}
	var all []time.Duration
	for range timedRounds {
		all = append(all, timeFirstMessage(t).Round(100*time.Microsecond))
	}
	slices.Sort(all)
	p90 := all[timedRounds*9/10-1]
	fmt.Printf("Start of rmqbroker to the first gRPC message: median %v, p90 %v, max %v. The limit for p90 is %v.\n",
		all[timedRounds/2], p90, all[timedRounds-1], grpcLimit)
	assert.LessOrEqual(t, p90, grpcLimit, "too slow")
}

func timeFirstMessage(t *testing.T) time.Duration {
	const free = "127.0.0.1:0"
	cmd := exec.Command(*timedBroker, "-namesrv-listen", free, "-listen", free, "-grpc", free, "-topic", "orders:4", "-store", t.TempDir())
	begin := time.Now()
	p := proc.Serve(t, cmd, "")
	defer func() { assert.NoError(t, p.Stop(os.Interrupt, time.Minute)) }()
	var addr string
	_, err := fmt.Sscanf(p.Output(), "rmqbroker ready namesrv=%s broker=%s grpc=%s", new(string), new(string), &addr)
	require.NoError(t, err)
	c := grpctest.New(t, addr, &tls.Config{InsecureSkipVerify: true})
	c.Want(pb.Code_OK, c.Send("orders"))
	return time.Since(begin)
}
