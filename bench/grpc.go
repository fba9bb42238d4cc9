package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

// grpcGoal is the required ratio of our rates to Apache's.
const grpcGoal = 3

// grpcOps are the steps of a turn. The second consumes what the first has sent.
var grpcOps = [...]string{"send", "receive"}

// versusGRPC compares rmqbroker with Apache's broker and proxy under the official Java client for gRPC.
func versusGRPC(ctx context.Context, s settings) error {
	if s.rmqbroker == "" || s.java.interop == "" || len(s.java.versions) != 1 || s.rounds < 1 {
		return errors.New("-rmqbroker PATH, -interop DIR, one version in -apache and a round are required; use make bench-grpc")
	}
	if err := printMachine(s.dir); err != nil {
		return err
	}
	fmt.Printf("Java client %s without TLS; Apache's broker and proxy in one JVM, heap %s\n", apache.GRPCClientVersion, s.java.heap)
	s.java.conf = "waitTimeMillsInSendQueue=10000\n" + s.java.conf // or a cold JVM rejects messages
	peers, err := launch(ctx, s, "ASYNC_FLUSH")
	if err != nil {
		return err
	}
	defer stopAll(peers)
	apache, ours := peers[0], peers[1]
	const updateAndCreateGroup = 200 // Apache's proxy does not create the group of Load.java
	if _, _, err := callBody(apache.broker.addr, updateAndCreateGroup, nil, []byte(`{"groupName":"bench"}`)); err != nil {
		return err
	}
	load, err := startJavaLoad(ctx, s, apache.broker.dir)
	if err != nil {
		return err
	}
	defer load.stop()
	if err := load.warm(apache, s.java.warm); err != nil {
		return err
	}
	if err := load.warm(ours, s.java.warm/6); err != nil { // the client is warm by now
		return err
	}
	reports, err := load.rounds(peers, s.rounds)
	if err != nil {
		return err
	}
	fmt.Print("\n", table(append(reports[:], loadedMemory(peers))))
	return nil
}

func (l *javaLoad) warm(p peer, d time.Duration) error {
	for start := time.Now(); ; {
		if _, err := l.turn("warm-up", p); err != nil || time.Since(start) >= d {
			return err
		}
	}
}

// rounds alternates the brokers within every round.
func (l *javaLoad) rounds(peers []peer, n int) (reports [len(grpcOps)]report, err error) {
	for i, op := range grpcOps {
		reports[i] = report{Workload: op, Rounds: make([]round, n), goals: faster(grpcGoal)}
	}
	for r := range n {
		for _, p := range peers {
			points, err := l.turn(fmt.Sprint("round ", r+1), p)
			if err != nil {
				return reports, err
			}
			for i, pt := range points {
				reports[i].Rounds[r].Points = append(reports[i].Rounds[r].Points, pt)
			}
		}
	}
	return reports, nil
}

// turn measures and prints each step with one broker.
func (l *javaLoad) turn(label string, p peer) (points []point, err error) {
	for _, op := range grpcOps {
		pt, err := l.measure(op, p.broker)
		if err != nil {
			return nil, fmt.Errorf("%s, %s, %s: %w", label, p.name, op, err)
		}
		fmt.Printf("  %s  %-6s %-7s %6.0f msg/s  CPU per message: server %6.1f us, client %6.1f us  host took %.0f %%\n",
			label, p.name, op, pt.Rate, pt.BrokerCPU, pt.CPU, pt.Stolen)
		points = append(points, pt)
	}
	return points, nil
}
