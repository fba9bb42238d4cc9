package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// relayHost is what the broker advertises. It always advertises its own port, so the relay needs
// another loopback address, which only Linux has by default.
const relayHost = "127.0.0.2"

// A remote is Apache's broker behind a relay. The name server and the checks are not delayed.
type remote struct {
	broker   *broker
	attached bool // the broker belongs to another process
	link     *link
	java     *javaLoad         // nil unless that client is selected
	front    *proxyFront       // nil unless the broker has a proxy
	direct   bool              // clients are told to bypass the relay
	builds   map[string]string // by client, the programs that run the loads of official.go in its place
}

func startRemote(ctx context.Context, s settings) (r *remote, err error) {
	r = &remote{attached: s.network.attach != ""}
	if r.attached {
		r.broker, err = attach(s.network.attach, false)
	} else {
		// Without the longer wait, a cold JVM rejects messages.
		s.java.conf = "brokerIP1=" + relayHost + "\nwaitTimeMillsInSendQueue=10000\n" + s.java.conf
		r.broker, _, err = launchJava(ctx, s, s.java.versions[0], "ASYNC_FLUSH")
	}
	if err != nil {
		return nil, err
	}
	_, port, _ := net.SplitHostPort(r.broker.addr)
	r.link, err = startLink(net.JoinHostPort(relayHost, port), r.broker.addr)
	if err == nil && slices.Contains(s.network.clients, "java") {
		r.java, err = startRemotingLoad(ctx, s, r.broker.dir)
		if err != nil {
			r.java = nil
		}
	}
	if err != nil {
		r.stop()
		return nil, err
	}
	return r, nil
}

func (r *remote) stop() {
	r.stopClientSide()
	if !r.attached {
		r.broker.stop()
	}
}

func (r *remote) stopClientSide() {
	if r.java != nil {
		r.java.stop()
	}
	if r.front != nil {
		r.front.stop()
	}
	if r.link != nil {
		r.link.stop()
	}
	r.java, r.front, r.link = nil, nil, nil
}

// served describes a broker for -attach.
type served struct {
	Dir, NameServer, Addr string
	PID                   int
	Proxy                 *proxy
}

// serve leaves the broker to other processes, which bring their own relay, until ctx ends.
func (r *remote) serve(ctx context.Context, file string) error {
	r.stopClientSide()
	b := r.broker
	text, err := json.Marshal(served{b.dir, b.namesrv, b.addr, b.pid, b.proxy})
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil {
		return err
	}
	fmt.Printf("ready for -attach %s; interrupt process %d to stop the broker\n", file, os.Getpid())
	<-ctx.Done()
	return os.Remove(file)
}

func attach(file string, withProxy bool) (*broker, error) {
	var s served
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err == nil {
		_, err = os.Stat(s.Dir)
	}
	if err != nil {
		return nil, fmt.Errorf("-attach needs a running -serve: %w", err)
	}
	if (s.Proxy != nil) != withProxy {
		return nil, errors.New("give -only proxy to both -serve and -attach, or to neither")
	}
	return &broker{program: "java", pid: s.PID, dir: s.Dir, namesrv: s.NameServer, addr: s.Addr, proxy: s.Proxy}, nil
}

// checkSize keeps long or repeated runs from filling the disk.
func (r *remote) checkSize() error {
	const most = 30 // files of 1 GiB
	files, err := os.ReadDir(filepath.Join(r.broker.dir, "store", "commitlog"))
	if len(files) > most {
		return fmt.Errorf("the broker has stored %d GiB; measure less, or restart -serve", most)
	}
	if errors.Is(err, os.ErrNotExist) { // before the first message
		return nil
	}
	return err
}

// prepare sets up broker and relay for a workload. It returns the broker with the workload's topic.
func (r *remote) prepare(ctx context.Context, s settings, w workload) (*broker, error) {
	b := r.broker.withTopicsOf(w)
	if err := errors.Join(r.bypass(w.direct), b.createTopic(), b.setCold(w.cold), r.link.set(0)); err != nil {
		return nil, err
	}
	if w.readsBacklog() {
		if err := b.fillBacklog(ctx, s, w); err != nil {
			return nil, fmt.Errorf("storing the backlog: %w", err)
		}
	}
	if w.readsBacklog() && w.Op != "member" { // a member's pages may be short because of large bodies or short queues
		if err := b.checkCold(w.cold); err != nil {
			return nil, err
		}
	}
	return b, r.link.set(w.roundTrip)
}

// load runs a workload once. The broker outlives all rounds, so each gets a new group.
func (r *remote) load(ctx context.Context, s settings, b *broker, w workload, client string, n int) (point, error) {
	j := newJob(s, b, w, client, n)
	j.Group = "bench_" + unique()
	if r.front != nil {
		return r.loadAtProxy(ctx, s, b, j)
	}
	if program := r.builds[client]; program != "" {
		s.mqbench, j.Client = program, "official"
	}
	switch client {
	case "java":
		return r.java.run(j)
	case ourPush:
		j.Client, j.Work.Keys = "ours", 0
	}
	return runJob(ctx, s, b, j)
}

func unique() string { return strconv.FormatInt(time.Now().UnixMicro(), 36) }

// fillBacklog stores what a workload reads, unless it is there already.
func (b *broker) fillBacklog(ctx context.Context, s settings, w workload) error {
	want := int64(w.Count * w.perMatch())
	have, err := b.stored()
	if err != nil || have == want {
		return err
	}
	if have > 0 {
		return fmt.Errorf("topic %s has %d of %d messages; restart -serve", w.Topic, have, want)
	}
	begin := time.Now()
	fill := workload{Name: "fill", Op: "store", Workers: 8, Body: w.Body, Count: w.Count, Topic: w.Topic, Tag: w.Tag, Keys: w.Keys,
		Content: w.Content, Topics: w.Topics, Singly: w.Op == "member"}
	if _, err := runPoint(ctx, s, fill, "ours", b, 0); err != nil {
		return err
	}
	fmt.Printf("stored %d messages in %v\n", want, time.Since(begin).Round(100*time.Millisecond))
	return nil
}

// setCold makes the broker treat all messages as cold, or none. By default that depends on how
// much has been stored after them, and so on the workloads that ran before.
func (b *broker) setCold(cold bool) error {
	const updateBrokerConfig = 25
	percent := 10_000 // of the machine's memory
	if cold {
		percent = 0
	}
	_, _, err := callBody(b.addr, updateBrokerConfig, nil, fmt.Appendf(nil, "accessMessageInMemoryMaxRatio=%d\n", percent))
	return err
}

// checkCold checks that setCold has worked: pages of cold messages are short.
func (b *broker) checkCold(cold bool) error {
	conn, err := net.DialTimeout("tcp", b.addr, 5*time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	page, err := b.pull(conn, 0, 0, 32)
	if err == nil && len(page) < 32 != cold {
		err = fmt.Errorf("a pull of 32 messages gets %d, but cold is %t", len(page), cold)
	}
	return err
}
