package testbroker

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/explore"
	"github.com/gorocketmq/rocketmq/internal/grpc/gateway"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/server/conffile"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/topology"
)

// Option configures a [Cluster].
type Option func(*config)

type config struct {
	brokers, nameServers int
	replicas             int // slaves of each broker
	elected              bool
	members              int // servers of each broker without its slaves; 1 unless elected
	syncReplication      bool
	topics               []topic
	groups               []wire.SubscriptionGroup
	retriesGiven         []string // groups that are declared with MaxRetries
	declaredGroups       []topology.Group
	autoCreate           bool
	autoCreateGiven      bool
	planMistakes         error  // see Declare
	cluster              string // of a declared plan; see clusterName
	apache               *string
	release              release.Release // set by the start
	brokerConf           []string
	brokerSettings       []conffile.Entry // set by the start
	dir                  string
	segment              int
	syncFlush            bool
	clock                *clock.Manual // nil: the machine's
	grpcRetry            []time.Duration
	grpcPoll             time.Duration
	virtual              bool
	tls, clientCerts     bool
	servers              servertls.Config // set by the start if tls is on
	checkAfter           time.Duration    // of transactions; 0: the broker's default
	checkEvery           time.Duration
	access               acl.Settings
	apacheACL            bool
	apachePOP            bool
	omitBatchProperties  bool
	accounts             []acl.Account
	firstAccess          *acl.Engine // of firstServer and the name servers; set by the start
	strict               bool
	proxy                bool
	proxyInner           *string // of MappedProxy
	reorder              bool
	chaos                bool
	seed                 uint64 // of Chaos
	crashDisk            bool
	logger               *slog.Logger
	clientLog            *slog.Logger // nil: made by Start
	maxRuns              int
	run                  *explore.Run // nil: not made by Explore
}

type topic struct {
	name   string
	queues int
	typ    *TopicType // nil: not set
	// typeOptional leaves the type out at releases that have none.
	typeOptional bool
}

// String returns the option that creates the topic.
func (t topic) String() string {
	if t.typ != nil {
		return fmt.Sprintf("TypedTopic(%q, %d, %q)", t.name, t.queues, *t.typ)
	}
	return fmt.Sprintf("Topic(%q, %d)", t.name, t.queues)
}

// defaultSegment is the size of commit log files in bytes. A message with a body of [rocketmq.MaxBody] fits.
const defaultSegment = 8 << 20

func defaultConfig() config {
	return config{
		grpcRetry: []time.Duration{10 * time.Millisecond}, grpcPoll: time.Second, maxRuns: defaultMaxRuns,
		brokers: 1, members: 1, nameServers: 1, segment: defaultSegment, logger: slog.New(slog.DiscardHandler),
	}
}

// These methods are for the options of internal/test/knob, which describes them.

func (c *config) SetReorder()              { c.reorder = true }
func (c *config) SetApachePOP()            { c.apachePOP = true }
func (c *config) SetApacheACL()            { c.apacheACL = true }
func (c *config) SetApacheBatches()        { c.omitBatchProperties = true }
func (c *config) SetSegmentSize(bytes int) { c.segment = bytes }

func (c *config) apply(opts []Option) {
	for _, o := range opts {
		if o != nil {
			o(c)
		}
	}
}

// Brokers sets the number of brokers, from 1 (the default) to 26. They are
// named broker-a, broker-b and so on.
func Brokers(n int) Option { return func(c *config) { c.brokers = n } }

// Replicas sets the number of slaves of each broker, from 0 (the default) to 9. Slaves copy the
// messages of the master, and consumers read from them while it is down. Those of
// broker-a are the servers broker-a-1, broker-a-2 and so on; the server broker-a is
// the master until another one is promoted, see [Cluster.Promote].
func Replicas(n int) Option { return func(c *config) { c.replicas = n } }

// Elected makes each broker a group of 3 or 5 servers that elect their master, the leader, like
// enableDLegerCommitLog=true of Apache RocketMQ. A message is acknowledged when a majority has it. The
// members of broker-a are the servers broker-a, broker-a-1, broker-a-2 and so on; any of them may
// be the [Cluster.Leader]. Slaves of [Replicas] come after them, and have no vote.
//
// Methods that inspect brokers, wait for consumers or move the clock first wait for an election
// that is under way. Elections take their usual time even with [ManualClock]. A group only survives
// a [Cluster.Crash] of its majority with [SyncFlush].
//
// Without a majority, sends fail at their deadline, and [Cluster.Leader] and [Cluster.CreateTopic] fail the test.
// [Cluster.Messages] and consumers that pull still read what the remaining members know to be committed; call
// [Cluster.WaitReplicated] before the faults if that must include the last message. In real time, a busy machine can
// cause additional elections, so check time limits with [Virtual]. Rules and [Strict] do not see elections and replication.
func Elected(members int) Option { return func(c *config) { c.elected, c.members = true, members } }

// SyncReplication makes masters acknowledge messages when a slave has them, too, like
// brokerRole=SYNC_MASTER of Apache RocketMQ. It needs [Replicas], and cannot be combined
// with [Elected]. While a master has no slave, as after a failover, sends fail although it stores them.
func SyncReplication() Option { return func(c *config) { c.syncReplication = true } }

// NameServers sets the number of name servers, from 1 (the default) to 16.
// All brokers register with all of them.
func NameServers(n int) Option { return func(c *config) { c.nameServers = n } }

// Topic creates a topic with the given number of queues on each broker. It
// can be given several times.
func Topic(name string, queues int) Option {
	return func(c *config) { c.topics = append(c.topics, topic{name: name, queues: queues}) }
}

// TopicType is the kind of messages that a topic is for: its attribute message.type.
type TopicType string

// The types of topics. A message has the first type that describes it.
const (
	TypeTransaction TopicType = "TRANSACTION" // messages of transactions
	TypeDelay       TopicType = "DELAY"       // messages with a delay or a delivery time
	TypeFIFO        TopicType = "FIFO"        // messages with a sharding key
	TypePriority    TopicType = "PRIORITY"    // messages with a priority; POP consumers get the highest first
	TypeLite        TopicType = "LITE"        // the parent of lite topics, whose groups [Declare] creates
	TypeNormal      TopicType = "NORMAL"      // all other messages
	TypeMixed       TopicType = "MIXED"       // a topic for all types
)

// TypedTopic is like [Topic], and also sets the type. Only a [Proxy] refuses messages of other types.
// It treats a topic without a type as [TypeNormal].
func TypedTopic(name string, queues int, typ TopicType) Option {
	return func(c *config) { c.topics = append(c.topics, topic{name: name, queues: queues, typ: &typ}) }
}

// AutoCreate lets brokers create topics when a message is sent to them.
// It is off by default, except with [Apache], so that a misspelled topic
// fails the test.
func AutoCreate(on bool) Option {
	return func(c *config) { c.autoCreate, c.autoCreateGiven = on, true }
}

// Dir stores the data in a directory, in the format of Apache RocketMQ, with
// a subdirectory for each server. A later cluster can use it again. By
// default data is in memory and outlives only [Cluster.Restart].
func Dir(path string) Option { return func(c *config) { c.dir = path } }

// SyncFlush makes brokers acknowledge messages, and deliver them to
// consumers, only after they have been flushed to disk, like
// flushDiskType=SYNC_FLUSH of Apache RocketMQ.
func SyncFlush() Option { return func(c *config) { c.syncFlush = true } }

// Virtual replaces sockets by a network inside the process, so that the
// cluster and its clients can run in a bubble of testing/synctest. Create
// both inside the bubble. There time stands still while anybody is working
// and jumps ahead when all are waiting, so that timeouts, long polls and
// retries take no real time.
//
// In a bubble, producers choose the same queues in every run, and clients without an
// instance name are numbered, so that groups assign the same queues. The order of
// goroutines that run at the same time still varies, and so do elections, message ids, the pauses
// before a client reconnects, and the queue that a broker reads first for a POP.
//
// Only clients with the dialer of [Cluster.ClientOptions] reach the cluster.
// An hour of virtual time takes seconds, because heartbeats go on; for longer
// times use [ManualClock].
func Virtual() Option { return func(c *config) { c.virtual = true } }

// TLS makes all servers refuse clients that do not use TLS. The certificate
// is created at the start. [Cluster.ClientOptions] include it; see also
// [Cluster.TLSConfig].
func TLS() Option { return func(c *config) { c.tls = true } }

// MutualTLS is like [TLS], but the servers also refuse clients without the certificate
// that [Cluster.ClientOptions] and [Cluster.TLSConfig] include.
func MutualTLS() Option { return func(c *config) { c.tls, c.clientCerts = true, true } }

// TransactionCheckAfter sets how long brokers wait before they first ask a producer about an
// undecided transaction. Zero means the default of 6 seconds, like transactionTimeOut of Apache
// RocketMQ. See also [Cluster.CheckTransactions].
func TransactionCheckAfter(d time.Duration) Option { return func(c *config) { c.checkAfter = d } }

// TransactionCheckEvery sets the interval between checks of an undecided transaction. Zero
// means the default of 30 seconds, like transactionCheckInterval of Apache RocketMQ.
func TransactionCheckEvery(d time.Duration) Option { return func(c *config) { c.checkEvery = d } }

// CrashDisk stores the data on a simulated disk for [Cluster.Crash]. It
// cannot be combined with [Dir].
func CrashDisk() Option { return func(c *config) { c.crashDisk = true } }

// Logger sets the logger of brokers and name servers. By default a cluster of
// [New] logs to the test's log if the test fails, and a cluster of [Start] logs nothing.
func Logger(l *slog.Logger) Option { return func(c *config) { c.logger = l } }

// maxBrokers is as many as there are letters for their names.
const maxBrokers = 26

const maxReplicas = 9

// minSegment keeps system messages and their bookkeeping within a file.
const minSegment = 64 << 10

func (c *config) validate() error {
	if c.planMistakes != nil {
		return c.planMistakes
	}
	var errs []error
	bad := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("%w: testbroker: %s", rocketmq.ErrInvalidOption, fmt.Sprintf(format, args...)))
	}
	if c.brokers < 1 || c.brokers > maxBrokers {
		bad("Brokers(%d): 1 to %d", c.brokers, maxBrokers)
	}
	if c.nameServers < 1 || c.nameServers > 16 {
		bad("NameServers(%d): 1 to 16", c.nameServers)
	}
	if c.replicas < 0 || c.replicas > maxReplicas {
		bad("Replicas(%d): 0 to %d", c.replicas, maxReplicas)
	}
	if c.elected && c.members != 3 && c.members != 5 {
		bad("Elected(%d): 3 members, which survive one failure, or 5, which survive two", c.members)
	}
	if c.syncReplication && c.elected {
		bad("SyncReplication() and Elected(%d): an elected group always waits for a majority; leave SyncReplication out", c.members)
	} else if c.syncReplication && c.replicas == 0 {
		bad("SyncReplication(): it needs the option Replicas")
	}
	if c.apacheACL && !c.access.Enabled() {
		bad("ApacheACL(): it needs the option Users")
	}
	if c.proxyInner != nil {
		if _, _, err := net.SplitHostPort(*c.proxyInner); err != nil {
			bad("MappedProxy(%q): %v", *c.proxyInner, err)
		}
	}
	if c.proxy && c.autoCreate {
		bad("Proxy() and AutoCreate(true): Apache's proxy refuses messages for topics that do not exist; create them with Topic")
	}
	c.validateChaos(bad)
	c.validateGroups(bad)
	if len(c.grpcRetry) > 0 && slices.Min(c.grpcRetry) < time.Millisecond {
		bad("GRPCRetry(%v): at least 1ms", c.grpcRetry)
	}
	if err := gateway.CheckPoll(c.grpcPoll); err != nil {
		bad("GRPCPoll(%v): %v", c.grpcPoll, err)
	}
	if c.segment < minSegment || c.segment > 1<<30 {
		bad("SegmentSize(%d): 64 KiB to 1 GiB", c.segment)
	}
	if c.crashDisk && c.dir != "" {
		bad("CrashDisk() and Dir(%q): only one of them", c.dir)
	}
	checkDuration := func(option string, d time.Duration) {
		if err := clock.CheckUnit(d); err != nil {
			bad("%s: %v", option, err)
		} else if d < 0 {
			bad("%s(%s): must not be negative", option, d)
		}
	}
	checkDuration("TransactionCheckAfter", c.checkAfter)
	checkDuration("TransactionCheckEvery", c.checkEvery)
	if c.logger == nil {
		bad("Logger(nil): to discard, leave the option out")
	}
	for _, t := range c.topics {
		if err := t.validate(); err != nil {
			bad("%s: %v", t, err)
		}
	}
	return errors.Join(errs...)
}

func (t topic) validate() error {
	if err := wire.ValidateTopic(t.name); err != nil {
		return err
	}
	if wire.IsSystemTopic(t.name) {
		return errors.New("the name belongs to the system")
	}
	if t.queues < 1 || t.queues > 1024 {
		return fmt.Errorf("%d queues: 1 to 1024", t.queues)
	}
	if t.typ != nil && !slices.Contains(wire.MessageTypes(), string(*t.typ)) {
		return errors.New("unknown type; use a constant such as TypeFIFO")
	}
	return nil
}
