package sqlmq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

// A flight sends some lanes to one destination, on a goroutine of its own. Rows that it neither stores nor
// fails are read again.
type flight struct {
	to      *destination
	rows    []*row
	bytes   int64
	awaited bool
	delays  delays
	began   time.Time

	// These belong to the goroutine until it has ended.
	lanes  []*lane
	window window
	stored []*row
	failed []*lane // with their first row
	broken bool    // the destination has failed
	took   time.Duration
}

// lane has the rows of a page that must be sent in order. A row without a sharding key has its own.
type lane struct {
	rows  []*row
	msgs  []*rocketmq.Message // of the first rows, up to one that cannot be decoded
	alone bool                // a request with several of them was refused

	// Of the last request.
	tried, stored int
	err           error
}

const (
	// A lane with at least minRun small messages in a row sends them in one request. Shorter ones
	// do better by sharing requests with other lanes.
	minRun   = 8
	runBytes = 4096 // larger bodies would lose their compression

	// lateResponse is when a producer with default options repeats a request, even if its send then succeeds.
	lateResponse = time.Second
)

// run sends in waves, with at most one request of each lane. The producer's own order is not enough: it
// takes new messages of a key after one has failed. It does combine the messages of different lanes.
func (f *flight) run(ctx, stopping context.Context, retrying, once *send.Pipeline) {
	requests := run.NewGroup(context.Background())
	defer requests.Stop()
	lanes := slices.DeleteFunc(f.lanes, func(l *lane) bool {
		l.decode(f.delays)
		return !f.note(l)
	})
	for len(lanes) > 0 && !f.broken && f.took < renewAfter && (f.took == 0 || stopping.Err() == nil) {
		var silence error // a paused broker would store the message again
		if f.window.late && !f.window.answers {
			silence = retrying.ProbeFor(ctx, lanes[0].msgs[0])
		}
		began, n, bytes := time.Now(), 0, int64(0)
		for ; n < len(lanes) && bytes < f.window.bytes && (n == 0 || f.window.answers); n++ {
			bytes += lanes[n].plan(retrying, f.window.bytes-bytes)
		}
		// Asynchronous sends are cheaper, but share a few goroutines when they wait for a route or a
		// connection. So they are only for large waves, which a destination gets while it works.
		async := bytes > firstWindow+runBytes && n > 32
		pipe := retrying
		if f.window.late {
			pipe = once
		}
		var wave sync.WaitGroup
		wave.Add(n)
		for _, l := range lanes[:n] {
			if silence != nil {
				l.noteResult(nil, silence)
				wave.Done()
			} else if async && l.tried == 1 {
				pipe.SendAsync(ctx, l.msgs[0], l.options(), func(_ rocketmq.SendResult, err error) {
					l.noteResult(nil, err)
					wave.Done()
				})
			} else {
				requests.Go(func(context.Context) {
					defer wave.Done()
					l.send(ctx, pipe)
				})
			}
		}
		wave.Wait()
		took := time.Since(began)
		f.window.late = took > lateResponse || f.window.late && took > waveTime ||
			slices.ContainsFunc(lanes[:n], func(l *lane) bool { return errors.Is(l.cause(), rocketmq.ErrTimeout) })
		before := len(f.stored)
		for _, l := range lanes[:n] {
			if f.note(l) {
				lanes = append(lanes, l)
			}
		}
		if f.window.answers = !f.broken; f.broken || len(f.stored) > before {
			f.window.adapt(bytes, time.Since(began), n == 1 && lanes[0].tried == 1, f.broken)
		}
		lanes, f.took = lanes[n:], time.Since(f.began)
	}
}

// decode sets msgs, and err if the first row is at fault.
func (l *lane) decode(d delays) {
	for i, r := range l.rows {
		if !r.loaded() {
			return
		}
		m, err := decode(r.stored)
		if err == nil && len(r.id) != send.IDLen {
			err = fmt.Errorf("%w: its id has %d bytes", errDamaged, len(r.id))
		}
		if err != nil {
			if i == 0 {
				l.err = err
			}
			return
		}
		m.Delay = d.remaining(m, r)
		l.msgs = append(l.msgs, m)
	}
}

// plan chooses the messages of the next request, which exceeds room by less than one, and returns their size.
func (l *lane) plan(pipe *send.Pipeline, room int64) (bytes int64) {
	n := 0
	for !l.alone && n < len(l.msgs) && len(l.msgs[n].Body) < runBytes && pipe.Combinable(l.msgs[n]) {
		n++
	}
	if n < minRun {
		n = 1
	}
	for l.tried = 0; l.tried < n && bytes < room; l.tried++ {
		bytes += l.rows[l.tried].size + messageOverhead
	}
	return bytes
}

func (l *lane) options() send.Options {
	ids := make([]string, l.tried)
	for i := range ids {
		ids[i] = l.rows[i].id
	}
	return send.Options{IDs: ids}
}

func (l *lane) send(ctx context.Context, pipe *send.Pipeline) {
	var errs []error
	err := guard.Call[rocketmq.PanicError](func() (err error) { // for the user's selector
		if l.tried == 1 {
			_, err = pipe.Send(ctx, l.msgs[0], l.options())
		} else {
			_, errs, err = pipe.SendBatch(ctx, l.msgs[:l.tried], l.options())
		}
		return err
	})
	l.noteResult(errs, err)
}

func (l *lane) noteResult(errs []error, err error) {
	if l.stored, l.err = l.tried, err; err != nil {
		l.stored = 0
	} else if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		l.stored, l.err = i, errs[i]
	}
}

// note takes the outcome of the last request of l, and reports whether l can go on.
func (f *flight) note(l *lane) bool {
	f.stored, l.rows, l.msgs = append(f.stored, l.rows[:l.stored]...), l.rows[l.stored:], l.msgs[l.stored:]
	switch {
	case l.err == nil:
		return len(l.msgs) > 0
	case l.destinationFailed():
		f.broken = true
	case l.tried > 1:
		l.alone = true // to find the message that is at fault
		return true
	}
	f.failed = append(f.failed, l)
	return false
}

// destinationFailed reports whether other messages would fail as the first of l has. Brokers also use
// SYSTEM_ERROR for faults of one message, such as a reply whose client is gone.
func (l *lane) destinationFailed() bool {
	return !refused(l.err) && slices.ContainsFunc([]error{
		rocketmq.ErrTimeout, rocketmq.ErrConnection, rocketmq.ErrBusy, rocketmq.ErrUnavailable, rocketmq.ErrNameServer, rocketmq.ErrNotDurable,
		rocketmq.ErrTopicNotFound, rocketmq.ErrNoQueue, rocketmq.ErrNoPermission, rocketmq.ErrUnauthorized,
	}, func(target error) bool { return errors.Is(l.cause(), target) })
}

// cause returns the error of l without the details of its attempts.
func (l *lane) cause() error {
	if e, ok := errors.AsType[*rocketmq.SendError](l.err); ok && e.Cause != nil {
		return e.Cause
	}
	return l.err
}

// refused reports whether a message will fail again whatever happens to the cluster, unless its limits are changed.
func refused(err error) bool {
	return errors.Is(err, errDamaged) ||
		(errors.Is(err, rocketmq.ErrInvalidMessage) || errors.Is(err, rocketmq.ErrTooLarge)) && !rocketmq.IsRetryable(err)
}
