package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/proc"
	"github.com/gorocketmq/rocketmq/internal/test/relay"
)

// proxyVersion is that of the proxy, its broker and Java's remoting client.
const proxyVersion = "5.5.0"

// The protocols of Apache's proxy.
const (
	viaGRPC     = "grpc"
	viaRemoting = "remoting"
)

// proxyRows are measured at the longer round trip, against the Java client of the same protocol. They
// have a result of their own. Consumers over gRPC come last, because the broker works on each of their
// acknowledgements again when its invisible time is over.
var proxyRows = []workload{
	{Name: "proxy-remoting-backlog", Via: viaRemoting, Op: "backlog", Workers: 20, goals: faster(2.5), Text: "push consumer reads a backlog over remoting"},
	{Name: "proxy-grpc-async", Via: viaGRPC, Op: "async", Workers: 1, Inflight: 1024, goals: faster(4), Text: "asynchronous sends over gRPC"},
	{Name: "proxy-grpc-sync-64", Via: viaGRPC, Op: "send", Workers: 64, goals: faster(1), Text: "64 synchronous senders over gRPC"},
	{Name: "proxy-grpc-backlog", Via: viaGRPC, Op: "backlog", Workers: 20, goals: faster(4), Text: "push consumer reads a backlog over gRPC"},
	{Name: "proxy-grpc-simple", Via: viaGRPC, Op: "simple", Workers: 8, goals: faster(1), Text: "simple consumer with 8 threads, 32 messages per receive"},
}

// proxyWorkloads returns those of proxyRows that -only selects.
func proxyWorkloads(s settings) (ws []workload) {
	for _, w := range proxyRows {
		w.rival = "java"
		if w = w.behind(s, roundTrips[len(roundTrips)-1]); selected(w.Name, s.only) {
			ws = append(ws, w)
		}
	}
	return ws
}

// atProxy compares our client with Java's at Apache's proxy in cluster mode, behind a relay.
func atProxy(ctx context.Context, s settings, ws []workload) error {
	s.java.versions = []string{proxyVersion}
	s.java.warm *= 2 // four JVMs compile
	s.warmup *= 2    // HTTP/2 has to open its windows
	res, err := newResult(s, "proxy", fmt.Sprintf("rocketmq-client-java %s over gRPC and rocketmq-client %s over remoting, at the proxy of Apache RocketMQ %[2]s "+
		"in cluster mode, heaps %s; the JVMs warmed up for at least %v", apache.GRPCClientVersion, proxyVersion, s.java.heap, s.java.warm))
	if err != nil {
		return err
	}
	r, err := startProxied(ctx, s)
	if err != nil {
		return err
	}
	defer r.stop()
	if err := r.warm(ctx, s, ws); err != nil {
		return err
	}
	if s.network.serve != "" {
		return r.serve(ctx, s.network.serve)
	}
	if res.Reports, err = r.compareAll(ctx, s, ws); err != nil {
		return err
	}
	if len(ws) == len(proxyRows) {
		s.only = "" // this result is complete
	}
	res.Method += measuredRoundTrips(res.Reports)
	return res.finish(s)
}

// A proxy is Apache's proxy in cluster mode. The exported fields are for -attach.
type proxy struct {
	process        *proc.Process
	Remoting, GRPC string
	PID            int
}

// launchProxy starts a proxy in front of Apache's broker.
func (b *broker) launchProxy(ctx context.Context, j javaSettings) error {
	addrs, err := freeAddrs(2)
	if err != nil {
		return err
	}
	p := &proxy{Remoting: addrs[0], GRPC: addrs[1]}
	config := apache.Proxy{NameServer: b.namesrv, Remoting: p.Remoting, GRPC: p.GRPC, Settings: map[string]any{
		"useEndpointPortFromRequest": true,  // routes over gRPC name the port that the client has dialed: the relay's
		"maxLiteRenewNumPerChannel":  20000, // by default, Java's lite consumer is refused messages while it has 100
	}}
	server, err := j.launcher(proxyVersion, b.dir).Proxy(ctx, config)
	if err != nil {
		return err
	}
	first := *b
	first.proxy = p
	if err := first.createTopic(); err != nil { // the proxy does not start before the name server knows a broker
		return err
	}
	if p.process, err = startServer(ctx, javaCommand(ctx, server), server.Ready); err != nil {
		return err
	}
	p.PID, b.proxy = p.process.Pid, p
	return nil
}

// A proxyFront is what clients need to reach a proxy, besides the link to its remoting port.
type proxyFront struct {
	grpc   *relay.Relay
	routes net.Listener // the name server of Java's remoting client
	java   *javaLoad    // the client for gRPC; nil unless Java is selected
}

func (f *proxyFront) stop() {
	if f.routes != nil {
		_ = f.routes.Close()
	}
	if f.java != nil {
		f.java.stop()
	}
}

// startProxied starts a broker, its proxy, and relays to both ports of that.
func startProxied(ctx context.Context, s settings) (r *remote, err error) {
	r = &remote{attached: s.network.attach != "", front: &proxyFront{}}
	if r.attached {
		r.broker, err = attach(s.network.attach, true)
	} else {
		s.java.conf = "waitTimeMillsInSendQueue=10000\n" + s.java.conf // or a cold JVM rejects messages
		r.broker, _, err = launchJava(ctx, s, proxyVersion, "ASYNC_FLUSH")
	}
	if err != nil {
		return nil, err
	}
	if !r.attached {
		err = r.broker.launchProxy(ctx, s.java)
	}
	if err == nil {
		err = r.startFront(ctx, s)
	}
	if err != nil {
		r.stop()
		return nil, err
	}
	return r, nil
}

func (r *remote) startFront(ctx context.Context, s settings) (err error) {
	p, f := r.broker.proxy, r.front
	if r.link, err = startLink("127.0.0.1:0", p.Remoting); err != nil {
		return err
	}
	if f.grpc, err = r.link.add("127.0.0.1:0", p.GRPC); err != nil {
		return err
	}
	if f.routes, err = listenRoutes(p.Remoting, r.link.first.Addr().String()); err != nil || !slices.Contains(s.network.clients, "java") {
		return err
	}
	remoting, err := startRemotingLoad(ctx, s, r.broker.dir)
	if err != nil {
		return err
	}
	r.java = remoting
	grpc, err := startGRPCLoad(ctx, s, r.broker.dir)
	if err != nil {
		return err
	}
	f.java = grpc
	return nil
}

// loadAtProxy runs a job, and checks that its messages have passed the relay.
func (r *remote) loadAtProxy(ctx context.Context, s settings, b *broker, j job) (p point, err error) {
	w, way, java := j.Work, r.link.first, r.java
	if w.Via == viaGRPC {
		way, java = r.front.grpc, r.front.java
	}
	j.NameServer, j.BrokerPID = way.Addr().String(), b.proxy.PID
	if w.readsBacklog() {
		if err := b.createGroup(j.Group); err != nil {
			return p, err
		}
	}
	timers := *b
	timers.topic, timers.queues = timerTopic, 1
	firstTimer, err := timers.stored()
	if err != nil {
		return p, err
	}
	before := way.Up.Load() + way.Down.Load()
	if j.Client != "java" {
		p, err = runJob(ctx, s, b, j)
	} else {
		if w.Via == viaRemoting {
			j.NameServer = r.front.routes.Addr().String()
		}
		p, err = java.run(j)
	}
	if err != nil {
		return p, err
	}
	if passed := way.Up.Load() + way.Down.Load() - before; passed < p.Total*int64(w.Body) {
		return p, fmt.Errorf("the client has bypassed the relay: that has seen %d bytes for %d messages", passed, p.Total)
	}
	if p.To > p.From && w.roundTrip > 0 { // not while warming up
		err = timers.limitToAcks(&p, j.Group, firstTimer)
	}
	p.From, p.To = 0, 0
	return p, err
}

// createGroup creates a group whose offsets are at the beginning of the topic. gRPC has no start position.
func (b *broker) createGroup(group string) error {
	const updateAndCreateGroup, updateConsumerOffset = 200, 15
	_, _, err := callBody(b.addr, updateAndCreateGroup, nil, fmt.Appendf(nil, `{"groupName":%q}`, group))
	for q := 0; q < b.queues && err == nil; q++ {
		_, _, err = call(b.addr, updateConsumerOffset, map[string]string{
			"consumerGroup": group, "topic": b.topic, "queueId": strconv.Itoa(q), "commitOffset": "0",
		})
	}
	return err
}

// timerTopic has the delayed messages of Apache's broker. It stores each acknowledgement of a POP as one.
const timerTopic = "rmq_sys_wheel_timer"

// limitToAcks lowers the rate of a consumer to that of the acknowledgements that the broker has stored during
// its window, because handlers can be ahead of them. b has the timerTopic, which is read from an offset.
func (b *broker) limitToAcks(p *point, group string, from int64) error {
	end, err := b.stored()
	if err != nil {
		return err
	}
	conn, err := net.DialTimeout("tcp", b.addr, 5*time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	acked := 0
	for from < end {
		records, err := b.pullRecords(conn, 0, from, 32)
		if err != nil {
			return fmt.Errorf("reading the acknowledgements: %w", err)
		}
		from += int64(len(records))
		acked += countAcks(records, group, p.From, p.To)
	}
	if acked == 0 {
		return errors.New("the broker has stored no acknowledgement during the window")
	}
	if rate := 1000 * float64(acked) / float64(p.To-p.From); rate < p.Rate {
		p.CPU, p.BrokerCPU, p.Rate = p.CPU*p.Rate/rate, p.BrokerCPU*p.Rate/rate, rate
	}
	return nil
}

// countAcks returns how many messages of a group the records acknowledge between two times.
func countAcks(records []record, group string, from, to int64) (n int) {
	for _, r := range records {
		var ack struct {
			Group   string  `json:"c"`
			Offset  *int64  `json:"ao"` // checkpoints have none
			Offsets []int64 `json:"aol"`
		}
		if r.stored < from || r.stored >= to || json.Unmarshal(r.body, &ack) != nil || ack.Group != group {
			continue
		}
		if ack.Offset != nil {
			n += max(len(ack.Offsets), 1)
		}
	}
	return n
}
