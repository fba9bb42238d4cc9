package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

// A broker is a running broker with a name server and an empty store.
type broker struct {
	process   *proc.Process // nil with -attach
	program   string
	pid       int
	dir       string
	namesrv   string
	addr      string
	topic     string        // empty means the default
	topicType string        // empty means none, or NORMAL behind a proxy
	topics    int           // see [topicNames]
	queues    int           // queues of the topic
	names     *proc.Process // process of the name server, if separate
	proxy     *proxy        // in front of it; nil: none
	nats      bool          // speaks the protocol of NATS
}

// The kinds of brokers.
const (
	onNATS = "nats"
	onNull = "null"
	onOurs = "rmqbroker"
)

// startBroker starts a broker whose topic is ready for a workload.
func startBroker(ctx context.Context, s settings, kind string, w workload) (b *broker, err error) {
	switch kind {
	case onNATS:
		return launchNATS(ctx, s)
	case onNull:
		b, err = launchNull(ctx, s, w)
	default:
		b, err = launchOurs(ctx, s, "")
	}
	if err != nil {
		return nil, err
	}
	if w.Queues > 0 {
		b.queues = w.Queues
	}
	err = b.createTopic()
	if fill := w.fill(s); err == nil && kind == onOurs && fill.Count > 0 {
		_, err = runLoad(ctx, s, b, fill, "ours", 0)
	}
	if err != nil {
		b.stop()
		return nil, err
	}
	return b, nil
}

// launchOurs starts rmqbroker with additional settings and waits until it is ready. Unless they
// say otherwise, it uses ASYNC_FLUSH, like the brokers and the earlier commits that it is compared with.
func launchOurs(ctx context.Context, s settings, conf string) (*broker, error) {
	b, err := newBroker(s)
	if err != nil {
		return nil, err
	}
	if !strings.Contains(conf, "flushDiskType=") {
		conf = "flushDiskType=ASYNC_FLUSH\n" + conf
	}
	file := filepath.Join(b.dir, "broker.conf")
	err = os.WriteFile(file, []byte(conf), 0o600)
	if err == nil {
		args := []string{"-namesrv-listen", b.namesrv, "-listen", b.addr, "-store", filepath.Join(b.dir, "store"), "-c", file}
		err = b.run(ctx, exec.CommandContext(ctx, s.rmqbroker, args...), "rmqbroker ready")
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(b.dir))
	}
	return b, nil
}

// launchNull starts the null broker, which is this program.
func launchNull(ctx context.Context, s settings, w workload) (*broker, error) {
	b, err := newBroker(s)
	if err != nil {
		return nil, err
	}
	count := 0
	if w.Op == "consume" {
		count = w.count(s, onNull)
	}
	err = b.run(ctx, exec.CommandContext(ctx, s.mqbench, "null", b.namesrv, b.addr, strconv.Itoa(count), strconv.Itoa(w.Body)), "null broker ready")
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(b.dir))
	}
	return b, nil
}

// newBroker creates a directory and selects addresses.
func newBroker(s settings) (*broker, error) {
	addrs, err := freeAddrs(2)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(s.dir, "mqbench-")
	return &broker{dir: dir, namesrv: addrs[0], addr: addrs[1], queues: queues}, err
}

// stop stops the processes and removes their data.
func (b *broker) stop() {
	if b.proxy != nil {
		stopServer(b.proxy.process)
	}
	stopServer(b.process)
	stopServer(b.names)
	_ = os.RemoveAll(b.dir)
}

// run starts the broker's process, and waits until it is ready.
func (b *broker) run(ctx context.Context, cmd *exec.Cmd, ready string) (err error) {
	if b.process, err = startServer(ctx, cmd, ready); err != nil {
		return err
	}
	b.program, b.pid = filepath.Base(cmd.Path), b.process.Pid
	return nil
}

// startServer returns when a line of the server's output contains ready.
func startServer(ctx context.Context, cmd *exec.Cmd, ready string) (*proc.Process, error) {
	cmd.Stderr = os.Stderr
	return proc.StartReady(ctx, cmd, ready, time.Minute)
}

func stopServer(p *proc.Process) {
	if p != nil {
		_ = p.Stop(syscall.SIGTERM, 15*time.Second) // a JVM ends with the status of its signal
	}
}

// withTopicsOf returns the same broker with the topics of a workload.
func (b *broker) withTopicsOf(w workload) *broker {
	with := *b
	with.topic, with.topics, with.queues = w.Topic, w.Topics, w.Queues
	return &with
}

func (b *broker) topicNames() []string { return topicNames(cmp.Or(b.topic, topic), b.topics) }

// createTopic creates the topic, or each of several.
func (b *broker) createTopic() error {
	for _, name := range b.topicNames() {
		if err := b.create(name); err != nil {
			return err
		}
	}
	return nil
}

// create creates a topic and waits until the name server knows it, so that
// no client starts with default queues.
func (b *broker) create(topic string) error {
	const updateAndCreateTopic, getRouteInfoByTopic = 17, 105
	n := strconv.Itoa(b.queues)
	fields := map[string]string{
		"topic": topic, "defaultTopic": "TBW102", "readQueueNums": n, "writeQueueNums": n, "perm": "6",
		"topicFilterType": "SINGLE_TAG", "topicSysFlag": "0", "order": "false",
	}
	if b.proxy != nil || b.topicType != "" {
		fields["attributes"] = "+message.type=" + cmp.Or(b.topicType, "NORMAL")
	}
	_, _, err := call(b.addr, updateAndCreateTopic, fields)
	for end := time.Now().Add(40 * time.Second); err == nil; time.Sleep(5 * time.Millisecond) {
		var route string
		if _, route, err = call(b.namesrv, getRouteInfoByTopic, map[string]string{"topic": topic}); err == nil &&
			strings.Contains(route, `"writeQueueNums":`+n) {
			return nil
		}
		if time.Now().Before(end) {
			err = nil
		}
	}
	return fmt.Errorf("create topic %s: %w", topic, err)
}

// stored returns the number of messages that have been stored in the topics.
func (b *broker) stored() (total int64, err error) {
	if b.nats {
		return natsStored(b.addr)
	}
	ends, err := b.ends()
	for _, n := range ends {
		total += n
	}
	return total, err
}

// ends returns the offset of the next message in each queue, topic by topic.
func (b *broker) ends() ([]int64, error) {
	conn, err := net.DialTimeout("tcp", b.addr, 5*time.Second)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	names := b.topicNames()
	ends := make([]int64, len(names)*b.queues)
	for i := range ends {
		name, q := names[i/b.queues], i%b.queues
		fields, _, err := exchange(conn, reqMaxOffset, map[string]string{"topic": name, "queueId": strconv.Itoa(q)}, nil)
		if err != nil {
			return nil, err
		}
		if ends[i], err = strconv.ParseInt(fields["offset"], 10, 64); err != nil {
			return nil, fmt.Errorf("maximum offset of queue %d: %w", q, err)
		}
	}
	return ends, nil
}

// call sends one request on its own connection. It does not use the code of either
// client, because it checks both.
func call(addr string, code int, fields map[string]string) (map[string]string, string, error) {
	return callBody(addr, code, fields, nil)
}

// callBody is like call, with a body.
func callBody(addr string, code int, fields map[string]string, body []byte) (map[string]string, string, error) {
	conn, err := net.DialTimeout("tcp", addr, 5*time.Second)
	if err != nil {
		return nil, "", err
	}
	defer conn.Close()
	return exchange(conn, code, fields, body)
}

// exchange sends a request and returns the fields and the body of its response.
func exchange(conn net.Conn, code int, fields map[string]string, body []byte) (map[string]string, string, error) {
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return nil, "", err
	}
	response, err := apache.Exchange(conn, code, fields, body)
	if err != nil {
		return nil, "", err
	}
	if response.Code != 0 {
		return nil, "", fmt.Errorf("request %d: code %d: %s", code, response.Code, response.Remark)
	}
	return response.Fields, response.Body, nil
}

// freeAddrs returns n loopback addresses from [freeport.Reserve]. A benchmark runs alone, so it does not keep
// the reservations.
func freeAddrs(n int) ([]string, error) {
	var addrs []string
	for range n {
		port, release, err := freeport.Reserve()
		if err != nil {
			return nil, err
		}
		defer release() //revive:disable-line:defer all stay reserved until the last is found
		addrs = append(addrs, "127.0.0.1:"+strconv.Itoa(port))
	}
	return addrs, nil
}
