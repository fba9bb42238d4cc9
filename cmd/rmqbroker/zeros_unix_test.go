//go:build unix

package main

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
)

// zerosConf keeps the checkpoint from advancing, so that recovery doubts every record.
const zerosConf = "flushDiskType=SYNC_FLUSH\nflushIntervalConsumeQueue=3600000\nmappedFileSizeCommitLog=16777216\n"

// Zero bytes in properties are the sender's: after SIGKILL, no confirmed message is missing.
func TestKillAfterZerosInProperties(t *testing.T) {
	slow.Test(t)
	var many []string
	for i := range 8192 {
		many = append(many, strings.Repeat("v", i%7)+strings.Repeat("\x00", 8)+"v")
	}
	for name, values := range map[string][]string{"one long": {strings.Repeat("\x00", 1024)}, "many short": many} {
		t.Run(name, func(t *testing.T) {
			args := []string{"-namesrv-listen", "127.0.0.1:0", "-listen", "127.0.0.1:0", "-store", t.TempDir(), "-c", confFile(t, zerosConf)}
			p := startProcess(t, args...)
			sendValues(t, p.namesrv, "zeros", values)
			sendValues(t, p.namesrv, "later", many[:20])
			p.Kill()
			p = startProcess(t, args...)
			requireValues(t, p.namesrv, "zeros", values)
			requireValues(t, p.namesrv, "later", many[:20])
			p.Kill()
		})
	}
}

func TestKillGroupAfterZerosInProperties(t *testing.T) {
	slow.Test(t)
	g := newTestGroup(t)
	startAll := func() (members []*process) {
		for i := range 3 {
			_ = g.ports[i].Close() // the process listens there
			conf := zerosConf + fmt.Sprintf("brokerName=shop\nenableDLegerCommitLog=true\ndLegerSelfId=n%d\ndLegerPeers=%s\n", i, strings.Join(g.peers[:3], ";"))
			members = append(members, startProcess(t, "-c", confFile(t, conf), "-n", g.namesrv, "-listen", "127.0.0.1:0", "-fast-port=false", "-store", g.dirs[i]))
		}
		g.await(exitOK, "The group is healthy", "group", "status", members[0].broker)
		g.await(exitOK, `(?m)^ *0 +\S+ +SYNC_MASTER`, "replicas", "shop")
		return members
	}
	killAll := func(members []*process) {
		for _, p := range members {
			p.Kill()
		}
	}
	zeros, later := []string{strings.Repeat("\x00", 1024)}, strings.Fields(strings.Repeat("v ", 20))
	members := startAll()
	sendValues(t, g.namesrv, "zeros", zeros)
	sendValues(t, g.namesrv, "later", later)
	killAll(members)
	defer killAll(startAll())
	sendValues(t, g.namesrv, "later", []string{"new"})
	requireValues(t, g.namesrv, "zeros", zeros)
	requireValues(t, g.namesrv, "later", append(later, "new"))
}

func withClient(t *testing.T, namesrv string, use func(*rocketmq.Client)) {
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(namesrv), rocketmq.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close(t.Context())) }()
	use(client)
}

// sendValues sends one message for each value of a property, in any order.
func sendValues(t *testing.T, namesrv, topic string, values []string) {
	withClient(t, namesrv, func(client *rocketmq.Client) {
		p, err := producer.New(client, producer.WithAutoCreate(4))
		require.NoError(t, err)
		const senders = 16
		var wg sync.WaitGroup
		for first := range senders {
			wg.Go(func() {
				for i := first; i < len(values); i += senders {
					_, err := p.Send(t.Context(), &rocketmq.Message{Topic: topic, Body: []byte("body"), Properties: map[string]string{"name": values[i]}})
					assert.NoError(t, err)
				}
			})
		}
		wg.Wait()
	})
}

func requireValues(t *testing.T, namesrv, topic string, values []string) {
	withClient(t, namesrv, func(client *rocketmq.Client) {
		want, got := map[string]int{}, map[string]int{}
		for _, value := range values {
			want[value]++
		}
		for m, err := range admin.New(client).Read(t.Context(), topic, admin.Range{}) {
			require.NoError(t, err)
			got[m.Properties.Get("name")]++
		}
		require.Equal(t, want, got, topic)
	})
}
