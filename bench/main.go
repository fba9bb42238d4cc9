// Command mqbench compares the official Go client with this module's client. It
// runs them alternately, first against a null broker and then against
// cmd/rmqbroker:
//
//	go build -o bin/rmqbroker ./cmd/rmqbroker
//	cd bench && go run . -rmqbroker ../bin/rmqbroker
//
// or "make bench-peer". The null broker is a mode of this program that responds
// immediately and stores nothing. Differences there are due to the clients, and the
// required ratios ("must") apply there. With rmqbroker, the broker's own work is
// part of both clients' rates. -on selects the brokers.
//
// Broker and load are separate processes that are started again for every
// measurement. (The broker of a consumer, which must be filled first, is used for
// all rounds of its workload.) A sender warms up for a second and is then measured
// for the duration of -window. A consumer reads a filled topic from the start with
// a new group; the first tenth is its warm-up.
//
// A measurement only counts if the work was done: the number of acknowledged
// messages equals the increase of the queue offsets, every message of the filled
// topic has arrived, and no call has failed. One-way messages are not acknowledged,
// so their rate is that of the broker's offsets, which must reach the number of
// calls. If the host took more than 3 % of the machine's time during a round
// (-stolen), the round is repeated. The result is the ratio within a round; rates
// of different runs are not comparable.
//
// The cost of an idle consumer, and the time from a send to the handler, are
// measured with rmqbroker for both clients and compared with fixed limits.
//
// With -apache VERSIONS (make bench-java) it compares brokers, Apache's and
// rmqbroker, both with this module's client. The processes are kept for all rounds
// of a flush mode, after a warm-up that a JVM needs, and measurements alternate
// within every round. The ratios of rates, CPU per message, latency at a fixed
// rate, memory and startup time are printed next to the required values.
//
// With -grpc (make bench-grpc) the load is the official Java client for gRPC, and Apache's broker runs
// with its proxy. In each turn the client sends messages of 1 KiB, with 128 calls in flight. Then a simple
// consumer must receive and acknowledge each of them once. Rounds are not repeated.
//
// With -elected (make bench-elected) it compares a group of three that elects its master
// with a single broker, and with a DLedger group of Apache.
//
// With -replicas (make bench-replicas) it measures masters with one slave: how much
// waiting for the slave costs, what the slave needs, and how fast it catches up.
//
// "msg/s" is the rate in the measured window. "us CPU" is the user and system time
// per message of the load process, and of the broker. "allocs" and "bytes" are the
// heap allocations per message of the load process, and "writes" its write calls,
// almost all on sockets.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// settings of a run.
type settings struct {
	warmMiB   int64 // see warmMemory
	rmqbroker string
	dir       string
	window    time.Duration
	warmup    time.Duration
	rounds    int
	preload   int
	only      string
	on        []string
	stolen    float64 // percent of the machine's time that the host may take
	jsonFile  string
	idle      time.Duration
	grpc      bool
	java      javaSettings
}

func main() {
	if len(os.Args) > 1 {
		// The load or null broker of one measurement runs in its own process.
		if part := map[string]func([]string) error{"load": loadMain, "null": nullMain}[os.Args[1]]; part != nil {
			if err := part(os.Args[2:]); err != nil {
				fmt.Fprintf(os.Stderr, "mqbench %s: %v\n", os.Args[1], err)
				os.Exit(1)
			}
			return
		}
	}
	var s settings
	on := flag.String("on", onNull+","+onOurs, "brokers to use, comma-separated")
	flag.StringVar(&s.rmqbroker, "rmqbroker", "", "path of the rmqbroker binary (required for rmqbroker)")
	flag.StringVar(&s.dir, "dir", os.TempDir(), "directory for the data of brokers")
	flag.DurationVar(&s.window, "window", 2500*time.Millisecond, "duration of a sender's measurement")
	flag.DurationVar(&s.warmup, "warmup", time.Second, "duration of its warm-up")
	flag.IntVar(&s.rounds, "rounds", 5, "number of rounds per workload")
	flag.IntVar(&s.preload, "preload", 200_000, "number of messages for consumers")
	flag.StringVar(&s.only, "only", "", "only run workloads whose names contain one of these strings, comma-separated")
	flag.Float64Var(&s.stolen, "stolen", 3, "repeat a round if the host took more than this percentage of the machine's time")
	flag.StringVar(&s.jsonFile, "json", "", "also write all measurements to this file")
	versions := flag.String("apache", "", "compare rmqbroker with Apache's broker of these versions, comma-separated (see make bench-java)")
	flag.StringVar(&s.java.interop, "interop", "", "with -apache: path of the repository's interop directory")
	flag.StringVar(&s.java.heap, "heap", "1g", "with -apache: heap size of Apache's broker")
	conf := flag.String("javaconf", "", "with -apache: file with additional settings for its broker.conf")
	flag.DurationVar(&s.java.warm, "javawarm", 30*time.Second, "with -apache: minimum duration of the warm-up")
	flag.IntVar(&s.java.warmMin, "javawarmcount", 300_000, "with -apache: minimum number of messages in the warm-up")
	replicas := flag.Bool("replicas", false, "measure masters with a slave, also those of -apache (see make bench-replicas)")
	elected := flag.Bool("elected", false, "measure groups that elect their master, also those of -apache (see make bench-elected)")
	flag.BoolVar(&s.grpc, "grpc", false, "with -apache: compare under the official Java client for gRPC (see make bench-grpc)")
	flag.Int64Var(&s.warmMiB, "warmmem", 3072, "with -replicas and -elected: MiB of memory to use and free before each measurement")
	flag.DurationVar(&s.idle, "idle", 3*time.Second, "with -apache: time after the first message when idle memory is measured")
	flag.Parse()
	s.on = strings.Split(*on, ",")
	run := suite
	if *versions != "" {
		s.java.versions, run = strings.Split(*versions, ","), versus
	}
	if s.grpc {
		run = versusGRPC
	}
	if *elected {
		run = elections
	}
	if *replicas {
		run = replication
	}
	if *conf != "" {
		b, err := os.ReadFile(*conf)
		if err != nil {
			fmt.Fprintln(os.Stderr, "mqbench:", err)
			os.Exit(1)
		}
		s.java.conf = string(b)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, s); err != nil {
		fmt.Fprintln(os.Stderr, "mqbench:", err)
		os.Exit(1)
	}
}

// suite runs all selected workloads on all selected brokers and prints the ratios.
func suite(ctx context.Context, s settings) error {
	for _, kind := range s.on {
		if kind != onNull && kind != onOurs {
			return fmt.Errorf("-on %q: want %s or %s", kind, onNull, onOurs)
		}
		if kind == onOurs && s.rmqbroker == "" {
			return errors.New("-rmqbroker PATH is required; build it with: go build -o bin/rmqbroker ./cmd/rmqbroker")
		}
	}
	if s.rounds < 1 || s.preload < 1000 {
		return errors.New("-rounds must be at least 1 and -preload at least 1000")
	}
	if err := printMachine(s.dir); err != nil {
		return err
	}
	var all []report
	for _, kind := range s.on {
		ws := workloads
		if kind == onOurs {
			ws = slices.Concat(workloads, costWorkloads)
		}
		for _, w := range ws {
			if !selected(w.Name, s.only) {
				continue
			}
			r, err := runWorkload(ctx, s, kind, w)
			if err != nil {
				return fmt.Errorf("%s on %s: %w", w.Name, kind, err)
			}
			r.printSummary(s.stolen)
			all = append(all, r)
		}
	}
	if len(all) == 0 {
		return fmt.Errorf("no workload matches -only %q", s.only)
	}
	printRatios(all)
	if s.jsonFile == "" {
		return nil
	}
	b, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(s.jsonFile, b, 0o644)
}

func selected(name, only string) bool {
	if only == "" {
		return true
	}
	for part := range strings.SplitSeq(only, ",") {
		if strings.Contains(name, part) {
			return true
		}
	}
	return false
}

// runWorkload alternates the clients within every round, so that a slow period of
// the machine affects both.
func runWorkload(ctx context.Context, s settings, kind string, w workload) (report, error) {
	fmt.Printf("\n%s on %s: %s\n", w.Name, kind, w.Text)
	r := report{Workload: w.Name, Broker: kind, Must: w.Must, limits: w.limits}
	var filled *broker
	if w.Op == "consume" {
		w.Count = w.count(s, kind)
		var err error
		if filled, err = startBroker(ctx, s, kind, w); err != nil {
			return r, err
		}
		defer filled.stop()
		if kind == onOurs {
			if _, err := runLoad(ctx, s, filled, w.fill(s), "ours", 0); err != nil {
				return r, fmt.Errorf("filling the topic: %w", err)
			}
		}
	}
	one := func(client string) (point, error) {
		b := filled
		if b == nil {
			var err error
			if b, err = startBroker(ctx, s, kind, w); err != nil {
				return point{}, err
			}
			defer b.stop()
		}
		return runPoint(ctx, s, w, client, b, len(r.Rounds)+r.Dropped)
	}
	for len(r.Rounds) < s.rounds {
		var rd round
		for _, client := range clients {
			p, err := one(client)
			if err != nil {
				return r, fmt.Errorf("round %d, %s: %w", len(r.Rounds)+1, client, err)
			}
			rd.Points = append(rd.Points, p)
		}
		if rd.stolen() > s.stolen {
			if r.Dropped++; r.Dropped > 2*s.rounds {
				return r, fmt.Errorf("the machine is too busy: the host always takes more than %g %% of its time; see -stolen", s.stolen)
			}
			continue
		}
		r.Rounds = append(r.Rounds, rd)
		rd.print(len(r.Rounds))
	}
	return r, nil
}

// runPoint measures one client once.
func runPoint(ctx context.Context, s settings, w workload, client string, b *broker, n int) (point, error) {
	before, err := b.stored()
	if err != nil {
		return point{}, err
	}
	p, err := runLoad(ctx, s, b, w, client, n)
	if err != nil {
		return p, err
	}
	after, err := b.stored()
	// Brokers that answer after a flush or a commit update their queues in the background.
	for ended := time.Now(); err == nil && w.Op != "consume" && after-before < p.Total && time.Since(ended) < 2*time.Second; {
		time.Sleep(10 * time.Millisecond)
		if after, err = b.stored(); after-before >= p.Total {
			fmt.Printf("  the queues were complete %v after the last answer\n", time.Since(ended).Round(time.Millisecond))
		}
	}
	if err != nil {
		return p, err
	}
	if w.Op != "consume" && after-before != p.Total {
		return p, fmt.Errorf("%d messages were acknowledged, but the queues grew by %d", p.Total, after-before)
	}
	return p, nil
}

// runLoad runs the load in its own process and returns its result.
func runLoad(ctx context.Context, s settings, b *broker, w workload, client string, n int) (p point, err error) {
	self, err := os.Executable()
	if err != nil {
		return p, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+s.window)
	defer cancel()
	j := job{
		Client: client, Work: w, NameServer: b.namesrv, Broker: b.addr, Group: fmt.Sprintf("bench_%s_%d", client, n),
		Warmup: s.warmup, Window: s.window, BrokerPID: b.pid(),
	}
	if w.Op == "consume" && w.Count == 0 {
		j.Work.Count = s.preload
	}
	arg, err := json.Marshal(j)
	if err != nil {
		return p, err
	}
	cmd := exec.CommandContext(ctx, self, "load", string(arg))
	cmd.Env = append(os.Environ(), "ROCKETMQ_GO_LOG_LEVEL=fatal", "HOME="+b.dir)
	var diag strings.Builder
	cmd.Stderr = &diag
	out, err := cmd.Output()
	if err != nil {
		return p, fmt.Errorf("load process: %w: %s", err, strings.TrimSpace(diag.String()))
	}
	if err := json.Unmarshal(out, &p); err != nil {
		return p, fmt.Errorf("load process printed %q: %w", out, err)
	}
	return p, nil
}
