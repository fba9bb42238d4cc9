package broker

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/stats"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The broker itself: GET_BROKER_CONFIG (26), GET_BROKER_RUNTIME_INFO (28).
//
// Answers: 0. 26 returns the keys of broker.conf that this broker understands, 28 the keys that
// the dashboard and mqadmin clusterList and brokerStatus read. clusterList fails if some of them
// are missing.
//
// Unlike Apache: sends, pulls and acks are never queued, so their queues have no capacity. Queries
// and transactions share the queue of the workers.
//
// 26 reports a maxTransfer key that is not set as 0. If one is set, it limits all pulls, as in Apache.

func (b *Broker) handleBrokerConfig(r *remoting.Request) {
	v := wire.DataVersion{Timestamp: b.started.UnixMilli()}
	cfg := b.effectiveConfig()
	// Not settings here, but mqadmin exportConfigs of 4.9 fails without them.
	body := fmt.Appendf(cfg.Properties(), "filterServerNums=0\nmsgTraceTopicName=%s\nuseTLS=%t\n", wire.TopicTrace, cfg.TLS.Dial != nil)
	if cfg.Access != nil {
		body = cfg.Access.AppendSwitches(body)
	}
	r.Reply(wire.RespSuccess, "", &wire.BrokerConfigResponse{Version: string(v.AppendJSON(nil))}, body)
}

// effectiveConfig returns a copy of the current configuration with the current role.
func (b *core) effectiveConfig() config.Config {
	cfg, m := *b.current(), b.roleState.Load()
	cfg.Role, cfg.ID = m.Role, m.ID
	return cfg
}

func (b *Broker) handleRuntimeInfo(r *remoting.Request) {
	body := wire.KVTable{Table: b.runtimeInfo()}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

func (b *Broker) runtimeInfo() map[string]string {
	now := b.clock.Now()
	info := map[string]string{
		"brokerActive":                    strconv.FormatBool(b.requests.IsOpen()),
		"brokerVersion":                   decimal(int64(b.reportedRelease())),
		"brokerVersionDesc":               "V" + strings.ReplaceAll(b.reportedRelease().String(), ".", "_"),
		"bootTimestamp":                   decimal(b.started.UnixMilli()),
		"runtime":                         uptime(now.Sub(b.started)),
		"startAcceptSendRequestTimeStamp": decimal(max(b.cfg.AcceptSendFrom.UnixMilli(), 0)),
	}
	b.trafficInfo(info, now)
	b.latencyInfo(info)
	b.storeInfo(info)
	b.workerInfo(info)
	b.delayInfo(info)
	b.replicationInfo(info)
	return info
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

func twoPlaces(f float64) string { return strconv.FormatFloat(f, 'f', 2, 64) }

func (b *Broker) trafficInfo(info map[string]string, now time.Time) {
	s := &b.stats
	found := func(p stats.Period) float64 { g := s.Out.Last(now, p); return g.PerSecond(g.Requests) }
	missed := func(p stats.Period) float64 { return s.Missed.Last(now, p).Rate() }
	info["putTps"] = rates(func(p stats.Period) float64 { return s.In.Last(now, p).Rate() })
	info["getTransferredTps"] = rates(func(p stats.Period) float64 { return s.Out.Last(now, p).Rate() })
	info["getTransferedTps"] = info["getTransferredTps"] // 4.9
	info["getFoundTps"], info["getMissTps"] = rates(found), rates(missed)
	info["getTotalTps"] = rates(func(p stats.Period) float64 { return found(p) + missed(p) })
	info["timerEnqueueTps"] = twoPlaces(s.TimersSet.Last(now, stats.TenSeconds).Rate())
	info["timerDequeueTps"] = twoPlaces(s.TimersExpired.Last(now, stats.TenSeconds).Rate())

	put := s.In.Total()
	info["putMessageTimesTotal"], info["putMessageSizeTotal"] = decimal(put.Messages), decimal(put.Bytes)
	info["putMessageAverageSize"] = twoPlaces(float64(put.Bytes) / float64(max(put.Messages, 1)))
	info["putMessageFailedTimes"] = decimal(s.Failed.Load())
	for prefix, d := range map[string]stats.Days{"msgPutTotal": s.In.Days(now), "msgGetTotal": s.Out.Days(now)} {
		info[prefix+"YesterdayMorning"] = decimal(d.YesterdayMorning)
		info[prefix+"TodayMorning"] = decimal(d.TodayMorning)
		info[prefix+"TodayNow"] = decimal(d.Now)
	}
}

// rates formats the three rates that clusterList and the dashboard expect.
func rates(rate func(stats.Period) float64) string {
	return fmt.Sprintf("%.1f %.1f %.1f", rate(stats.TenSeconds), rate(stats.Minute), rate(stats.TenMinutes))
}

func (b *Broker) latencyInfo(info map[string]string) {
	put := b.stats.PutLatency.Recent()
	info["putLatency99"] = twoPlaces(put.Quantile(0.99).Seconds() * 1000)
	info["putLatency999"] = twoPlaces(put.Quantile(0.999).Seconds() * 1000)
	info["putMessageDistributeTime"] = distributeTime(&put)
	info["putMessageEntireTimeMax"] = decimal(put.Longest.Milliseconds())
	info["getMessageEntireTimeMax"] = decimal(b.stats.GetLatency.Recent().Longest.Milliseconds())
}

// distributeTime formats latencies with Apache's ranges, which exporters parse.
func distributeTime(l *stats.Latencies) string {
	var text []byte
	var counted int64
	for _, r := range [...]struct {
		name  string
		below int // ms
	}{
		{"<=0ms", 1}, {"0~10ms", 10}, {"10~50ms", 50}, {"50~100ms", 100}, {"100~200ms", 200}, {"200~500ms", 500},
		{"500ms~1s", 1000}, {"1~2s", 2000}, {"2~3s", 3000}, {"3~4s", 4000}, {"4~5s", 5000}, {"5~10s", 10_000},
	} {
		n := l.Below(time.Duration(r.below) * time.Millisecond)
		text, counted = fmt.Appendf(text, "[%s]:%d ", r.name, n-counted), n
	}
	return fmt.Sprintf("%s[10s~]:%d ", text, l.Count-counted)
}

func (b *Broker) storeInfo(info map[string]string) {
	st := b.store.Stats()
	info["commitLogMinOffset"], info["commitLogMaxOffset"] = decimal(st.MinPhy), decimal(st.MaxPhy)
	info["dispatchBehindBytes"] = decimal(st.DispatchBehind)
	info["remainHowManyDataToFlush"] = decimal(max(st.MaxPhy-st.Flushed, 0)) + " B"
	info["commitLogDiskRatio"], info["consumeQueueDiskRatio"] = twoPlaces(st.LogDiskUsed), twoPlaces(st.QueueDiskUsed)
	info["commitLogDiskRatio_"+b.cfg.Store.Dir] = twoPlaces(st.LogDiskUsed)
	info["commitLogDirCapacity"] = fmt.Sprintf("Total : %.1f GiB, Free : %.1f GiB.",
		float64(st.DiskTotal)/(1<<30), float64(st.DiskAvailable)/(1<<30))
	info["earliestMessageTimeStamp"] = decimal(b.earliest())
	info["pageCacheLockTimeMills"] = decimal(st.Flushing.Milliseconds())
	// There are no such buffers. Apache's broker reports the same without them.
	info["dispatchMaxBuffer"], info["remainTransientStoreBufferNumbs"] = "0", "2147483647"
}

func (b *Broker) workerInfo(info map[string]string) {
	for _, pool := range [...]string{"send", "pull", "litePull", "ack"} {
		for _, figure := range [...]string{"Size", "Capacity", "HeadWaitTimeMills"} {
			info[pool+"ThreadPoolQueue"+figure] = "0"
		}
	}
	queued, waited := b.workers.Backlog()
	info["queryThreadPoolQueueSize"], info["EndTransactionQueueSize"] = strconv.Itoa(queued), strconv.Itoa(queued)
	info["queryThreadPoolQueueCapacity"], info["EndTransactionThreadPoolQueueCapacity"] = decimal(workerQueue), decimal(workerQueue)
	info["queryThreadPoolQueueHeadWaitTimeMills"] = decimal(waited.Milliseconds())
}

// earliest returns the store time of the oldest message, or the current time if there is none.
func (b *Broker) earliest() int64 {
	st := b.store.Stats()
	var rec wire.Record
	if buf, ok := b.store.ViewMessage(nil, st.MinPhy); ok {
		if _, err := wire.DecodeRecord(buf, &rec); err == nil {
			return rec.StoreTime
		}
	}
	return b.clock.Now().UnixMilli()
}

// uptime formats a duration like Apache's broker.
func uptime(d time.Duration) string {
	s := int64(d / time.Second)
	return fmt.Sprintf("[ %d days, %d hours, %d minutes, %d seconds ]", s/86400, s/3600%24, s/60%60, s%60)
}
