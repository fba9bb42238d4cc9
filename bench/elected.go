package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

// groupOfDLedger is the required rate of our group / Apache's, with 128 senders.
const groupOfDLedger = 6

// groupLoads are the numbers of senders, and the required rates of a group / a single broker.
var groupLoads = []struct {
	senders int
	must    float64
}{{128, 0.5}, {16, 0.4}, {1, 0.3}}

// A group is three brokers that elect their master. The broker of peer is that master.
type group struct {
	peer
	members map[string]*process // by address
}

func (g *group) stop() {
	for _, m := range g.members {
		m.end()
	}
	g.broker.names.end()
	_ = os.RemoveAll(g.broker.dir)
}

// elections compares elected groups with single brokers, and with Apache's DLedger groups.
func elections(ctx context.Context, s settings) error {
	if s.rmqbroker == "" {
		return errors.New("-rmqbroker PATH is required; use make bench-elected")
	}
	if err := printMachine(s.dir); err != nil {
		return err
	}
	var lines []string
	compare := func(flush, version string, senders int, must float64) error {
		name := fmt.Sprintf("%s/%d/single", flush, senders)
		if version != "" {
			name = fmt.Sprintf("%s/%d/dledger-%s", flush, senders, version)
		}
		if !selected(name, s.only) {
			return nil
		}
		r, err := compareGroup(ctx, s, workload{Name: name, Op: "send", Workers: senders, Body: 1024}, flush, version)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		least, mid, most := r.spread(func(rd round) float64 { return rd.Points[0].Rate / rd.Points[1].Rate })
		lines = append(lines, fmt.Sprintf("%-32s %5.2f / %5.2f / %5.2f   must >= %g %s", name, least, mid, most, must, verdict(mid >= must)))
		return nil
	}
	for _, flush := range []string{"SYNC_FLUSH", "ASYNC_FLUSH"} {
		for _, l := range groupLoads {
			if err := compare(flush, "", l.senders, l.must); err != nil {
				return err
			}
		}
	}
	for _, version := range s.java.versions { // DLedger never waits for the disk
		if err := compare("ASYNC_FLUSH", version, 128, groupOfDLedger); err != nil {
			return err
		}
	}
	fmt.Println("\nflush mode/senders/rival; our group / the rival per round: min / median / max")
	for _, l := range lines {
		fmt.Println(l)
	}
	return nil
}

// compareGroup measures our group and a rival in turns: a DLedger group of the version, or our
// single broker if that is empty.
func compareGroup(ctx context.Context, s settings, w workload, flush, version string) (r report, err error) {
	fmt.Printf("\n%s: %d senders, 1 KiB\n", w.Name, w.Workers)
	ours, err := launchGroup(ctx, s, flush, "")
	if err != nil {
		return r, err
	}
	defer ours.stop()
	rival := &group{peer: peer{name: "single"}}
	if version == "" {
		if rival.broker, err = launchOurs(ctx, s, oursConf(flush)); err == nil {
			defer rival.broker.stop()
			err = rival.broker.createTopic()
		}
	} else if rival, err = launchGroup(ctx, s, flush, version); err == nil {
		defer rival.stop()
		err = warm(ctx, s, rival.peer, w)
	}
	if err != nil {
		return r, err
	}
	for n := range s.rounds {
		var rd round
		for _, g := range []*group{ours, rival} {
			before := g.followersCPU()
			pt, err := runPoint(ctx, s, w, "ours", g.broker, n)
			if err != nil {
				return r, fmt.Errorf("%s: %w", g.name, err)
			}
			fmt.Printf("  round %d  %-8s %8.0f msg/s  CPU per message: master %6.2f us, followers %6.2f us, client %6.2f us\n",
				n+1, g.name, pt.Rate, pt.BrokerCPU, float64((g.followersCPU()-before).Microseconds())/float64(pt.Total), pt.CPU)
			rd.Points = append(rd.Points, pt)
		}
		r.Rounds = append(r.Rounds, rd)
	}
	return r, nil
}

func (g *group) followersCPU() (sum time.Duration) {
	for addr, m := range g.members {
		if addr != g.broker.addr {
			sum += processCPU(m.pid())
		}
	}
	return sum
}

// launchGroup starts our name server and three members, which are Apache's if version is not empty.
func launchGroup(ctx context.Context, s settings, flush, version string) (*group, error) {
	b, err := newBroker(s)
	if err != nil {
		return nil, err
	}
	b.names = &process{} // its broker stays idle
	err = b.names.run(exec.CommandContext(ctx, s.rmqbroker, "-namesrv-listen", b.namesrv, "-listen", b.addr, "-store", filepath.Join(b.dir, "names")), "rmqbroker ready")
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(b.dir))
	}
	g := &group{peer: peer{"group", b}, members: map[string]*process{}}
	ports, err := freePorts(3)
	for i := 0; i < len(ports) && err == nil; i++ {
		conf := fmt.Sprintf("%sdLegerSelfId=n%d\ndLegerPeers=n0-%s;n1-%s;n2-%s\n", oursConf(flush), i, ports[0], ports[1], ports[2])
		err = g.launchMember(ctx, s, version, conf)
	}
	if err == nil {
		err = g.findMaster()
	}
	if err == nil {
		err = b.createTopic()
	}
	if err != nil {
		g.stop()
		return nil, err
	}
	return g, nil
}

func (g *group) launchMember(ctx context.Context, s settings, version, conf string) error {
	addr, err := brokerAddr()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(g.broker.dir, "member-")
	if err != nil {
		return err
	}
	config := apache.Broker{Name: "bench", Addr: addr, NameServer: g.broker.namesrv, Store: filepath.Join(dir, "store"), Settings: []string{
		conf, "enableDLegerCommitLog=true", "dLegerGroup=bench",
	}}
	p := &process{}
	if version == "" {
		err = p.runOurMember(ctx, s, dir, config)
	} else {
		g.name = version
		// Three JVMs that warm up would refuse sends.
		config.Settings = append(config.Settings, "waitTimeMillsInSendQueue=3000", s.java.conf)
		err = p.runJavaBroker(ctx, s.java.launcher(version, dir), config)
	}
	if err != nil {
		return err
	}
	g.members[addr] = p
	return nil
}

func (p *process) runOurMember(ctx context.Context, s settings, dir string, config apache.Broker) error {
	lines, err := config.Config()
	if err != nil {
		return err
	}
	file := filepath.Join(dir, "broker.conf")
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		return err
	}
	return p.run(exec.CommandContext(ctx, s.rmqbroker, "-namesrv-listen", "none", "-c", file), "rmqbroker ready")
}

// findMaster waits until the name server lists a master and two slaves.
func (g *group) findMaster() error {
	const getBrokerClusterInfo = 106
	complete := regexp.MustCompile(`\{"?0"?:"([^"]+)"(,"?\d"?:"[^"]+"){2}\}`)
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		_, info, err := call(g.broker.namesrv, getBrokerClusterInfo, nil)
		if err != nil {
			return err
		}
		if m := complete.FindStringSubmatch(info); m != nil {
			g.broker.addr, g.broker.process = m[1], *g.members[m[1]]
			return nil
		}
	}
	return errors.New("the group has not elected a master")
}
