// Package config has the configuration of a broker: its fields and their defaults, the keys of
// broker.conf that set them, and which of those can change while it runs.
package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/pop"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/store/timer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/server/persist"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// DefaultTransactionTimeout is the default of [Config.TransactionTimeout].
const DefaultTransactionTimeout = 6 * time.Second

// Config configures a broker. Start from [Default], which has the defaults of
// rmqbroker; in the zero value auto-creation and long polling are off. Where a comment only names
// a key of broker.conf, keys.go has the meaning.
type Config struct {
	Name    string // brokerName
	Cluster string // brokerClusterName
	Role    Role   // brokerRole
	ID      int64  // brokerId

	// Election makes the broker a member of a group that elects its master.
	Election Election

	// Listen is the address to listen on (bindAddress, listenPort). Port 0 chooses a
	// free port. It is ignored if Listener is set.
	Listen string
	// FastPort makes the broker also listen two ports below, where Java clients with
	// vipChannelEnabled=true send their requests. If that port is in use, the broker logs
	// a warning and starts without it. With port 0 it chooses a pair of free ports.
	FastPort bool
	// Listener, if not nil, is used instead of Listen and the fast port. The broker
	// closes it.
	Listener net.Listener
	// AdvertiseAddr is the host:port under which clients reach the broker (brokerIP1). The
	// default is the listener's address, with an address of this machine for 0.0.0.0.
	AdvertiseAddr string
	// NameServers are the addresses to register with (namesrvAddr).
	NameServers []string
	// Dial connects to name servers and to the master. The default is TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// HAListen is the address where slaves connect to copy the log (haListenPort). Without a
	// host, it is that of Listen. If it is empty, there are no slaves. It is ignored if
	// HAListener is set.
	HAListen string
	// HAListener, if not nil, is used instead of HAListen. The broker closes it.
	HAListener net.Listener
	// HAAdvertiseHost is the host of the address under which slaves reach the broker
	// (brokerIP2). The default is that of AdvertiseAddr.
	HAAdvertiseHost string
	// HAMaster is the address from which a slave copies the log (haMasterAddress). The
	// default is what the name servers say.
	HAMaster string

	// Store configures the message store. The broker sets Clock, Logger, StoreHost and
	// OnArrival. State files are in Store.Dir/config.
	Store store.Config

	AutoCreateTopic    bool          // autoCreateTopicEnable
	AutoCreateGroup    bool          // autoCreateSubscriptionGroup
	DefaultTopicQueues int32         // defaultTopicQueueNums
	Permission         int32         // brokerPermission
	ClusterTopic       bool          // clusterTopicEnable
	BrokerTopic        bool          // brokerTopicEnable
	TraceTopic         bool          // traceTopicEnable
	TraceOn            bool          // traceOn
	Region             string        // regionId
	AcceptSendFrom     time.Time     // startAcceptSendRequestTimeStamp
	RegisterEvery      time.Duration // registerNameServerPeriod
	RegisterTimeout    time.Duration // registerBrokerTimeoutMills
	ClientExpiry       time.Duration // channelExpiredTimeout
	OffsetFlushEvery   time.Duration // flushConsumerOffsetInterval
	DelayFlushEvery    time.Duration // flushDelayOffsetInterval
	NoTimers           bool          // timerWheelEnable=false
	TimerPrecision     time.Duration // timerPrecisionMs
	TimerMaxDelay      time.Duration // timerMaxDelaySec
	TimerRollSlots     int32         // timerRollWindowSlot
	TimerFlushEvery    time.Duration // timerFlushIntervalMs
	TimerLogFileSize   int64         // mappedFileSizeTimerLog
	TimerSlots         int64         // of the file timerwheel: 14 days of seconds, as in Apache; tests may use fewer
	Recall             bool          // recallMessageEnable
	LongPolling        bool          // longPollingEnable
	ShortPolling       time.Duration // shortPollingTimeMills
	PropertyFilter     bool          // enablePropertyFilter
	NotifyChanges      bool          // notifyConsumerIdsChangedEnable
	MixedTypes         bool          // enableMixedMessageType
	StoreReplies       bool          // storeReplyMessageEnable
	SlaveRead          bool          // slaveReadEnable
	OffsetCheckInSlave bool          // offsetCheckInSlave
	ServerSideReset    bool          // useServerSideResetOffset
	RetryTopicV2       bool          // enableRetryTopicV2
	IdleTimeout        time.Duration // serverChannelMaxIdleTimeSeconds
	MaxFrame           int           // maxFrameSize
	FixedKeys          string        // configBlackList

	// OmitBatchProperties stores the messages of a batch without MSG_REGION, CLUSTER and TRACE_ON, as
	// Apache 5.5 does. It has no key.
	OmitBatchProperties bool
	// ImitateCompaction makes compacted topics look as they do at Apache's broker, for tests. It has no key.
	ImitateCompaction bool

	// Priorities are the settings for priority messages.
	Priorities pop.Priorities
	// ApachePOP gives POP the faults of Apache's broker, for tests. It has no key.
	ApachePOP bool
	// Imitation is set by [Config.Imitate].
	Imitation Imitation

	InSyncReplicas int           // inSyncReplicas
	SlaveTimeout   time.Duration // slaveTimeout
	MaxReplicaLag  int64         // haMaxGapNotInSync
	HAHeartbeat    time.Duration // haSendHeartbeatInterval
	HATimeout      time.Duration // haHousekeepingInterval
	FromFirstFile  bool          // syncFromLastFile=false

	AutoInSync        bool // enableAutoInSyncReplicas
	MinInSyncReplicas int  // minInSyncReplicas

	RejectTransactions    bool          // rejectTransactionMessage
	TransactionTimeout    time.Duration // transactionTimeOut
	TransactionCheckEvery time.Duration // transactionCheckInterval
	TransactionCheckMax   int32         // transactionCheckMax
	TransactionOpEvery    time.Duration // transactionOpBatchInterval
	TransactionOpBytes    int           // transactionOpMsgMaxSize

	// Metrics configures the endpoint for Prometheus.
	Metrics Metrics

	// TLS configures TLS for clients and for connections to name servers.
	TLS servertls.Config

	// Access has the users. If it is nil, access control is off. The broker loads, saves and
	// reloads them, so only a name server may share it.
	Access *acl.Engine
	// Signer, if not nil, signs the requests to name servers and other brokers.
	Signer wire.Signer

	// Limits apply to the connections of all clients together (maxConnections, maxNetworkMemory).
	Limits remoting.Limits
	// Guard enforces Limits. Set it to share them with other servers of the process.
	Guard *remoting.Guard

	// Clock is used for store times, delays, long polls, locks and periodic work. The
	// default is the system clock.
	Clock clock.Clock
	// Liveness is used to expire clients and to repeat registrations. The default is Clock.
	// If Clock is moved manually, use the system clock here, or clients expire when it moves.
	Liveness clock.Clock
	// Logger receives what operators need to know. By default it is discarded.
	Logger *slog.Logger

	// ReadAfterWrite lets each request see all messages that were acknowledged before it. Otherwise
	// they can reach their queues a moment later, as at Apache, and readers never wait for writers.
	ReadAfterWrite bool

	// CommitLogStarts has the offsets before which the commit log counts as expired, by topic and id of
	// compacted queues. It is for tests.
	CommitLogStarts map[wire.MessageQueue]int64

	// ExtraTables are saved with the tables of the broker. They are for tests.
	ExtraTables []persist.File
}

// Default returns the configuration of a broker without a configuration file, on the loopback address.
// It differs from Apache's where that loses messages: it flushes before it confirms, deletes nothing
// that has not expired, and copies the whole log to a new slave.
func Default() Config {
	name, err := os.Hostname()
	if err != nil || wire.ValidateTopic(name) != nil {
		name = "DEFAULT_BROKER"
	}
	return Config{
		Name: name, Cluster: "DefaultCluster", Listen: "127.0.0.1:10911", FastPort: true,
		AutoCreateTopic: true, AutoCreateGroup: true, ClusterTopic: true, BrokerTopic: true, TraceOn: true,
		LongPolling: true, NotifyChanges: true, StoreReplies: true, ServerSideReset: true,
		FromFirstFile: true, Store: store.Config{SyncFlush: true, NoForcedClean: true},
	}
}

// WithDefaults sets the defaults and returns an error for invalid values.
func (c Config) WithDefaults() (Config, error) {
	def(&c.Cluster, "DefaultCluster")
	def(&c.Region, "DefaultRegion")
	def(&c.DefaultTopicQueues, 8)
	def(&c.Permission, wire.PermRead|wire.PermWrite)
	def(&c.RegisterEvery, 30*time.Second)
	def(&c.RegisterTimeout, 24*time.Second)
	def(&c.ClientExpiry, 120*time.Second)
	def(&c.OffsetFlushEvery, 5*time.Second)
	def(&c.DelayFlushEvery, 10*time.Second)
	def(&c.MinInSyncReplicas, 1)
	def(&c.SlaveTimeout, 3*time.Second)
	def(&c.MaxReplicaLag, 256<<20)
	def(&c.HAHeartbeat, 5*time.Second)
	def(&c.HATimeout, 20*time.Second)
	def(&c.TransactionTimeout, DefaultTransactionTimeout)
	def(&c.TransactionCheckEvery, 30*time.Second)
	def(&c.TransactionCheckMax, 15)
	def(&c.TransactionOpBytes, 4096)
	def(&c.TimerPrecision, time.Second)
	def(&c.TimerMaxDelay, 72*time.Hour)
	def(&c.TimerRollSlots, 172_800)
	def(&c.TimerFlushEvery, time.Second)
	def(&c.TimerSlots, timer.WheelSlots)
	if c.Store.FS != nil && c.Store.FS.InMemory() {
		def(&c.TimerLogFileSize, 10_000*timer.UnitSize+16)
	}
	def(&c.TimerLogFileSize, 100<<20)
	def(&c.ShortPolling, time.Second)
	def(&c.IdleTimeout, remoting.DefaultIdleTimeout)
	c.MaxFrame = c.frameLimit()
	c.Limits = c.Limits.WithDefaults()
	if c.Guard == nil {
		c.Guard = remoting.NewGuard(c.Limits)
	}
	c.Store = storeDefaults(c.Store)
	if disk, ok := c.Store.FS.(*mfile.OSFiles); ok && c.Access != nil { // the files have passwords
		disk.KeepPrivate()
	}
	if c.Clock == nil {
		c.Clock = clock.Real()
	}
	if c.Liveness == nil {
		c.Liveness = c.Clock
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	var errs []error
	if wire.ValidateTopic(c.Name) != nil {
		errs = append(errs, fmt.Errorf("broker name %q: only letters, digits, _, - and %% are allowed", c.Name))
	}
	if wire.ValidateTopic(c.Cluster) != nil {
		errs = append(errs, fmt.Errorf("cluster name %q: only letters, digits, _, - and %% are allowed", c.Cluster))
	}
	if err := c.settleRole(); err != nil {
		errs = append(errs, err)
	}
	if c.InSyncReplicas < 0 {
		errs = append(errs, fmt.Errorf("%d in-sync replicas: the number must not be negative", c.InSyncReplicas))
	}
	switch c.TimerPrecision.Milliseconds() {
	case 100, 200, 500, 1000:
	default:
		errs = append(errs, fmt.Errorf("timer precision %s: it must be 100, 200, 500 or 1000 ms", c.TimerPrecision))
	}
	if c.Listener == nil && c.Listen == "" {
		errs = append(errs, errors.New("no address to listen on: set Listen or Listener"))
	}
	if err := c.checkLive(); err != nil {
		errs = append(errs, err)
	}
	return c, errors.Join(errs...)
}

// frameSlack is the room in a frame for the header and the properties of a message.
const frameSlack = 128 << 10

// frameLimit returns MaxFrame or its default. One frame must leave memory for other connections.
func (c *Config) frameLimit() int {
	needed := min(int64(c.Store.MaxMessageSize), c.Limits.WithDefaults().Memory/4) + frameSlack
	return cmp.Or(c.MaxFrame, int(max(needed, wire.DefaultMaxFrame)))
}

// Warnings describes valid settings that do less than they seem to.
func (c *Config) Warnings() (all []string) {
	if size, limit := c.Store.MaxMessageSize, c.frameLimit(); size >= limit {
		all = append(all, fmt.Sprintf("maxMessageSize=%d cannot be reached: a request above %d bytes closes the connection; raise maxFrameSize, and maxNetworkMemory if needed", size, limit))
	} else if size >= wire.DefaultMaxFrame {
		all = append(all, fmt.Sprintf("maxMessageSize=%d: producers and all consumers of messages above 16 MiB need a higher frame limit "+
			"(rocketmq.WithMaxFrame; in Java, com.rocketmq.remoting.frameMaxLength)", size))
	}
	if limit := c.Store.DiskCleanPercent; c.Store.NoForcedClean && limit > 0 && limit < 100 {
		all = append(all, "diskSpaceCleanForciblyRatio has no effect without cleanFileForciblyEnable=true")
	}
	if c.InSyncReplicas > 1 && c.Role == AsyncMaster {
		all = append(all, "inSyncReplicas has no effect without brokerRole=SYNC_MASTER")
	}
	if c.AutoInSync && c.InSyncReplicas == 0 {
		all = append(all, "enableAutoInSyncReplicas has no effect without inSyncReplicas")
	}
	if c.MinInSyncReplicas > 1 && (!c.AutoInSync || c.MinInSyncReplicas > c.InSyncReplicas) {
		all = append(all, "minInSyncReplicas has no effect: it only limits how far enableAutoInSyncReplicas=true lowers inSyncReplicas")
	}
	return all
}

// storeDefaults sets the defaults of the store here, so that the answer to GET_BROKER_CONFIG has
// them. For files in memory the store chooses the sizes.
func storeDefaults(c store.Config) store.Config {
	if c.FS == nil {
		c.FS = mfile.OS()
	}
	if !c.FS.InMemory() {
		def(&c.CommitLogFileSize, mfile.SequenceFileSize(c.FS, filepath.Join(c.Dir, "commitlog")))
		def(&c.CommitLogFileSize, 1<<30)
		def(&c.ConsumeQueueFileSize, 6_000_000)
		def(&c.IndexSlots, 5_000_000)
		def(&c.IndexEntries, 20_000_000)
	}
	def(&c.MaxQuery, 64)
	def(&c.MaxMessageSize, 4<<20)
	def(&c.SyncFlushTimeout, 5*time.Second)
	def(&c.FlushInterval, 500*time.Millisecond)
	def(&c.FlushLeastPages, 4)
	def(&c.FlushThorough, 10*time.Second)
	def(&c.QueueFlushInterval, time.Second)
	def(&c.QueueFlushLeastPages, 2)
	def(&c.QueueFlushThorough, time.Minute)
	def(&c.FileReserved, 72*time.Hour)
	def(&c.CleanInterval, 10*time.Second)
	def(&c.DeleteBatch, 10)
	def(&c.DeleteInterval, 100*time.Millisecond)
	def(&c.DeleteQueueInterval, 100*time.Millisecond)
	def(&c.DeleteRetry, 120*time.Second)
	def(&c.MemoryPercent, 40)
	def(&c.DiskMaxPercent, 75)
	def(&c.DiskCleanPercent, 85)
	def(&c.DiskFullPercent, 90)
	if c.DeleteHours == nil {
		c.DeleteHours = []int{4}
	}
	def(&c.FilterBytes, 16_000)
	if len(c.DelayLevels) == 0 {
		c.DelayLevels = store.DefaultDelayLevels()
	}
	return c
}

// def sets *v to a default value if it is zero.
func def[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}
