package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/elect"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// section has the keys of one subject.
type section struct {
	title string
	keys  []described
}

// described is a setting and its meaning, in Markdown and with the unit.
type described struct {
	setting
	meaning string
}

// sections returns the keys that the broker understands. docs/broker/KEYS.md is generated from them.
func sections() []section {
	return []section{
		{"Names and addresses", []described{
			{text("brokerName", func(c *Config) *string { return &c.Name }),
				"name of the broker; a master and its slaves have the same"},
			{text("brokerClusterName", func(c *Config) *string { return &c.Cluster }),
				"name of the cluster"},
			{setting{"bindAddress", func(c *Config) string { h, _, _ := net.SplitHostPort(c.Listen); return h }, setHost((*Config).listen)},
				"host to listen on"},
			{setting{"listenPort", func(c *Config) string { _, p, _ := net.SplitHostPort(c.Listen); return p }, setPort},
				"port for clients; 0 selects a free one"},
			{setting{"brokerIP1", func(c *Config) string { h, _, _ := net.SplitHostPort(c.AdvertiseAddr); return h }, setHost((*Config).advertise)},
				"host under which clients reach the broker"},
			{text("regionId", func(c *Config) *string { return &c.Region }),
				"region named in responses and stored messages"},
		}},
		{"Name servers", []described{
			{setting{"namesrvAddr", func(c *Config) string { return strings.Join(c.NameServers, ";") }, func(c *Config, v string) error {
				c.NameServers = strings.FieldsFunc(v, func(r rune) bool { return r == ';' || r == ',' || r == ' ' })
				for _, addr := range c.NameServers {
					if err := checkAddr(addr); err != nil {
						return err
					}
				}
				return nil
			}},
				"name servers to register with, separated by `;`"},
			{millis("registerNameServerPeriod", func(c *Config) *time.Duration { return &c.RegisterEvery }),
				"ms between registrations of all topics"},
			{millis("registerBrokerTimeoutMills", func(c *Config) *time.Duration { return &c.RegisterTimeout }),
				"ms that one registration may take"},
		}},
		{"Topics and groups", []described{
			{number("brokerPermission", func(c *Config) *int32 { return &c.Permission }),
				"2 write, 4 read, 6 both; 4 drains the broker"},
			{boolean("autoCreateTopicEnable", func(c *Config) *bool { return &c.AutoCreateTopic }),
				"a send may create its topic"},
			{number("defaultTopicQueueNums", func(c *Config) *int32 { return &c.DefaultTopicQueues }),
				"most queues of a topic that a send creates"},
			{boolean("autoCreateSubscriptionGroup", func(c *Config) *bool { return &c.AutoCreateGroup }),
				"a consumer may create its group"},
			{boolean("enableMixedMessageType", func(c *Config) *bool { return &c.MixedTypes }),
				"topics may be given the type `MIXED`"},
			{boolean("clusterTopicEnable", func(c *Config) *bool { return &c.ClusterTopic }),
				"the topic with the name of the cluster is created readable and writable"},
			{boolean("brokerTopicEnable", func(c *Config) *bool { return &c.BrokerTopic }),
				"the topic with the name of the broker is created readable and writable"},
			{boolean("traceTopicEnable", func(c *Config) *bool { return &c.TraceTopic }),
				"create the topic for traces, `RMQ_SYS_TRACE_TOPIC`"},
			{boolean("traceOn", func(c *Config) *bool { return &c.TraceOn }),
				"tell clients that they may send traces"},
		}},
		{"Sending", []described{
			{number("maxMessageSize", func(c *Config) *int { return &c.Store.MaxMessageSize }),
				"most bytes of a body, and of a batch"},
			{setting{"startAcceptSendRequestTimeStamp", func(c *Config) string {
				if c.AcceptSendFrom.IsZero() {
					return "0"
				}
				return strconv.FormatInt(c.AcceptSendFrom.UnixMilli(), 10)
			}, func(c *Config, v string) error {
				ms, err := strconv.ParseInt(v, 10, 64)
				if ms > 0 {
					c.AcceptSendFrom = time.UnixMilli(ms)
				}
				return err
			}},
				"Unix time in ms before which sends are refused"},
			{boolean("storeReplyMessageEnable", func(c *Config) *bool { return &c.StoreReplies }),
				"store replies to requests, besides passing them on"},
		}},
		{"Consuming", []described{
			{boolean("longPollingEnable", func(c *Config) *bool { return &c.LongPolling }),
				"a pull without messages waits as long as it asks for"},
			{millis("shortPollingTimeMills", func(c *Config) *time.Duration { return &c.ShortPolling }),
				"ms that it waits otherwise"},
			{boolean("enablePropertyFilter", func(c *Config) *bool { return &c.PropertyFilter }),
				"accept SQL92 subscriptions"},
			{boolean("notifyConsumerIdsChangedEnable", func(c *Config) *bool { return &c.NotifyChanges }),
				"tell the members of a group when they have to rebalance"},
			{boolean("useServerSideResetOffset", func(c *Config) *bool { return &c.ServerSideReset }),
				"announce a reset of offsets in responses to pulls; `false` notifies the members instead"},
			{millis("flushConsumerOffsetInterval", func(c *Config) *time.Duration { return &c.OffsetFlushEvery }),
				"ms between saves of consumer offsets"},
			{boolean("enableRetryTopicV2", func(c *Config) *bool { return &c.RetryTopicV2 }),
				"POP retry topics are named `%RETRY%group+topic`, not `%RETRY%group_topic`"},
			{number("maxTransferCountOnMessageInMemory", func(c *Config) *int { return &c.Store.MemoryTransferCount }),
				"most messages of a pull, if they count as in memory; 0: 1,024"},
			{number("maxTransferBytesOnMessageInMemory", func(c *Config) *int { return &c.Store.MemoryTransferBytes }),
				"most bytes of such a pull; 0: 256 KiB, or 1 MiB if it asks for more than 32 messages"},
			{number("maxTransferCountOnMessageInDisk", func(c *Config) *int { return &c.Store.DiskTransferCount }),
				"most messages of a pull, if they are older; 0: 8, or if it asks for more than 32, as in memory but at most 256"},
			{number("maxTransferBytesOnMessageInDisk", func(c *Config) *int { return &c.Store.DiskTransferBytes }),
				"most bytes of such a pull; 0: 64 KiB, or if it asks for more than 32 messages, as in memory"},
			{percent("accessMessageInMemoryMaxRatio", func(c *Config) *int { return &c.Store.MemoryPercent }),
				"the end of the log counts as in memory, up to this percentage of the machine's memory"},
			{number("maxFilterMessageSize", func(c *Config) *int { return &c.Store.FilterBytes }),
				"bytes of a consume queue, 20 for each message, that a pull examines if few match"},
		}},
		{"Priorities", []described{
			{inverted("priorityOrderAsc", func(c *Config) *bool { return &c.Priorities.ZeroFirst }),
				"higher numbers are delivered first; `false` makes 0 the highest priority"},
			{boolean("useSeparateRetryQueue", func(c *Config) *bool { return &c.Priorities.RetryQueues }),
				"a new POP retry topic gets as many queues as its topic, so that retries keep their priorities"},
			{atLeast(0, "popFromRetryProbabilityForPriority", func(c *Config) *int { return &c.Priorities.RetriesFirst }),
				"percentage of POPs by priority that read retries before new messages"},
		}},
		{"Delayed messages", []described{
			{setting{"messageDelayLevel", func(c *Config) string { return wire.FormatDelayLevels(c.Store.DelayLevels) }, func(c *Config, v string) (err error) {
				c.Store.DelayLevels, err = wire.ParseDelayLevels(v)
				return err
			}},
				"delays of the levels, from level 1"},
			{millis("flushDelayOffsetInterval", func(c *Config) *time.Duration { return &c.DelayFlushEvery }),
				"ms between saves of the progress of the levels"},
			{inverted("timerWheelEnable", func(c *Config) *bool { return &c.NoTimers }),
				"accept messages with a time of delivery"},
			{millis("timerPrecisionMs", func(c *Config) *time.Duration { return &c.TimerPrecision }),
				"precision of that time in ms: 100, 200, 500 or 1000"},
			{seconds("timerMaxDelaySec", func(c *Config) *time.Duration { return &c.TimerMaxDelay }),
				"longest delay in seconds"},
			{number("timerRollWindowSlot", func(c *Config) *int32 { return &c.TimerRollSlots }),
				"a message whose delay is longer than this many times `timerPrecisionMs` is stored again on the way"},
			{millis("timerFlushIntervalMs", func(c *Config) *time.Duration { return &c.TimerFlushEvery }),
				"ms between saves of the progress of the timers"},
			{number("mappedFileSizeTimerLog", func(c *Config) *int64 { return &c.TimerLogFileSize }),
				"bytes of a file of the timer log; fixed once the store exists"},
			{boolean("recallMessageEnable", func(c *Config) *bool { return &c.Recall }),
				"producers may recall messages with a time of delivery"},
		}},
		{"Transactions", []described{
			{boolean("rejectTransactionMessage", func(c *Config) *bool { return &c.RejectTransactions }),
				"refuse transactional messages"},
			{millis("transactionTimeOut", func(c *Config) *time.Duration { return &c.TransactionTimeout }),
				"ms before the first check of an undecided transaction"},
			{millis("transactionCheckInterval", func(c *Config) *time.Duration { return &c.TransactionCheckEvery }),
				"ms between checks"},
			{number("transactionCheckMax", func(c *Config) *int32 { return &c.TransactionCheckMax }),
				"checks without a decision after which a transaction is given up"},
			{millis("transactionOpBatchInterval", func(c *Config) *time.Duration { return &c.TransactionOpEvery }),
				"ms for which records of decisions are collected; 0 writes each at once"},
			{number("transactionOpMsgMaxSize", func(c *Config) *int { return &c.TransactionOpBytes }),
				"most bytes of collected records"},
		}},
		{"Store", []described{
			{text("storePathRootDir", func(c *Config) *string { return &c.Store.Dir }),
				"data directory"},
			{number("mappedFileSizeCommitLog", func(c *Config) *int64 { return &c.Store.CommitLogFileSize }),
				"bytes of a file of the commit log; fixed once the store exists"},
			{number("mappedFileSizeConsumeQueue", func(c *Config) *int64 { return &c.Store.ConsumeQueueFileSize }),
				"bytes of a file of a consume queue; fixed once the store exists"},
			{inverted("messageIndexEnable", func(c *Config) *bool { return &c.Store.NoIndex }),
				"index messages for queries by key"},
			{number("maxHashSlotNum", func(c *Config) *int32 { return &c.Store.IndexSlots }),
				"hash slots of an index file; fixed once the store exists"},
			{number("maxIndexNum", func(c *Config) *int32 { return &c.Store.IndexEntries }),
				"entries of an index file; fixed once the store exists"},
			{number("maxMsgsNumBatch", func(c *Config) *int32 { return &c.Store.MaxQuery }),
				"most messages that a query by key returns"},
		}},
		{"Flushing", []described{
			{setting{"flushDiskType", func(c *Config) string {
				if c.Store.SyncFlush {
					return "SYNC_FLUSH"
				}
				return "ASYNC_FLUSH"
			}, func(c *Config, v string) error {
				c.Store.SyncFlush = strings.EqualFold(v, "SYNC_FLUSH")
				if !c.Store.SyncFlush && !strings.EqualFold(v, "ASYNC_FLUSH") {
					return errors.New("it must be SYNC_FLUSH or ASYNC_FLUSH")
				}
				return nil
			}},
				"`SYNC_FLUSH` responds to a send when its message is on disk; `ASYNC_FLUSH` does not wait"},
			{millis("syncFlushTimeout", func(c *Config) *time.Duration { return &c.Store.SyncFlushTimeout }),
				"ms that a send waits for the disk before the response is `FLUSH_DISK_TIMEOUT`"},
			{millis("flushIntervalCommitLog", func(c *Config) *time.Duration { return &c.Store.FlushInterval }),
				"with `ASYNC_FLUSH`, ms between checks whether to flush the commit log"},
			{number("flushCommitLogLeastPages", func(c *Config) *int { return &c.Store.FlushLeastPages }),
				"changed pages of 4 KiB from which such a check flushes"},
			{millis("flushCommitLogThoroughInterval", func(c *Config) *time.Duration { return &c.Store.FlushThorough }),
				"ms after which it flushes fewer pages, too"},
			{millis("flushIntervalConsumeQueue", func(c *Config) *time.Duration { return &c.Store.QueueFlushInterval }),
				"ms between checks whether to flush consume queues"},
			{number("flushConsumeQueueLeastPages", func(c *Config) *int { return &c.Store.QueueFlushLeastPages }),
				"changed pages of 4 KiB from which such a check flushes"},
			{millis("flushConsumeQueueThoroughInterval", func(c *Config) *time.Duration { return &c.Store.QueueFlushThorough }),
				"ms after which it flushes fewer pages, too"},
		}},
		{"Retention", []described{
			{setting{"fileReservedTime", func(c *Config) string { return strconv.Itoa(int(c.Store.FileReserved / time.Hour)) }, func(c *Config, v string) error {
				n, err := strconv.Atoi(v)
				if err == nil && (n < 1 || n > maxReservedHours) {
					err = fmt.Errorf("it must be from 1 to %d hours", maxReservedHours)
				}
				c.Store.FileReserved = time.Duration(n) * time.Hour
				return err
			}},
				"hours after its last change at which a file of the commit log expires, consumed or not"},
			{setting{"deleteWhen", func(c *Config) string { return formatHours(c.Store.DeleteHours) }, setHours},
				"hours of the day at which expired files are deleted, separated by `;`"},
			{percent("diskMaxUsedSpaceRatio", func(c *Config) *int { return &c.Store.DiskMaxPercent }),
				"percentage of the disk in use above which they are deleted at any hour; 100: never"},
			{percent("diskSpaceCleanForciblyRatio", func(c *Config) *int { return &c.Store.DiskCleanPercent }),
				"with `cleanFileForciblyEnable`, percentage above which the oldest files are deleted; 100: never"},
			{inverted("cleanFileForciblyEnable", func(c *Config) *bool { return &c.Store.NoForcedClean }),
				"`true` deletes files before they expire, consumed or not, if the disk is that full"},
			{percent("diskSpaceWarningLevelRatio", func(c *Config) *int { return &c.Store.DiskFullPercent }),
				"percentage above which messages are refused; 100: never"},
			{millis("cleanResourceInterval", func(c *Config) *time.Duration { return &c.Store.CleanInterval }),
				"ms between runs of the cleaner, which also checks the disk"},
			{number("deleteFileBatchMax", func(c *Config) *int { return &c.Store.DeleteBatch }),
				"most files of the commit log that one run deletes"},
			{millis("deleteCommitLogFilesInterval", func(c *Config) *time.Duration { return &c.Store.DeleteInterval }),
				"ms of pause after deleting a file of the commit log"},
			{millis("deleteConsumeQueueFilesInterval", func(c *Config) *time.Duration { return &c.Store.DeleteQueueInterval }),
				"ms of pause after deleting a file of a consume queue"},
			{millis("destroyMapedFileIntervalForcibly", func(c *Config) *time.Duration { return &c.Store.DeleteRetry }),
				"ms between attempts to delete a file that could not be deleted"},
		}},
		{"Master and slaves", []described{
			{setting{"brokerRole", func(c *Config) string { return c.Role.String() }, func(c *Config, v string) (err error) {
				c.Role, err = ParseRole(v)
				return err
			}},
				"`ASYNC_MASTER`, `SLAVE`, or `SYNC_MASTER`, which responds to a send when slaves have its message"},
			{number("brokerId", func(c *Config) *int64 { return &c.ID }),
				"0 for a master, greater than 0 for a slave"},
			{setting{"haListenPort", func(c *Config) string { _, p, _ := net.SplitHostPort(c.HAListen); return p }, func(c *Config, v string) error {
				if v == "" {
					c.HAListen = ""
					return nil
				}
				c.HAListen = ":" + v
				return checkPort(v)
			}},
				"port at which slaves copy the log, without a password; with TLS if clients need certificates; empty: none"},
			{checked(checkHost, text("brokerIP2", func(c *Config) *string { return &c.HAAdvertiseHost })),
				"host under which slaves reach that port"},
			{checked(checkAddr, text("haMasterAddress", func(c *Config) *string { return &c.HAMaster })),
				"host:port from which a slave copies the log"},
			{inverted("syncFromLastFile", func(c *Config) *bool { return &c.FromFirstFile }),
				"`true` on both: an empty slave begins with the master's last file, and lacks older messages"},
			{number("inSyncReplicas", func(c *Config) *int { return &c.InSyncReplicas }),
				"brokers, including itself, that a `SYNC_MASTER` waits for; 0: one slave, as in Apache 4.9"},
			// Unlike in Apache, this needs no enableSlaveActingMaster. Below minInSyncReplicas, a message is
			// stored and gets code 12.
			{boolean("enableAutoInSyncReplicas", func(c *Config) *bool { return &c.AutoInSync }),
				"lower that number to the brokers within `haMaxGapNotInSync`"},
			{atLeast(1, "minInSyncReplicas", func(c *Config) *int { return &c.MinInSyncReplicas }),
				"lowest number that `enableAutoInSyncReplicas` may choose"},
			{millis("slaveTimeout", func(c *Config) *time.Duration { return &c.SlaveTimeout }),
				"ms that a `SYNC_MASTER` waits for slaves"},
			{number("haMaxGapNotInSync", func(c *Config) *int64 { return &c.MaxReplicaLag }),
				"bytes by which a slave may be behind and still count as in sync"},
			{number("haSlaveFallbehindMax", func(c *Config) *int64 { return &c.MaxReplicaLag }),
				"the name of `haMaxGapNotInSync` in Apache 4.9"},
			{millis("haSendHeartbeatInterval", func(c *Config) *time.Duration { return &c.HAHeartbeat }),
				"ms without data after which a master sends a heartbeat to a slave"},
			{millis("haHousekeepingInterval", func(c *Config) *time.Duration { return &c.HATimeout }),
				"ms without data after which their connection is closed"},
			{boolean("slaveReadEnable", func(c *Config) *bool { return &c.SlaveRead }),
				"a slave serves consumers, and a master sends those that are far behind to it"},
			{boolean("offsetCheckInSlave", func(c *Config) *bool { return &c.OffsetCheckInSlave }),
				"a slave corrects offsets that it does not have, as a master does"},
		}},
		{"Elected groups", []described{
			{boolean("enableDLegerCommitLog", func(c *Config) *bool { return &c.Election.Enabled }),
				"the broker is a member of a group that elects its master"},
			{setting{"dLegerPeers", func(c *Config) string { return elect.FormatPeers(c.Election.Peers) }, func(c *Config, v string) (err error) {
				c.Election.Peers, err = elect.ParsePeers(v)
				return err
			}},
				"all members, at least three, as `NAME-HOST:PORT` separated by `;`"},
			{text("dLegerSelfId", func(c *Config) *string { return &c.Election.Self }),
				"name of this member in `dLegerPeers`"},
			{text("dLegerGroup", func(c *Config) *string { return &c.Election.Group }),
				"name of the group; all members need the same"},
			{millis("electionTimeoutMillis", func(c *Config) *time.Duration { return &c.Election.Timeout }),
				"shortest time in ms without a message from the leader before an election; at least 50"},
		}},
		{"Limits", []described{
			{atLeast(16, "maxConnections", func(c *Config) *int { return &c.Limits.Connections }),
				"most connections of all clients together; at least 16"},
			{atLeast(64<<20, "maxNetworkMemory", func(c *Config) *int64 { return &c.Limits.Memory }),
				"most bytes of their buffers and unanswered requests; at least 64 MiB"},
			{atLeast(1<<20, "maxFrameSize", func(c *Config) *int { return &c.MaxFrame }),
				"most bytes of a request or response; at least 1 MiB; clients have their own limit"},
			{setting{"serverChannelMaxIdleTimeSeconds", func(c *Config) string { return strconv.Itoa(int(c.IdleTimeout / time.Second)) }, func(c *Config, v string) error {
				n, err := strconv.Atoi(v)
				c.IdleTimeout = time.Duration(n) * time.Second
				return err
			}},
				"seconds after which a silent connection, or one with an incomplete frame, is closed"},
			{millis("channelExpiredTimeout", func(c *Config) *time.Duration { return &c.ClientExpiry }),
				"ms without a heartbeat after which a client is disconnected"},
			{text("configBlackList", func(c *Config) *string { return &c.FixedKeys }),
				"keys that requests cannot change, separated by `;`"},
		}},
		{"Metrics", []described{
			{setting{"metricsExporterType", func(c *Config) string {
				if c.Metrics.Enabled {
					return "PROM"
				}
				return "DISABLE"
			}, func(c *Config, v string) error {
				c.Metrics.Enabled = strings.EqualFold(v, "PROM")
				if !c.Metrics.Enabled && !strings.EqualFold(v, "DISABLE") {
					return errors.New("it must be PROM or DISABLE; an OpenTelemetry collector can scrape the endpoint of PROM")
				}
				return nil
			}},
				"`PROM` serves metrics for Prometheus, without a password; `DISABLE` does not"},
			{text("metricsPromExporterHost", func(c *Config) *string { return &c.Metrics.Host }),
				"host to listen on for that"},
			{setting{"metricsPromExporterPort", func(c *Config) string { return cmp.Or(c.Metrics.Port, DefaultMetricsPort) }, func(c *Config, v string) error {
				c.Metrics.Port = v
				return checkPort(v)
			}},
				"its port; 0 selects a free one, which -v logs"},
			{text("metricsLabel", func(c *Config) *string { return &c.Metrics.Labels }),
				"further labels of all values, as `name:value,name:value`"},
		}},
	}
}
