package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

// A pair is a master with one slave.
type pair struct {
	peer
	slave     process
	slaveAddr string
}

func (p *pair) stop() {
	if p.slave.cmd != nil {
		p.slave.end()
	}
	p.broker.stop()
}

// replicatedLoad is what masters with a slave are compared with.
var replicatedLoad = workload{Name: "replicated-128", Op: "send", Workers: 128, Body: 1024, Text: "128 senders, 1 KiB, to masters with one slave"}

// Required values.
const (
	syncOfAsync  = 0.55 // rate of SYNC_MASTER / ASYNC_MASTER
	syncOfApache = 5    // rate of our SYNC_MASTER / Apache's
	slaveCPU     = 3    // us per message
	catchUpRate  = 300  // MB/s
	catchUpTail  = 2    // p99 of sends during the catch-up / before
)

// replication measures masters with slaves.
func replication(ctx context.Context, s settings) error {
	if s.rmqbroker == "" || s.java.interop == "" {
		return errors.New("-rmqbroker PATH and -interop DIR are required; use make bench-replicas")
	}
	if err := printMachine(s.dir); err != nil {
		return err
	}
	var lines []string
	for _, part := range []struct {
		name string
		run  func(context.Context, settings) ([]string, error)
	}{{replicatedLoad.Name, compareModes}, {"catch-up", catchUp}} {
		if !selected(part.name, s.only) {
			continue
		}
		l, err := part.run(ctx, s)
		if err != nil {
			return fmt.Errorf("%s: %w", part.name, err)
		}
		lines = append(lines, l...)
	}
	fmt.Println("\nper round: min / median / max")
	for _, l := range lines {
		fmt.Println(l)
	}
	return nil
}

// compareModes compares masters that wait for their slave with one that does not, and with
// Apache's.
func compareModes(ctx context.Context, s settings) (lines []string, err error) {
	var pairs []*pair
	defer func() {
		for _, p := range pairs {
			p.stop()
		}
	}()
	for _, role := range []string{"ASYNC_MASTER", "SYNC_MASTER"} {
		p, err := launchPair(ctx, s, role)
		if err != nil {
			return nil, err
		}
		pairs = append(pairs, p)
	}
	for _, v := range s.java.versions {
		p, err := launchJavaPair(ctx, s, v)
		if err != nil {
			return nil, err
		}
		pairs = append(pairs, p)
		if err := warm(ctx, s, p.peer, replicatedLoad); err != nil {
			return nil, err
		}
	}
	fmt.Printf("\n%s: %s\n", replicatedLoad.Name, replicatedLoad.Text)
	r := report{Workload: replicatedLoad.Name}
	for n := range s.rounds {
		var rd round
		for _, p := range pairs {
			before := processCPU(p.slave.pid())
			pt, err := runPoint(ctx, s, replicatedLoad, "ours", p.broker, n)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", p.name, err)
			}
			pt.Client = p.name
			pt.SlaveCPU = float64((processCPU(p.slave.pid()) - before).Microseconds()) / float64(pt.Total)
			rd.Points = append(rd.Points, pt)
			fmt.Printf("  round %d  %-12s %8.0f msg/s  CPU per message: master %5.2f us, slave %5.2f us, client %5.2f us\n",
				n+1, pt.Client, pt.Rate, pt.BrokerCPU, pt.SlaveCPU, pt.CPU)
		}
		r.Rounds = append(r.Rounds, rd)
	}
	line := func(name string, must float64, atMost bool, of func(round) float64) {
		least, mid, most := r.spread(of)
		sign, ok := ">=", mid >= must
		if atMost {
			sign, ok = "<=", mid <= must
		}
		lines = append(lines, fmt.Sprintf("%-28s %5.2f / %5.2f / %5.2f   must %s %g %s", name, least, mid, most, sign, must, verdict(ok)))
	}
	line("SYNC_MASTER / ASYNC_MASTER", syncOfAsync, false, func(rd round) float64 { return rd.Points[1].Rate / rd.Points[0].Rate })
	for i, v := range s.java.versions {
		line("SYNC_MASTER / "+v, syncOfApache, false, func(rd round) float64 { return rd.Points[1].Rate / rd.Points[2+i].Rate })
	}
	line("slave, us CPU per message", slaveCPU, true, func(rd round) float64 { return rd.Points[0].SlaveCPU })
	return lines, nil
}

// catchUp measures how fast a slave that was offline gets what it has missed, while the
// master serves producers.
func catchUp(ctx context.Context, s settings) (lines []string, err error) {
	p, err := launchPair(ctx, s, "ASYNC_MASTER")
	if err != nil {
		return nil, err
	}
	defer p.stop()
	paced := workload{Name: "catch-up", Op: "paced", Workers: 256, Rate: 10_000, Body: 1024, Text: "10,000 messages/s while a slave copies what it has missed"}
	fmt.Printf("\n%s: %s\n", paced.Name, paced.Text)
	warmBytes := s.warmMiB << 20
	s.warmMiB = 0 // runPoint must start at once, together with the slave
	s.window = max(s.window, 5*time.Second)
	release, err := warmMemory(warmBytes)
	if err != nil {
		return nil, err
	}
	defer release()
	r := report{Workload: paced.Name}
	for n := range s.rounds {
		calm, err := runPoint(ctx, s, paced, "ours", p.broker, 2*n)
		if err != nil {
			return nil, err
		}
		p.slave.end()
		if _, err := runLoad(ctx, s, p.broker, workload{Name: "fill", Op: "send", Workers: 128, Body: 1024, Count: 5 * s.preload}, "ours", 100+n); err != nil {
			return nil, err
		}
		var rate float64
		var failed error
		var copying sync.WaitGroup
		copying.Go(func() {
			time.Sleep(s.warmup)
			rate, failed = p.follow(ctx, s)
		})
		busy, err := runPoint(ctx, s, paced, "ours", p.broker, 2*n+1)
		copying.Wait()
		if err = errors.Join(err, failed); err != nil {
			return nil, err
		}
		fmt.Printf("  round %d  copied at %.0f MB/s, p99 of sends %.2f ms, before %.2f ms\n", n+1, rate, busy.P99, calm.P99)
		calm.Client, busy.Client, busy.CopyRate = "before", "while copying", rate
		r.Rounds = append(r.Rounds, round{Points: []point{calm, busy}})
	}
	least, mid, most := r.spread(func(rd round) float64 { return rd.Points[1].CopyRate })
	lines = append(lines, fmt.Sprintf("%-28s %5.0f / %5.0f / %5.0f   must >= %d %s", "catch-up, MB/s", least, mid, most, catchUpRate, verdict(mid >= catchUpRate)))
	least, mid, most = r.spread(byP99.ratio)
	return append(lines, fmt.Sprintf("%-28s %5.2f / %5.2f / %5.2f   must <= %d %s", "its p99 / before", least, mid, most, catchUpTail, verdict(mid <= catchUpTail))), nil
}

// follow starts the slave again and returns how fast it copies what the master had then, in
// MB/s.
func (p *pair) follow(ctx context.Context, s settings) (float64, error) {
	end, err := logEnd(p.broker.addr)
	if err != nil {
		return 0, err
	}
	if err := p.launchSlave(ctx, s); err != nil {
		return 0, err
	}
	var began time.Time
	var from int64
	for ctx.Err() == nil {
		at, err := logEnd(p.slaveAddr)
		switch {
		case err != nil:
			return 0, err
		case from == 0:
			from = at
		case began.IsZero() && at > from: // connected
			began, from = time.Now(), at
		case at >= end:
			return float64(at-from) / 1e6 / time.Since(began).Seconds(), nil
		}
		time.Sleep(2 * time.Millisecond)
	}
	return 0, context.Cause(ctx)
}

// logEnd returns where the commit log of a broker ends.
func logEnd(addr string) (int64, error) {
	const getBrokerRuntimeInfo = 28
	_, body, err := call(addr, getBrokerRuntimeInfo, nil)
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(body, `"commitLogMaxOffset":"`)
	text, _, _ := strings.Cut(rest, `"`)
	return strconv.ParseInt(text, 10, 64)
}

// launchPair starts rmqbroker as a master and as its slave.
func launchPair(ctx context.Context, s settings, role string) (*pair, error) {
	ports, err := freePorts(2)
	if err != nil {
		return nil, err
	}
	_, port, _ := net.SplitHostPort(ports[0])
	b, err := launchOurs(ctx, s, oursConf("ASYNC_FLUSH")+"brokerName=bench\nhaListenPort="+port+"\nbrokerRole="+role+"\n")
	if err != nil {
		return nil, err
	}
	p := &pair{peer: peer{role, b}, slaveAddr: ports[1]}
	err = os.WriteFile(filepath.Join(b.dir, "slave.conf"), []byte("brokerName=bench\nbrokerRole=SLAVE\nbrokerId=1\nhaListenPort=0\n"), 0o600)
	if err == nil {
		err = p.launchSlave(ctx, s)
	}
	if err == nil {
		err = p.join()
	}
	if err != nil {
		p.stop()
		return nil, err
	}
	return p, nil
}

func (p *pair) launchSlave(ctx context.Context, s settings) error {
	return p.slave.run(exec.CommandContext(ctx, s.rmqbroker, "-namesrv-listen", "none", "-n", p.broker.namesrv, "-listen", p.slaveAddr,
		"-fast-port=false", "-store", filepath.Join(p.broker.dir, "slave"), "-c", filepath.Join(p.broker.dir, "slave.conf")), "rmqbroker ready")
}

// launchJavaPair starts Apache's broker as a SYNC_MASTER and as its slave.
func launchJavaPair(ctx context.Context, s settings, version string) (*pair, error) {
	s.java.conf += "\nbrokerRole=SYNC_MASTER"
	b, _, err := launchJava(ctx, s, version, "ASYNC_FLUSH")
	if err != nil {
		return nil, err
	}
	p := &pair{peer: peer{version, b}}
	err = p.launchJavaSlave(ctx, s, version)
	if err == nil {
		err = p.join()
	}
	if err != nil {
		p.stop()
		return nil, err
	}
	return p, nil
}

func (p *pair) launchJavaSlave(ctx context.Context, s settings, version string) (err error) {
	if p.slaveAddr, err = brokerAddr(); err != nil {
		return err
	}
	return p.slave.runJavaBroker(ctx, s.java.launcher(version, p.broker.dir), apache.Broker{
		Name: "bench", Addr: p.slaveAddr, NameServer: p.broker.namesrv, Store: filepath.Join(p.broker.dir, "slave"),
		Settings: []string{"brokerId=1", "brokerRole=SLAVE"},
	})
}

// join creates the topic, and waits until the slave copies messages.
func (p *pair) join() error {
	if err := p.broker.createTopic(); err != nil {
		return err
	}
	if err := p.broker.firstSend(); err != nil {
		return err
	}
	end, err := logEnd(p.broker.addr)
	for deadline := time.Now().Add(60 * time.Second); err == nil && time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		var at int64
		if at, err = logEnd(p.slaveAddr); err == nil && at >= end {
			return nil
		}
	}
	return errors.Join(errors.New("the slave copies nothing"), err)
}
