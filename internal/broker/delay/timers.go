package delay

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/heap"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/store/cq"
	"github.com/gorocketmq/rocketmq/internal/broker/store/timer"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/server/persist"
	"github.com/gorocketmq/rocketmq/internal/server/rounds"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// CheckpointFile is the file in the broker's config directory that says how far the timers
// have come. Package timer writes it.
const CheckpointFile = "timercheck"

// Timers delivers messages at the times that their properties ask for
// (TimerMessageStore of Apache's broker). Until then they are in rmq_sys_wheel_timer.
// One goroutine reads that queue (timerread.go), adds a unit for each message to the
// timer log, whose slots are a second wide, and delivers what is due, the earliest
// first (timerdeliver.go).
//
// Only the slots that have messages are in memory, and the messages of the first slot,
// ordered by the millisecond at which they are due. So the goroutine sleeps until a
// message is due, and looks at no other message then.
//
// Messages are delivered when they are due, not up to a second later at the end of
// their slot as by Apache. If a message cannot be stored, all wait. A message that can
// never be stored is logged and skipped. After a clean stop or a kill, at most the
// message that was being delivered is delivered twice. After a crash of the machine
// those of the last seconds may be.
//
// All methods are safe for concurrent use, but Start, Stop and Close must not run at the
// same time.
//
// Unlike in Apache, a crash loses no message, setting the clock back makes none early, and a slot has no limit of
// messages (timerCongestNumEachSlot). After a downtime, overdue messages are delivered in order. A message whose
// delay exceeds timerRollWindowSlot may be a second late.
type Timers struct {
	cfg    Config
	timer  TimerConfig
	counts *Counts
	files  *timer.Store // nil if disabled
	runner *rounds.Runner

	idle      atomic.Bool  // waits for a message to arrive
	first     atomic.Int64 // ms: when the earliest message that is not delivered is due; 0: none waits
	stoppedAt atomic.Int64 // what deliveredUntil returned when the service was stopped

	// The fields below belong to the runner's goroutine.
	ready     heap.Heap[readyTimer] // messages of the slots that were taken from files
	recalled  recalls
	readUntil int64 // ms: when the message that was read last was stored
	failures  int
	resume    int64 // ms; not before, after a failure
	units     []timer.Unit
	props     []byte
}

// TimerConfig is the part of the broker's configuration that is about timers.
type TimerConfig struct {
	Elected     bool // the broker is a member of an elected group
	Disabled    bool
	FS          mfile.FS
	Dir         string        // the root of the message store
	LogFileSize int64         // bytes
	Precision   time.Duration // the width of a slot
	Slots       int64         // of the wheel
	RollSlots   int32         // messages further ahead are parked again on the way
	MaxDelay    time.Duration
	// Reversal is for tests. The messages of each such period are delivered at its end, the newest first.
	Reversal time.Duration
}

// readyTimer is a message whose slot was taken from the files.
type readyTimer struct {
	due      int64 // ms
	offset   int64 // in the timer topic's queue
	phy      int64
	size     int32
	magic    int32
	enqueue  int64 // ms
	reversed bool  // see TimerConfig.Reversal
}

// before orders messages by when they are due, then by when they arrived.
func (m readyTimer) before(o readyTimer) bool {
	return m.due < o.due || m.due == o.due && (m.offset < o.offset) != m.reversed
}

// OpenTimers opens the files and returns a service that is stopped. It has to be closed.
func OpenTimers(cfg Config, tc TimerConfig, counts *Counts) (*Timers, error) {
	t := &Timers{cfg: cfg, timer: tc, counts: counts, ready: heap.New(readyTimer.before), recalled: recalls{}}
	t.runner = rounds.NewRunner(cfg.Clock, t.deliverDue)
	if tc.Disabled {
		return t, nil
	}
	st := cfg.Store
	files, err := timer.Open(timer.Config{
		FS: tc.FS, Dir: tc.Dir, LogFileSize: tc.LogFileSize, Precision: t.precision(), Slots: tc.Slots,
		Now: cfg.Clock.Now().UnixMilli(), Clean: !st.Crashed(), CommitEnd: st.Stats().MaxPhy,
		QueueMin: st.MinOffset(wire.TopicTimer, 0), QueueMax: st.MaxOffset(wire.TopicTimer, 0),
		QueueOffset: t.queueOffset, Logger: cfg.Log, Elected: tc.Elected,
	})
	if err != nil {
		return nil, err
	}
	t.files = files
	for hash, n := range files.Pending() {
		counts.add(nil, hash, n)
	}
	return t, nil
}

// Close closes the files. The service must be stopped.
func (t *Timers) Close() error {
	if t.files == nil {
		return nil
	}
	return t.files.Close()
}

// Start begins to deliver, from where the files are. It does nothing if the service is
// running, or timers are disabled.
func (t *Timers) Start() {
	if t.files == nil || t.runner.Running() {
		return
	}
	if st := t.cfg.Store; t.files.Lead(st.MinOffset(wire.TopicTimer, 0), st.MaxOffset(wire.TopicTimer, 0)) {
		t.ready, t.recalled = heap.New(readyTimer.before), recalls{}
		t.counts.clear()
	}
	t.idle.Store(false)
	t.stoppedAt.Store(0)
	t.failures, t.resume = 0, 0
	t.runner.Start()
}

// Follow takes over how far the timers of the master have come. checkpoint is its response to
// GET_TIMER_CHECK_POINT, which depends on the commit log up to logEnd. The service must be
// stopped. When it is started again, it reads the whole timer topic, and delivers what the
// master had not delivered.
func (t *Timers) Follow(checkpoint []byte, logEnd int64) error {
	if t.files == nil {
		return nil
	}
	t.stoppedAt.Store(0)
	return t.files.Follow(checkpoint, logEnd)
}

// Progress returns exactly which messages have been delivered; nil if timers are disabled.
func (t *Timers) Progress() []byte {
	if t.files == nil {
		return nil
	}
	return t.files.Progress()
}

// FollowProgress is like [Timers.Follow] for the result of [Timers.Progress] of an elected leader.
func (t *Timers) FollowProgress(progress []byte) error {
	if t.files == nil {
		return nil
	}
	t.stoppedAt.Store(0)
	return t.files.FollowProgress(progress)
}

// Stop stops the service and waits for its goroutine.
func (t *Timers) Stop() {
	t.stoppedAt.Store(t.deliveredUntil())
	t.runner.Stop()
	t.first.Store(0)
}

// Arrived is called for each record that can be read from the timer topic. It does not
// block.
func (t *Timers) Arrived() {
	if t.idle.Load() && t.idle.Swap(false) {
		t.runner.Ask()
	}
}

// Settle blocks until everything that is due has been delivered, or could not be stored.
func (t *Timers) Settle(ctx context.Context) error { return t.runner.Settle(ctx) }

// NextDue returns when the next message is due or will be tried again, as far as is known;
// false if none waits. changed is closed when that changes, or the service stops. It is
// nil if the service is stopped.
func (t *Timers) NextDue() (at time.Time, ok bool, changed <-chan struct{}) { return t.runner.Due() }

// Lateness returns for how long the earliest message has been due without being delivered.
func (t *Timers) Lateness() time.Duration {
	first := t.first.Load()
	if first == 0 {
		return 0
	}
	return max(t.cfg.Clock.Now().Sub(time.UnixMilli(first)), 0)
}

// Unread returns how many messages the service has not read yet.
func (t *Timers) Unread() int64 {
	if t.files == nil {
		return 0
	}
	return max(t.cfg.Store.MaxOffset(wire.TopicTimer, 0)-t.files.State().Queue, 0)
}

// Waiting returns how many messages have not been delivered.
func (t *Timers) Waiting() int64 { return t.Unread() + t.counts.Total() }

// Checkpoint returns how far the timers have come, in the format of [CheckpointFile];
// false if timers are disabled.
func (t *Timers) Checkpoint() ([]byte, bool) {
	if t.files == nil {
		return nil, false
	}
	return t.files.Checkpoint(t.deliveredUntil()), true
}

// deliveredUntil returns a time in ms up to which everything is delivered, 0 if only the files
// know. It is later than the last message, which a slave would otherwise deliver again.
func (t *Timers) deliveredUntil() int64 {
	now := t.cfg.Clock.Now().UnixMilli()
	if _, _, running := t.NextDue(); running != nil && t.idle.Load() {
		// Unlike NextDue, t.first is current once idle is set, and does not move while the store refuses a message.
		if first := t.first.Load(); first == 0 || first > now {
			return t.periodStart(now)
		}
	}
	return t.stoppedAt.Load()
}

// Save saves how far the timers have come, as far as the commit log is on disk. It returns
// [persist.ErrNotFlushed] if that is not all.
func (t *Timers) Save() error {
	if t.files == nil {
		return nil
	}
	waits, err := t.files.Save(t.cfg.Store.FlushedTo(), t.cfg.Clock.Now().UnixMilli())
	if err == nil && waits {
		return persist.ErrNotFlushed
	}
	return err
}

// HadTimers reports whether a timer message was due when the newest message was stored.
func HadTimers(st *store.Store) (had bool) {
	for offset := int64(0); !had; offset++ {
		at, u, ok := st.NextUnit(wire.TopicTimer, 0, offset)
		if !ok {
			break
		}
		offset = at
		st.Record(u, func(r *wire.Record) {
			p := readParked(r)
			had = p.problem == "" && p.due <= st.NewestTime()
		})
	}
	return had
}

func (t *Timers) precision() int64 { return t.timer.Precision.Milliseconds() }

// period returns for how many ms of due times messages are delivered together.
func (t *Timers) period() int64 { return max(min(t.timer.Reversal.Milliseconds(), t.precision()), 1) }

func (t *Timers) periodStart(ms int64) int64 { return ms / t.period() * t.period() }

// window returns how far ahead of now a unit may be, in ms.
func (t *Timers) window() int64 {
	slots := int64(t.timer.RollSlots)
	if most := int64(timer.WheelSlots/2 - 60); slots < 2 || slots > most {
		slots = most
	}
	return slots * t.precision()
}

// queueOffset returns the offset of a timer message's record in its queue.
func (t *Timers) queueOffset(phy int64, size int32) (offset int64, ok bool) {
	t.cfg.Store.Record(cq.Unit{Phy: phy, Size: size}, func(r *wire.Record) {
		offset, ok = r.QueueOffset, string(r.Topic) == wire.TopicTimer && r.PhyOffset == phy
	})
	return offset, ok
}
