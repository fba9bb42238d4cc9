package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

// javaSettings configures Apache's broker.
type javaSettings struct {
	versions []string
	interop  string // the repository's interop directory, with the Java programs
	heap     string
	conf     string // additional lines of broker.conf
	warm     time.Duration
	warmMin  int
}

// launcher returns the launcher for a version, with its files in dir.
func (j javaSettings) launcher(version, dir string) apache.Launcher {
	return apache.Launcher{Release: version, Home: dir, Heap: j.heap, Benchmark: true}
}

// launchJava starts Apache's name server and broker. started is when the broker's
// process was started, after the name server.
func launchJava(ctx context.Context, s settings, version, flush string) (b *broker, started time.Time, err error) {
	if b, err = newBroker(s); err != nil {
		return nil, started, err
	}
	launcher := s.java.launcher(version, b.dir)
	names, err := launcher.NameServer(ctx, b.namesrv)
	if err == nil {
		b.names, err = startServer(ctx, javaCommand(ctx, names), names.Ready)
	}
	if err != nil {
		return nil, started, errors.Join(err, os.RemoveAll(b.dir))
	}
	server, err := b.javaBroker(ctx, s, launcher, flush)
	if err == nil {
		started = time.Now()
		err = b.run(ctx, javaCommand(ctx, server), server.Ready)
	}
	if err != nil {
		stopServer(b.names)
		return nil, started, errors.Join(err, os.RemoveAll(b.dir))
	}
	return b, started, nil
}

// javaBroker prepares Apache's broker.
func (b *broker) javaBroker(ctx context.Context, s settings, launcher apache.Launcher, flush string) (apache.Server, error) {
	config := apache.Broker{Name: "bench", Addr: b.addr, NameServer: b.namesrv, Store: filepath.Join(b.dir, "store"), Settings: []string{
		"autoCreateTopicEnable=false", "traceOn=false", "slaveReadEnable=false", "flushDiskType=" + flush, s.java.conf,
	}}
	return launcher.Broker(ctx, config)
}

// javaCommand returns the command of one of Apache's servers, which is killed when ctx ends.
func javaCommand(ctx context.Context, server apache.Server) *exec.Cmd {
	cmd := exec.CommandContext(ctx, server.Cmd.Path, server.Cmd.Args[1:]...)
	cmd.Dir = server.Cmd.Dir
	cmd.Env = server.Cmd.Env
	return cmd
}

// firstSend sends messages to a broker, without a client, until the first one is
// acknowledged.
func (b *broker) firstSend() error {
	const updateAndCreateTopic, sendMessage = 17, 10
	deadline := time.Now().Add(60 * time.Second)
	for {
		_, _, err := call(b.addr, updateAndCreateTopic, map[string]string{
			"topic": "First", "defaultTopic": "TBW102", "readQueueNums": "1", "writeQueueNums": "1", "perm": "6",
			"topicFilterType": "SINGLE_TAG", "topicSysFlag": "0", "order": "false",
		})
		if err == nil {
			_, _, err = callBody(b.addr, sendMessage, map[string]string{
				"producerGroup": "first", "topic": "First", "defaultTopic": "TBW102", "defaultTopicQueueNums": "1", "queueId": "0",
				"sysFlag": "0", "bornTimestamp": strconv.FormatInt(time.Now().UnixMilli(), 10), "flag": "0", "properties": "",
				"reconsumeTimes": "0", "unitMode": "false", "batch": "false",
			}, []byte("first"))
		}
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("no send was acknowledged in 60 s: %w", err)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// memory returns the resident memory of a process, and the part of it that is not
// mapped files, in MiB; 0 without /proc.
func memory(pid int) (resident, anonymous float64) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return 0, 0
	}
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if len(f) < 2 {
			continue
		}
		kib, _ := strconv.ParseFloat(f[1], 64)
		switch f[0] {
		case "VmRSS:":
			resident = kib / 1024
		case "RssAnon:":
			anonymous = kib / 1024
		}
	}
	return resident, anonymous
}
