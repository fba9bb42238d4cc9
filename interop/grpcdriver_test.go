//go:build interop

package interop

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

// A driverRequest is a line of JSON on the standard input of a driver. Empty fields are left out.
//
//	op        fields                                          reply
//	producer  endpoints, tls, user, password, topic
//	push      the same, and group, filter
//	simple    the same; it waits up to a second in receive
//	send      message, transaction                            messageId, handle
//	recall    topic, handle                                   messageId
//	receive   invisible; asks for 16 messages                 messages
//	ack       messageId, of the last such message received
//	change    messageId, invisible
//	close
//
// The first three start a client, and the others use it. Requests for different clients
// overlap, and may be answered in any order.
//
// A push listener reports each message, and fails while the attempt is at most the property "fail".
// A transaction checker reports each message, and commits if the property "check" is "commit".
// Otherwise it rolls back.
type driverRequest struct {
	ID          int          `json:"id"`
	Op          string       `json:"op"`
	Client      int          `json:"client"`
	Endpoints   string       `json:"endpoints,omitempty"`
	TLS         bool         `json:"tls,omitempty"`
	User        string       `json:"user,omitempty"`
	Password    string       `json:"password,omitempty"`
	Topic       string       `json:"topic,omitempty"`
	Group       string       `json:"group,omitempty"`
	Filter      string       `json:"filter,omitempty"` // tags
	Message     *grpcMessage `json:"message,omitempty"`
	Transaction string       `json:"transaction,omitempty"` // "commit", "rollback" or "open"
	Handle      string       `json:"handle,omitempty"`
	MessageID   string       `json:"messageId,omitempty"`
	Invisible   int64        `json:"invisible,omitempty"` // milliseconds
}

// A driverReply is a line of JSON on the standard output of a driver. It has the ID of the
// request. Reports of listeners and checkers have the number of the client as ID, and one message.
type driverReply struct {
	ID        int           `json:"id"`
	Error     string        `json:"error"`
	MessageID string        `json:"messageId"`
	Handle    string        `json:"handle"` // for recall
	Messages  []grpcMessage `json:"messages"`
}

// A grpcMessage is a message to or from a driver.
type grpcMessage struct {
	Topic      string            `json:"topic"`
	Body       []byte            `json:"body"` // base64
	Tag        string            `json:"tag"`
	Keys       []string          `json:"keys"`
	Properties map[string]string `json:"properties"`
	Group      string            `json:"group,omitempty"`
	DeliverAt  int64             `json:"deliverAt,omitempty"` // Unix milliseconds; only sent
	Priority   int               `json:"priority,omitempty"`  // only sent
	ID         string            `json:"id,omitempty"`        // only received
	Attempt    int               `json:"attempt,omitempty"`   // only received
}

// A driver is a process that calls the official gRPC client of one language as it is told.
type driver struct {
	requests io.Writer
	ended    <-chan struct{}

	mu      sync.Mutex
	replies []chan driverReply // by ID-1
}

// startDriver starts a driver, which is killed when the test ends.
func startDriver(t *testing.T, cmd *exec.Cmd) *driver {
	t.Helper()
	log, err := os.Create(filepath.Join(newDir(t, "driver"), "output.log"))
	require.NoError(t, err)
	cmd.Stderr = log
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	d := &driver{requests: in}
	cmd.Stdout = proc.Lines(func(line string) {
		if !strings.HasPrefix(line, `{"`) { // Some clients print other lines than replies.
			_, _ = log.WriteString(line + "\n")
		} else if err := d.deliver([]byte(line)); err != nil {
			t.Errorf("reply %.200s: %v", line, err)
		}
	})
	cmd.WaitDelay = 5 * time.Second // A child of the driver could keep the output open.
	p, err := proc.Start(cmd)
	require.NoError(t, err)
	d.ended = p.Done()
	t.Cleanup(func() {
		p.Kill()
		_ = log.Close()
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("the end of the driver's output:\n%s", end(string(text), 30))
		}
	})
	return d
}

func (d *driver) deliver(line []byte) error {
	var r driverReply
	if err := json.Unmarshal(line, &r); err != nil {
		return err
	}
	d.mu.Lock()
	replies := d.replies
	d.mu.Unlock()
	if r.ID < 1 || r.ID > len(replies) {
		return errors.New("unknown id")
	}
	select {
	case replies[r.ID-1] <- r:
		return nil
	default:
		return errors.New("too many replies")
	}
}

// newID returns an ID, and a channel with room for n replies to it.
func (d *driver) newID(n int) (int, <-chan driverReply) {
	d.mu.Lock()
	defer d.mu.Unlock()
	replies := make(chan driverReply, n)
	d.replies = append(d.replies, replies)
	return len(d.replies), replies
}

// A grpcClient is a producer or consumer in a driver.
type grpcClient struct {
	t       *testing.T
	driver  *driver
	id      int
	reports <-chan driverReply
}

// open starts a client, which is closed when the test ends.
func (d *driver) open(t *testing.T, r driverRequest) (*grpcClient, error) {
	t.Helper()
	c := &grpcClient{t: t, driver: d}
	c.id, c.reports = d.newID(4096)
	if _, err := c.try(r); err != nil {
		return nil, err
	}
	t.Cleanup(func() { c.do(driverRequest{Op: "close"}) })
	return c, nil
}

// try returns the error of the client. Any other error fails the test.
func (c *grpcClient) try(r driverRequest) (driverReply, error) {
	c.t.Helper()
	id, replies := c.driver.newID(1)
	r.ID, r.Client = id, c.id
	require.NoError(c.t, json.NewEncoder(c.driver.requests).Encode(r)) // one write, so lines do not mix
	reply := c.await(replies, "the reply to "+r.Op)
	if reply.Error != "" {
		return reply, fmt.Errorf("%s: %s", r.Op, strings.TrimSpace(reply.Error))
	}
	return reply, nil
}

func (c *grpcClient) do(r driverRequest) driverReply {
	c.t.Helper()
	reply, err := c.try(r)
	require.NoError(c.t, err)
	return reply
}

func (c *grpcClient) await(replies <-chan driverReply, what string) (r driverReply) {
	c.t.Helper()
	select {
	case r = <-replies:
	case <-c.driver.ended:
		c.t.Fatalf("the driver ended before %s", what)
	case <-time.After(patience):
		c.t.Fatalf("waited %v for %s", patience, what)
	}
	return r
}

// send sends a message, and returns it with its ID.
func (c *grpcClient) send(m grpcMessage) grpcMessage {
	c.t.Helper()
	return c.transact(m, "")
}

func (c *grpcClient) transact(m grpcMessage, outcome string) grpcMessage {
	c.t.Helper()
	m.ID = c.do(driverRequest{Op: "send", Message: &m, Transaction: outcome}).MessageID
	require.NotEmpty(c.t, m.ID)
	return m
}

// reported returns the next n messages of the listener or checker.
func (c *grpcClient) reported(n int) (got []grpcMessage) {
	c.t.Helper()
	for len(got) < n {
		got = append(got, c.await(c.reports, fmt.Sprintf("message %d of %d", len(got)+1, n)).Messages...)
	}
	return got
}

// receive returns at least n messages of a simple consumer.
func (c *grpcClient) receive(n int, invisible time.Duration) (got []grpcMessage) {
	c.t.Helper()
	for start := time.Now(); len(got) < n; {
		require.Less(c.t, time.Since(start), patience, "received %d of %d messages", len(got), n)
		got = append(got, c.do(driverRequest{Op: "receive", Invisible: invisible.Milliseconds()}).Messages...)
	}
	return got
}

// take receives and acknowledges at least n messages.
func (c *grpcClient) take(n int) (got []grpcMessage) {
	c.t.Helper()
	for len(got) < n {
		for _, m := range c.receive(1, patience) {
			c.do(driverRequest{Op: "ack", MessageID: m.ID})
			got = append(got, m)
		}
	}
	return got
}
