package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

// A javaLoad is the JVM of a Java client. It serves all brokers and rounds, so it is equally warm for each.
type javaLoad struct {
	cmd    *exec.Cmd
	orders io.Writer
	counts *bufio.Reader
}

// startGRPCLoad starts the client for gRPC.
func startGRPCLoad(ctx context.Context, s settings, home string) (*javaLoad, error) {
	jars, err := apache.ClassPath(ctx, apache.GRPCClient()...)
	if err != nil {
		return nil, err
	}
	return startJVM(ctx, home, jars, filepath.Join(s.java.interop, "grpc/java/ProxyLoad.java"))
}

// startRemotingLoad starts Apache's classic client.
func startRemotingLoad(ctx context.Context, s settings, home string) (*javaLoad, error) {
	jars, err := apache.ClassPath(ctx, apache.RocketMQ("tools", s.java.versions[0]))
	if err != nil {
		return nil, err
	}
	return startJVM(ctx, home, jars, filepath.Join(s.java.interop, "java/bench/Load.java"))
}

func startJVM(ctx context.Context, home, jars string, args ...string) (l *javaLoad, err error) {
	l = &javaLoad{cmd: exec.CommandContext(ctx, "java", "-Duser.home="+home, "-Drocketmq.log.level=WARN", "-cp", jars,
		"-Xms512m", "-Xmx512m", "-XX:+UseParallelGC")}
	l.cmd.Args = append(l.cmd.Args, args...)
	l.cmd.Stderr = os.Stderr
	if l.orders, err = l.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := l.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	l.counts = bufio.NewReader(out)
	return l, l.cmd.Start()
}

func (l *javaLoad) stop() {
	_ = l.cmd.Process.Kill()
	_ = l.cmd.Wait()
}

// run does what a load process does with a job. Load.java describes the lines that are exchanged.
func (l *javaLoad) run(j job) (p point, err error) {
	w := j.Work
	_, err = fmt.Fprintln(l.orders, w.Op, j.NameServer, w.topic(), j.Group, cmp.Or(w.Tag, "*"),
		w.Workers, w.Inflight, w.Body, w.Count, j.Warmup.Milliseconds(), j.Window.Milliseconds(), w.Keys, w.Handling.Milliseconds(), w.Rate, j.Ready)
	var marks []sample
	for err == nil {
		var line string
		line, err = l.counts.ReadString('\n')
		switch word, rest, _ := strings.Cut(strings.TrimSpace(line), " "); word {
		case "mark":
			m := sample{cpu: processCPU(l.cmd.Process.Pid), broker: processCPU(j.BrokerPID)}
			m.stolen, m.machine = stolenTime()
			var nanos int64
			_, err = fmt.Sscan(rest, &m.count, &nanos)
			m.at = time.Unix(0, nanos)
			marks = append(marks, m)
		case "done":
			if len(marks) != 2 {
				return p, fmt.Errorf("the Java client has marked %d ends of its window", len(marks))
			}
			if p = between(marks[0], marks[1]); w.Via == viaGRPC && w.readsBacklog() {
				p.From, p.To = marks[0].at.UnixMilli(), marks[1].at.UnixMilli()
			}
			if w.Op == "lite" {
				_, err = fmt.Sscan(rest, &p.Total, &p.P50, &p.P99)
			} else {
				_, err = fmt.Sscan(rest, &p.Total)
			}
			return p, err
		case "failed":
			err = errors.New(rest)
		}
	}
	return p, fmt.Errorf("the Java client failed: %w", err)
}
