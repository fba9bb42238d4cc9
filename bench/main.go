// Command mqbench measures this module's client and broker against others. The bench-* targets of
// the Makefile run it, and docs/reference/PERFORMANCE.md describes the method and the tables.
//
// By default (make bench-peer) it compares the official Go client with ours, on a null broker and
// on rmqbroker. With -apache VERSIONS (make bench-java) it compares Apache's broker with rmqbroker,
// with -nats (make bench-nats) NATS JetStream, and with -base (compare.sh) another commit. These
// four save their results, from which "mqbench docs" (make bench-docs) writes tables and charts.
//
// With -network (make bench-network) it compares our client with the official Go client and Apache's Java
// client, at Apache's broker behind a relay that delays both directions. This result is saved, too. To
// tune a client, keep a warm broker running with -serve FILE, and measure with -attach FILE -clients ours.
// The rows of ordered consumers are saved separately, so that -only ordered can replace them. So are those
// at Apache's proxy, which has servers of its own: -only proxy measures them alone, also with -serve and -attach.
// The same goes for -only breadth: starts, many topics, Pop and large bodies, compared with the official Go client.
//
// With -lite (make bench-lite) it compares our consumer of lite topics, over remoting and over gRPC, with
// Java's at Apache's broker and proxy. This result is saved.
//
// With -switch DIR (make bench-switch) it compares two builds of itself that use only the official API for
// their loads: DIR/official has that client, and DIR/ours has contrib/clientgo in its place. This result is saved.
//
// -only selects workloads, and -cpuprofiles saves a profile of each load process. Such runs do not replace the
// saved results, apart from the cases above. compare.sh OLD NEW builds client and broker of two commits and
// runs them in turns. It fails if a workload is slower in every round, and by more than 5 % in the median.
//
// Memory is used and freed before each measurement, because its first use is slow on a virtual machine. The CPU
// time of servers is read in steps of 10 ms. A full run needs 20 GB of disk.
//
// "msg/s" is the rate in the measured window. "us CPU" is the user and system time
// per message of the load process, and of the broker. "allocs" and "bytes" are the
// heap allocations per message of the load process, and "writes" its write calls,
// almost all on sockets.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// settings of a run.
type settings struct {
	warmMiB    int64 // see warmMemory
	rmqbroker  string
	dir        string
	window     time.Duration
	warmup     time.Duration
	rounds     int
	preload    int
	only       string
	on         []string
	stolen     float64 // percent of the machine's time that the host may take
	mqbench    string  // this program
	base       string
	builds     string // directory of the two programs of -switch
	results    string
	command    string
	commit     string
	profiles   string
	idleWindow time.Duration
	idle       time.Duration
	java       javaSettings
	network    networkSettings
}

// subcommands are the processes of a measurement, and the generator of the documentation.
var subcommands = map[string]func([]string) error{"load": loadMain, "null": nullMain, "nats": natsMain, "docs": docsMain}

func main() {
	var err error
	if len(os.Args) > 1 && subcommands[os.Args[1]] != nil {
		err = subcommands[os.Args[1]](os.Args[2:])
	} else {
		err = benchMain()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "mqbench:", err)
		os.Exit(1)
	}
}

func benchMain() (err error) {
	var s settings
	if s.mqbench, err = os.Executable(); err != nil {
		return err
	}
	on := flag.String("on", onNull+","+onOurs, "brokers to use, comma-separated")
	flag.StringVar(&s.rmqbroker, "rmqbroker", "", "path of the rmqbroker binary (required for rmqbroker)")
	flag.StringVar(&s.dir, "dir", os.TempDir(), "directory for the data of brokers")
	flag.DurationVar(&s.window, "window", time.Second, "duration of a sender's measurement")
	flag.DurationVar(&s.warmup, "warmup", 250*time.Millisecond, "duration of its warm-up")
	flag.IntVar(&s.rounds, "rounds", 5, "number of rounds per workload")
	flag.IntVar(&s.preload, "preload", 200_000, "number of messages for consumers")
	flag.StringVar(&s.only, "only", "", "only run workloads whose names contain one of these strings, comma-separated")
	flag.Float64Var(&s.stolen, "stolen", 3, "repeat a round if the host took more than this percentage of the machine's time")
	flag.StringVar(&s.results, "results", "", "save the table and all measurements in this directory")
	flag.StringVar(&s.command, "command", strings.Join(os.Args, " "), "command to name in the results")
	flag.StringVar(&s.commit, "commit", "unknown", "commit to name in the results")
	flag.StringVar(&s.profiles, "cpuprofiles", "", "save a CPU profile of each load process in this directory")
	flag.DurationVar(&s.idleWindow, "idlewindow", 30*time.Second, "duration of the one measurement of an idle consumer; should include its periodic work")
	flag.StringVar(&s.base, "base", "", "compare with the mqbench and rmqbroker in this directory (see compare.sh)")
	nats := flag.Bool("nats", false, "compare with NATS JetStream (see make bench-nats)")
	versions := flag.String("apache", "", "compare rmqbroker with Apache's broker of these versions, comma-separated (see make bench-java)")
	flag.StringVar(&s.java.interop, "interop", "", "with -apache: path of the repository's interop directory")
	flag.StringVar(&s.java.heap, "heap", "1g", "with -apache: heap size of Apache's broker")
	conf := flag.String("javaconf", "", "with -apache: file with additional settings for its broker.conf")
	flag.DurationVar(&s.java.warm, "javawarm", 30*time.Second, "with -apache: minimum duration of the warm-up")
	flag.IntVar(&s.java.warmMin, "javawarmcount", 300_000, "with -apache: minimum number of messages in the warm-up")
	network := flag.Bool("network", false, "with -apache: compare clients at its broker behind a delaying relay (see make bench-network)")
	lite := flag.Bool("lite", false, "compare consumers of lite topics at Apache's broker and proxy (see make bench-lite)")
	flag.StringVar(&s.builds, "switch", "", "with -apache: compare the programs official and ours in this directory (see make bench-switch)")
	candidates := flag.String("clients", strings.Join(networkClients, ","), "with -network: clients to measure, comma-separated")
	flag.DurationVar(&s.network.sustain, "sustain", time.Minute, "with -network: duration of the sustained load")
	flag.StringVar(&s.network.serve, "serve", "", "with -network: only warm up the broker, describe it in this file, and keep it until interrupted")
	flag.StringVar(&s.network.attach, "attach", "", "with -network: use the broker that -serve has described in this file")
	flag.Int64Var(&s.warmMiB, "warmmem", 1024, "MiB of memory to use and free before each measurement")
	flag.DurationVar(&s.idle, "idle", 3*time.Second, "with -apache: time after the first message when idle memory is measured")
	flag.Parse()
	s.on = strings.Split(*on, ",")
	if err := s.check(flag.Args()); err != nil {
		return err
	}
	run := suite
	if *nats {
		run = versusNATS
	}
	if s.base != "" {
		run = compareBuilds
	}
	if *versions != "" {
		s.java.versions, run = strings.Split(*versions, ","), versus
	}
	if *network {
		s.network.clients, run = strings.Split(*candidates, ","), behindNetwork
	}
	if *lite {
		run = liteTopics
	}
	if s.builds != "" {
		run = switched
	}
	if *conf != "" {
		b, err := os.ReadFile(*conf)
		if err != nil {
			return err
		}
		s.java.conf = string(b)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return reason(ctx, run(ctx, s))
}

// reason returns why a run failed. A signal kills the child processes, which would look like a crash.
func reason(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// check rejects settings that no benchmark can run with, and args that are left after the flags.
func (s settings) check(args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("unexpected argument %q; select workloads with -only NAME,NAME", args[0])
	}
	if s.window <= 0 || s.idleWindow <= 0 {
		return errors.New("-window and -idlewindow must be positive")
	}
	if s.rmqbroker == "" && !slices.Equal(s.on, []string{onNull}) {
		return errors.New("-rmqbroker PATH is required; build it with: go build -o bin/rmqbroker ./cmd/rmqbroker")
	}
	if s.rounds < 1 || s.preload < 1000 {
		return errors.New("-rounds must be at least 1 and -preload at least 1000")
	}
	return nil
}
