package main

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	topic  = "BenchTopic"
	queues = 8
)

// A workload is the task of a load process. Op is what each worker repeats, or the
// whole load:
//
//	send     send a message and wait for its acknowledgement
//	batch    send Batch messages in one call and wait
//	oneway   send a message without acknowledgement
//	async    send a message with a callback, with at most Inflight pending
//	txn      send a message in a transaction that commits at once
//	paced    send Rate messages per second, each acknowledged
//	consume  run a push consumer with one handler per worker
//	idle     the same with a topic that stays empty
//	latency  send Rate messages per second, and measure until the handler is called
//	store    write the Count messages that backlog or member reads
//	backlog  like consume, but only until the window is over
//	simple   like backlog, but each worker receives messages and acknowledges them
//	member   start a consumer, read all Count messages, and stop it
//	sustain  send Rate messages per second and consume them; compare the end with the beginning
//	lite     consume Count messages in Keys lite topics, stored or sent at Rate by another process
type workload struct {
	Name       string
	Text       string
	Op         string
	Workers    int
	Inflight   int  // async: maximum number of pending messages
	Batch      int  // batch: messages per call
	Body       int  // bytes
	Count      int  // send: stop after this many messages; consume: expected messages
	Rate       int  // paced, latency: messages per second
	Queues     int  // queues of the topic; 0 means the default
	OwnClients bool // send: each worker has its own client and connection

	Content content // send, store: what the bodies consist of
	Topics  int     // send, async, member, store: the messages are spread over this many topics, named after Topic; 0 means one
	Singly  bool    // store: each message has a send of its own, so large bodies are compressed and queues fill evenly
	Pop     bool    // member: our client uses Pop
	Read    bool    // member: our client uses admin.Client.Read, as rmq topic export does
	Closes  bool    // member: the close is measured

	Topic    string // empty means the default
	Tag      string // store, backlog: the consumer subscribes to this tag, which every tenth message has
	Keys     int    // async, store: our client uses this many sharding keys in turn; backlog: consumers keep their order
	Defaults bool   // clients keep their default timeouts, and ours ignores Inflight except at the proxy
	Via      string // the protocol at Apache's proxy; empty means that there is no proxy

	Handling         time.Duration // backlog with Keys: what a handler takes
	BackgroundCommit bool          // txn: our client does not wait for the response to a commit

	rival     string        // the only other candidate; empty means all clients
	roundTrip time.Duration // of the relay
	direct    bool          // clients bypass the relay
	cold      bool          // the broker treats stored messages as if they had left memory
	maxRounds int           // 0 means no limit
	goals     []goal
}

func (w workload) topic() string { return cmp.Or(w.Topic, topic) }

func (w workload) topics() []string { return topicNames(w.topic(), w.Topics) }

// topicNames returns the names of n topics. A single one has the name itself.
func topicNames(name string, n int) []string {
	if n <= 1 {
		return []string{name}
	}
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprint(name, "-", i)
	}
	return names
}

// A rotation returns the topics of a workload in turn.
type rotation struct {
	names []string
	turns atomic.Uint64
}

func newRotation(w workload) *rotation { return &rotation{names: w.topics()} }

func (r *rotation) next() string { return r.names[r.turns.Add(1)%uint64(len(r.names))] }

// sends reports whether the Total of a measurement counts new messages.
func (w workload) sends() bool { return w.Op != "consume" && !w.readsBacklog() }

func (w workload) readsBacklog() bool {
	return w.Op == "backlog" || w.Op == "simple" || w.Op == "member"
}

var workloads = []workload{
	{Name: "sync-1-1k", Op: "send", Workers: 1, Body: 1024, Text: "synchronous send, 1 goroutine, 1 KiB"},
	{Name: "sync-16-1k", Op: "send", Workers: 16, Body: 1024, Text: "synchronous send, 16 goroutines, 1 KiB"},
	{Name: "sync-128-1k", Op: "send", Workers: 128, Body: 1024, Text: "synchronous send, 128 goroutines, 1 KiB"},
	{Name: "async-256", Op: "async", Workers: 1, Inflight: 256, Body: 1024, Text: "asynchronous send, 1 goroutine, 256 outstanding, 1 KiB"},
	{Name: "async-1024", Op: "async", Workers: 1, Inflight: 1024, Body: 1024, Text: "asynchronous send, 1 goroutine, 1,024 outstanding, 1 KiB"},
	{Name: "oneway-16", Op: "oneway", Workers: 16, Body: 1024, Text: "one-way send, 16 goroutines, 1 KiB; the rate is the broker's"},
	{Name: "batch-32x200", Op: "batch", Workers: 4, Batch: 32, Body: 200, Text: "synchronous send of 32 messages of 200 B at once, 4 goroutines; ours give each an id"},
	{Name: "consume-1k", Op: "consume", Workers: 20, Body: 1024, Text: "push consumer, 20 handlers at a time, 1 KiB"},
	{Name: "consume-200", Op: "consume", Workers: 20, Body: 200, Text: "push consumer, 20 handlers at a time, 200 B"},
}

// senders returns a load of n synchronous senders, whose rate must be times that of the other candidate.
func senders(prefix string, n int, times float64, more ...goal) workload {
	return workload{Name: fmt.Sprint(prefix, "-", n), Op: "send", Workers: n, Body: 1024,
		Text: countSenders(n) + ", 1 KiB", goals: append(faster(times), more...)}
}

func countSenders(n int) string {
	if n == 1 {
		return "1 sender"
	}
	return fmt.Sprint(n, " senders")
}

// fill returns the load that prepares the topic. Its Count is 0 if none is needed.
func (w workload) fill(s settings) workload {
	fill := workload{Name: "fill", Op: "send", Workers: 128, Body: w.Body}
	switch w.Op {
	case "consume":
		fill.Count = s.preload
	case "send":
		fill.Count = 2 * w.Queues // creates their files
	}
	return fill
}

// count returns how many messages a consumer reads. A null broker has more, so that
// it takes about as long.
func (w workload) count(s settings, kind string) int {
	if kind == onNull {
		return 5 * s.preload / queues * queues
	}
	return s.preload
}

// A job is the task of a load process, passed as JSON.
type job struct {
	Client     string
	Work       workload
	NameServer string
	Broker     string
	Group      string
	Warmup     time.Duration
	Window     time.Duration
	BrokerPID  int
	Profile    string // file for a CPU profile, if not empty
	Ready      string // lite: the address to dial when all names are followed
}

// A point is the result of a measurement. Rates and costs are those of the measured
// window. Total also counts the messages before and after it.
type point struct {
	Client    string
	Total     int64
	Calls     float64 // one-way: messages per second accepted by the client's calls
	Rate      float64 // messages per second
	CPU       float64 // microseconds per message, load process
	BrokerCPU float64 // microseconds per message, broker process; 0 if unknown
	Allocs    float64 // per message, load process
	Bytes     float64 // allocated per message, load process
	Writes    float64 // write calls per message, load process; 0 if unknown
	Reads     float64 // read calls per message, load process; 0 if unknown
	Stolen    float64 // percent of the machine's time taken by the host
	P50, P99  float64 // milliseconds from release to acknowledgement (paced) or handler (latency)
	Busy      float64 // percent of a core used by the load process; idle only
	Start     float64 // seconds to the first acknowledged message; start only
	Resident  float64 // MiB of resident memory: of an idle consumer, or of a started broker

	RoundTrip float64 `json:",omitempty"` // median milliseconds through the relay during the load
	RelayCPU  float64 `json:",omitempty"` // microseconds per message, also outside the window
	First     *point  `json:",omitempty"` // sustain: the first part; the other fields describe the last

	ToFirst   float64 `json:",omitempty"` // member: milliseconds from creating the client to the first message
	ToClose   float64 `json:",omitempty"` // member: milliseconds to close consumer and client
	CPUPerMiB float64 `json:",omitempty"` // with a Content: milliseconds per MiB of bodies, load process

	Goroutines float64 `json:",omitempty"` // lite: at the last message
	Heap       float64 `json:",omitempty"` // lite: live MiB at the last message
	WholeCPU   float64 `json:",omitempty"` // lite: milliseconds from the consumer's start to the last message

	From, To int64 `json:",omitempty"` // the window in Unix milliseconds; only for consumers over gRPC
}
