package store

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/store/cq"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Config configures a store. Zero fields have the default given with them; only Dir
// is required. Defaults are those of Apache's MessageStoreConfig unless noted.
type Config struct {
	// Dir is the store's directory (storePathRootDir). It is created if missing.
	Dir string
	// FS is the file system. Default: memory-mapped files of the operating system.
	FS mfile.FS
	// CommitLogFileSize is the size of a commit log file in bytes
	// (mappedFileSizeCommitLog). Default: 1 GiB, or 16 MiB in memory. It cannot be
	// changed for an existing store.
	CommitLogFileSize int64
	// ConsumeQueueFileSize is the size of a consume queue file in bytes
	// (mappedFileSizeConsumeQueue), rounded up to a multiple of 20. Default: 6,000,000,
	// or 40,000 in memory. It cannot be changed for an existing store.
	ConsumeQueueFileSize int64
	// IndexSlots and IndexEntries are the numbers of hash slots and entries of an index
	// file (maxHashSlotNum, maxIndexNum). One entry is never used. Default: 5,000,000
	// and 20,000,000, or 10,000 and 40,000 in memory. They cannot be changed for an
	// existing store.
	IndexSlots   int32
	IndexEntries int32
	// NoIndex stops adding records to the key index (messageIndexEnable=false).
	// Existing entries can still be queried. Missing ones are added when the store is
	// opened without NoIndex.
	NoIndex bool
	// MaxQuery is the maximum number of records that a [Store.Query] returns
	// (maxMsgsNumBatch). Default: 64.
	MaxQuery int32
	// MaxMessageSize is the maximum size of a body, and of all records of a batch, in
	// bytes (maxMessageSize). Default: 4 MiB.
	MaxMessageSize int
	// LimitRecords applies it to whole records instead, for tests.
	LimitRecords bool
	// StoreHost is the store host in every record. Default: 127.0.0.1:10911.
	StoreHost netip.AddrPort
	// Clock determines store times and intervals. Default: the system's clock.
	Clock clock.Clock
	// Logger receives what an operator must know. Default: no log.
	Logger *slog.Logger

	// Replica opens the store as the replica of a master: it rejects messages, and gets
	// them from [Store.Receive] instead. [Store.Lead] and [Store.Follow] change that.
	Replica bool
	// Elected opens the store of a member of an elected group. It begins as a replica, and
	// is written through [Store.ElectedLog].
	Elected bool

	// SyncFlush delays results until the record is on disk (flushDiskType=SYNC_FLUSH).
	// Consumers only see records that are on disk. The flush intervals of the log have
	// no effect then.
	SyncFlush bool
	// SyncFlushTimeout is how long a result waits for the disk (syncFlushTimeout), with
	// a precision of 0.1 s. After that the result is [FlushDiskTimeout], and the
	// message stays in the log. Default: 5 s.
	SyncFlushTimeout time.Duration
	// FlushInterval is how often the log is checked for dirty pages
	// (flushIntervalCommitLog). Default: 500 ms.
	FlushInterval time.Duration
	// FlushLeastPages is the number of dirty 4 KiB pages that triggers a flush
	// (flushCommitLogLeastPages). Default: 4.
	FlushLeastPages int
	// FlushThorough is how often the log is flushed regardless of that number
	// (flushCommitLogThoroughInterval). Default: 10 s.
	FlushThorough time.Duration
	// QueueFlushInterval, QueueFlushLeastPages and QueueFlushThorough are the same for
	// consume queues (flushIntervalConsumeQueue, flushConsumeQueueLeastPages,
	// flushConsumeQueueThoroughInterval). Default: 1 s, 2, 60 s.
	QueueFlushInterval   time.Duration
	QueueFlushLeastPages int
	QueueFlushThorough   time.Duration

	// DeleteHours are the hours of the day at which expired files are removed
	// (deleteWhen), in the time zone of Clock. Default: 4.
	DeleteHours []int
	// FileReserved is how long commit log files are kept after their last change
	// (fileReservedTime). Default: 72 h.
	FileReserved time.Duration
	// CleanInterval is how often files are cleaned and disks are checked
	// (cleanResourceInterval). Default: 10 s.
	CleanInterval time.Duration
	// DeleteBatch is the maximum number of commit log files removed in one run
	// (deleteFileBatchMax). Default: 10.
	DeleteBatch int
	// DeleteInterval and DeleteQueueInterval are the pauses after removing a commit log
	// file and a consume queue file (deleteCommitLogFilesInterval,
	// deleteConsumeQueueFilesInterval). Default: 100 ms.
	DeleteInterval      time.Duration
	DeleteQueueInterval time.Duration
	// DeleteRetry is the time between attempts to remove a file that could not be
	// removed (destroyMapedFileIntervalForcibly). Unlike Apache's broker, the store
	// never takes a file away from its readers. Default: 120 s.
	DeleteRetry time.Duration
	// DiskMaxPercent is the disk usage in percent above which expired files are removed
	// at any hour (diskMaxUsedSpaceRatio). 100 disables this, and the same holds for
	// the next two limits. Default: 75.
	DiskMaxPercent int
	// DiskCleanPercent is the usage above which the oldest files are removed regardless
	// of their age (diskSpaceCleanForciblyRatio). Default: 85.
	DiskCleanPercent int
	// NoForcedClean keeps files until they expire, regardless of DiskCleanPercent
	// (cleanFileForciblyEnable=false).
	NoForcedClean bool
	// DiskFullPercent is the usage above which messages are rejected with a
	// [*DiskFullError] (diskSpaceWarningLevelRatio). They are accepted again within a
	// CleanInterval after there is space. Default: 90.
	DiskFullPercent int
	// DiskUsage returns the used fraction, 0 to 1, of the disk that contains a
	// directory. Default: the value reported by FS. Files in memory use no disk.
	DiskUsage func(path string) (float64, error)

	// SkipRecoverCRC skips the checksums of bodies during recovery
	// (checkCRCOnRecover=false).
	SkipRecoverCRC bool

	// MemoryTransferBytes and MemoryTransferCount limit a [Store.Get] of records that
	// are probably in memory (maxTransferBytesOnMessageInMemory,
	// maxTransferCountOnMessageInMemory). Default: 262,144 and 32, or 1 MiB and 1,024 for a
	// request with MaxBytes.
	MemoryTransferBytes int
	MemoryTransferCount int
	// DiskTransferBytes and DiskTransferCount are the limits for all other records
	// (maxTransferBytesOnMessageInDisk, maxTransferCountOnMessageInDisk). Default:
	// 65,536 and 8. For a request with MaxBytes: the limits in memory, but at most 256 records.
	DiskTransferBytes int
	DiskTransferCount int
	// FilterBytes limits how many bytes of a consume queue a Get examines if few
	// records match (maxFilterMessageSize). Default: 16,000, which is 800 units.
	FilterBytes int
	// MemoryBytes is the distance from the end of the log within which records are
	// assumed to be in memory. Default: MemoryPercent of the physical memory, or 3 GiB
	// if that is unknown.
	MemoryBytes int64
	// MemoryPercent is Apache's accessMessageInMemoryMaxRatio. Default: 40.
	MemoryPercent int
	// Evicted is a position of the log before which no record is assumed to be in memory.
	Evicted int64

	// DelayLevels are the delays of messages in SCHEDULE_TOPIC_XXXX, level 1 first
	// (messageDelayLevel). Units of that topic contain the time at which the message is
	// due instead of a tags code. Default: Apache's 18 levels.
	DelayLevels []time.Duration

	// OnArrival is called, in log order, when records can be read through their consume queue. Each
	// call has one or more records of one queue, and the slice is only valid during it. It must not
	// block or call methods of the store that wait. It is not called for records dispatched during
	// Open. Default: no notification.
	OnArrival func([]Arrival)
}

// Arrival describes a record that can now be read. Its slices are only valid during
// the call.
type Arrival struct {
	Topic      []byte
	QueueID    int32
	Offset     int64 // queue offset
	TagsCode   int64
	StoreTime  int64 // ms
	Properties wire.Properties
}

// withDefaults returns c with default values for all fields that are not set.
func (c Config) withDefaults() (Config, error) {
	if c.Dir == "" {
		return c, errors.New("store: no directory; set Config.Dir")
	}
	c.Dir = filepath.Clean(c.Dir)
	if c.FS == nil {
		c.FS = mfile.OS()
	}
	logSize, queueSize := int64(1<<30), int64(300_000*cq.UnitSize)
	slots, entries := int32(5_000_000), int32(20_000_000)
	if c.FS.InMemory() {
		logSize, queueSize = 16<<20, 2_000*cq.UnitSize
		slots, entries = 10_000, 40_000
	}
	setDefault(&c.IndexSlots, slots)
	setDefault(&c.IndexEntries, entries)
	setDefault(&c.MaxQuery, 64)
	setDefault(&c.CommitLogFileSize, logSize)
	setDefault(&c.ConsumeQueueFileSize, queueSize)
	setDefault(&c.MaxMessageSize, 4<<20)
	setDefault(&c.SyncFlushTimeout, 5*time.Second)
	setDefault(&c.FlushInterval, 500*time.Millisecond)
	setDefault(&c.FlushLeastPages, 4)
	setDefault(&c.FlushThorough, 10*time.Second)
	setDefault(&c.QueueFlushInterval, time.Second)
	setDefault(&c.QueueFlushLeastPages, 2)
	setDefault(&c.QueueFlushThorough, time.Minute)
	setDefault(&c.FileReserved, 72*time.Hour)
	setDefault(&c.CleanInterval, 10*time.Second)
	setDefault(&c.DeleteBatch, 10)
	setDefault(&c.DeleteInterval, 100*time.Millisecond)
	setDefault(&c.DeleteQueueInterval, 100*time.Millisecond)
	setDefault(&c.DeleteRetry, 120*time.Second)
	setDefault(&c.DiskMaxPercent, 75)
	setDefault(&c.DiskCleanPercent, 85)
	setDefault(&c.DiskFullPercent, 90)
	if c.DeleteHours == nil {
		c.DeleteHours = []int{4}
	}
	if c.DiskUsage == nil {
		c.DiskUsage = usageOf(c.FS)
	}
	setDefault(&c.FilterBytes, 16_000)
	setDefault(&c.MemoryPercent, 40)
	setDefault(&c.MemoryBytes, physicalMemory()/100*int64(c.MemoryPercent))
	setDefault(&c.MemoryBytes, 3<<30)
	if c.CommitLogFileSize < minCommitLogFileSize || c.ConsumeQueueFileSize < cq.UnitSize {
		return c, fmt.Errorf("store: file sizes %d and %d: a commit log file needs at least %d bytes, a consume queue file %d",
			c.CommitLogFileSize, c.ConsumeQueueFileSize, minCommitLogFileSize, cq.UnitSize)
	}
	c.ConsumeQueueFileSize = (c.ConsumeQueueFileSize + cq.UnitSize - 1) / cq.UnitSize * cq.UnitSize
	if !c.StoreHost.IsValid() {
		c.StoreHost = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), 10911)
	}
	if c.Clock == nil {
		c.Clock = clock.Real()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.DelayLevels == nil {
		c.DelayLevels = DefaultDelayLevels()
	}
	return c, nil
}

// minCommitLogFileSize ensures that a file has space for the smallest record and a
// filler.
const minCommitLogFileSize = 4 << 10

func setDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}
