package chaos

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// plan is everything about a round that its seed decides.
type plan struct {
	processes bool
	size      int
	syncFlush bool
	fileSize  int
	latency   time.Duration
	episodes  []episode
}

// episode is a set of faults that begins with a healthy group.
type episode []step

type step struct {
	fault
	from, until time.Duration // since the start of the episode
	atLeader    bool
	victim      int // index of the member, unless the leader is meant and there is one
	seed        uint64
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func upTo(r *rand.Rand, d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }

func newPlan(seed uint64) plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := plan{
		processes: haveProcesses && seed%10 == 0,
		size:      pick(r, 3, 3, 5),
		syncFlush: pick(r, true, true, false),
		fileSize:  pick(r, 32, 128, 512) << 10,
		latency:   pick[time.Duration](r, 1, 2, 8) * time.Millisecond,
	}
	// The first fault hits the leader and nothing overlaps it, so that its effect can be timed.
	first := p.newEpisode(r, 1)
	first[0].atLeader, first[0].until = true, first[0].from+2*time.Second
	p.episodes = []episode{first, p.newEpisode(r, 2+r.IntN(4))}
	if !p.processes {
		p.episodes = append(p.episodes, p.newEpisode(r, 2+r.IntN(6)))
	}
	return p
}

// newEpisode chooses n faults. At most a minority loses data, as more than that needs an operator.
func (p plan) newEpisode(r *rand.Rand, n int) (e episode) {
	var from time.Duration
	for losses := 0; len(e) < n; {
		f := pick(r, faults...)
		if f.traits&virtualOnly != 0 && p.processes || f.traits&syncFlushOnly != 0 && !p.syncFlush {
			continue
		}
		if f.traits&losesData != 0 || f.traits&losesUnsynced != 0 && !p.syncFlush {
			if losses++; losses > p.size/2 {
				continue
			}
		}
		from += upTo(r, pick(r, 150*time.Millisecond, time.Second))
		until := from + upTo(r, pick(r, 100*time.Millisecond, time.Second, 4*time.Second))
		e = append(e, step{f, from, until, pick(r, true, true, false) || f.name == "handover", r.IntN(p.size), r.Uint64()})
	}
	return e
}

// anyDisk makes brokers independent of how full the disk of this machine is.
const anyDisk = "diskSpaceWarningLevelRatio=99\n"

// settings returns lines of broker.conf: small files, and frequent checks of disks and transactions.
func (p plan) settings() string {
	flush := "ASYNC_FLUSH"
	if p.syncFlush {
		flush = "SYNC_FLUSH"
	}
	return anyDisk + fmt.Sprintf(`flushDiskType=%s
mappedFileSizeCommitLog=%d
mappedFileSizeConsumeQueue=8000
mappedFileSizeTimerLog=65536
maxHashSlotNum=100
maxIndexNum=2000
cleanResourceInterval=500
recallMessageEnable=true
transactionTimeOut=1000
transactionCheckInterval=1000
transactionCheckMax=1000
`, flush, p.fileSize)
}
