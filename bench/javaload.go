package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

const grpcClientVersion = "5.2.0"

// A javaLoad is the JVM of interop/grpc/java/Load.java. It serves all brokers, so it is equally warm for each.
type javaLoad struct {
	cmd    *exec.Cmd
	orders io.Writer
	counts io.Reader
}

func startJavaLoad(ctx context.Context, s settings, home string) (*javaLoad, error) {
	jars, err := s.java.fetchPOM("grpc/java/pom.xml", "grpc-java-", grpcClientVersion)
	if err != nil {
		return nil, err
	}
	l := &javaLoad{cmd: exec.CommandContext(ctx, "java", "-Duser.home="+home, "-Drocketmq.log.level=WARN", "-cp", jars,
		"-Xms512m", "-Xmx512m", "-XX:+UseParallelGC", filepath.Join(s.java.interop, "grpc/java/Load.java"),
		topic, fmt.Sprint(s.window.Milliseconds()))}
	l.cmd.Stderr = os.Stderr
	if l.orders, err = l.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if l.counts, err = l.cmd.StdoutPipe(); err != nil {
		return nil, err
	}
	return l, l.cmd.Start()
}

func (l *javaLoad) stop() {
	_ = l.cmd.Process.Kill()
	_ = l.cmd.Wait()
}

func (l *javaLoad) measure(op string, b *broker) (p point, err error) {
	stolenBefore, totalBefore := stolenTime()
	server, client, start := processCPU(b.pid()), processCPU(l.cmd.Process.Pid), time.Now()
	if _, err = fmt.Fprintln(l.orders, op, b.grpc); err == nil {
		_, err = fmt.Fscanln(l.counts, &p.Total)
	}
	if err != nil {
		return p, fmt.Errorf("the Java client failed: %w", err)
	}
	n := float64(p.Total)
	p.Rate = n / time.Since(start).Seconds()
	p.BrokerCPU = float64((processCPU(b.pid()) - server).Microseconds()) / n
	p.CPU = float64((processCPU(l.cmd.Process.Pid) - client).Microseconds()) / n
	stolen, total := stolenTime()
	p.Stolen = 100 * (stolen - stolenBefore) / max(total-totalBefore, 1)
	return p, nil
}
