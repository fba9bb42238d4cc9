//go:build unix

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// TestDoctorTimes measures rmq doctor with 1,000 groups. See make doctor-times.
func TestDoctorTimes(t *testing.T) {
	const groups, perClient, rounds, limit = 1000, 20, 5, time.Second
	if *timedProgram == "" {
		t.Skip("needs an idle machine; run make doctor-times")
	}
	install(t, *timedProgram)
	_, stop := startDevProcess(t, "rmq dev --topic orders:4")
	defer stop()
	ctx, cancel := context.WithCancel(t.Context())
	var members sync.WaitGroup
	var clients []*rocketmq.Client
	defer func() {
		cancel()
		members.Wait()
		for _, c := range clients {
			require.NoError(t, c.Close(context.Background()))
		}
	}()
	for i := range groups {
		if i%perClient == 0 {
			c, err := rocketmq.NewClient(rocketmq.WithNameServers(os.Getenv("NAMESRV_ADDR")))
			require.NoError(t, err)
			clients = append(clients, c)
		}
		c, group := clients[len(clients)-1], fmt.Sprint("group-", i)
		_, err := admin.New(c).ResetOffset(ctx, group, "orders", rocketmq.Earliest())
		require.NoError(t, err)
		if i%10 == 0 { // offline
			continue
		}
		m, err := consumer.NewOrdered(c, group, consumer.Subscribe("orders", selector.All(), consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			if i%100 == 1 {
				return bill(ctx, m)
			}
			return nil
		})))
		require.NoError(t, err)
		members.Go(func() { _ = m.Run(ctx) })
		require.NoError(t, m.Ready(ctx))
	}
	require.NoError(t, exec.Command("rmq", "send", "orders", "poison").Run())
	var times []time.Duration
	for end := time.Now().Add(patience); len(times) < rounds; {
		begin := time.Now()
		out, _ := exec.Command("rmq", "doctor", "--stuck-after", "3s").Output()
		const want = "Found 110 problems in 1 server and 1000 groups.\n"
		if last := string(out[max(len(out)-len(want), 0):]); last == want {
			times = append(times, time.Since(begin))
		} else {
			require.True(t, begin.Before(end), "rmq doctor ends with %s", last)
		}
	}
	slices.Sort(times)
	fmt.Printf("rmq doctor with %d groups, %d runs: median %v, max %v. The limit is %v.\n", groups, rounds, millis(times[rounds/2]), millis(times[rounds-1]), limit)
	require.LessOrEqual(t, times[rounds-1], limit)
}
