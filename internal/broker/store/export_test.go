package store

import (
	"context"

	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// FlushNow flushes log, consume queues and checkpoint as the flushers do when
// their thorough interval has passed.
func (s *Store) FlushNow() error {
	if s.sync == nil { // the flusher does it otherwise
		if err := s.flushLog(); err != nil {
			return err
		}
	}
	return s.flushUnits(s.queues.all(nil), true)
}

// FlushIndexNow flushes index files that are full, and the checkpoint.
func (s *Store) FlushIndexNow() error {
	if err := s.flushIndex(); err != nil {
		return err
	}
	return s.checkpoint.flush()
}

// CleanIndexNow removes index files without records in the log.
func (s *Store) CleanIndexNow() error { return s.indexer.clean(s.log.begin()) }

// LogBegin returns the log position before which the cleaner takes records to be gone.
func (s *Store) LogBegin() int64 { return s.log.begin() }

// DropFirstLogFile removes the oldest commit log file.
func (s *Store) DropFirstLogFile() error {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	return s.log.seq.RemoveFirst()
}

// FlushLog flushes the commit log alone.
func (s *Store) FlushLog() error { return s.flushLog() }

// CleanNow runs the cleaner and waits for its end.
func (s *Store) CleanNow(ctx context.Context) error { return s.askCleaner(ctx, s.cleaning.runRequests) }

// HoldLogFile holds the commit log file that has the byte at phy.
func (s *Store) HoldLogFile(phy int64) *mfile.File { return s.log.seq.Acquire(phy) }

// QueueFiles returns the number of files of a consume queue.
func (s *Store) QueueFiles(topic string, queueID int32) int {
	return len(s.queues.find(topic, queueID).cq.Files())
}

// Scan exports scan for the fuzzer. It returns the length of the record or filler
// at the start of b, 0 if there is neither.
func Scan(b []byte, phy int64, r *wire.Record) (n int64, record bool) {
	what, n, _ := scan(b, phy, true, r)
	return n, what == foundRecord
}

// Watch calls f with each record that is dispatched from now on.
func (s *Store) Watch(f func(*wire.Record)) {
	s.dispatch.whileIdle(func() { s.dispatch.followers = append(s.dispatch.followers, watcher(f)) })
}

type watcher func(*wire.Record)

func (w watcher) follow(series []record) (int, error) {
	for i := range series {
		w(&series[i].Record)
	}
	return len(series), nil
}

// EachArrival returns a function for [Config.OnArrival] that calls f for each record.
func EachArrival(f func(Arrival)) func([]Arrival) {
	return func(as []Arrival) {
		for _, a := range as {
			f(a)
		}
	}
}

// Stopping is closed when the store's goroutines have been told to end.
func (s *Store) Stopping() <-chan struct{} { return s.group.Context().Done() }
