package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/clock"
)

// symptom is a sign that a reachable master may have lost its role. 0 means none.
type symptom int

const (
	refuses symptom = iota + 1 // it has answered with code 14
	stalls                     // it has left a request unanswered
)

// doubts are the masters with replicas that have shown a symptom lately. They may answer probes,
// but the client still looks for a successor.
type doubts struct {
	mu   sync.Mutex          // guards last
	last map[string]sighting // by address
}

type sighting struct {
	symptom symptom
	at      time.Time
}

func (d *doubts) about(addr string) symptom {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x := d.last[addr]; time.Since(x.at) < ElectionTime {
		return x.symptom
	}
	return 0
}

// add reports whether the doubt is new.
func (d *doubts) add(addr string, s symptom) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last == nil {
		d.last = make(map[string]sighting)
	}
	before := d.last[addr]
	d.last[addr] = sighting{s, time.Now()}
	return time.Since(before.at) >= ElectionTime
}

func (d *doubts) forget(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.last, addr)
}

// NotServing notes that the broker at addr has answered with code 14. If it is listed as a master
// with replicas, the client looks for its successor.
func (r *Runtime) NotServing(addr string) { r.doubt(addr, refuses) }

func (r *Runtime) doubt(addr string, s symptom) {
	if topic := r.topicLedBy(addr); topic != "" && r.doubts.add(addr, s) {
		r.refreshNow(topic)
		r.wakeScouts()
	}
}

// topicLedBy returns a topic that has a master with replicas at addr, "" if there is none.
func (r *Runtime) topicLedBy(addr string) string {
	for master, topic := range r.replicatedMasters {
		if master == addr {
			return topic
		}
	}
	return ""
}

// replicatedMasters yields the masters that have replicas, once for each of their topics.
func (r *Runtime) replicatedMasters(yield func(addr, topic string) bool) {
	for topic, rt := range *r.routes.known.Load() {
		for _, b := range rt.Brokers {
			if b.Replicated() && b.Master() != "" && !yield(b.Master(), topic) {
				return
			}
		}
	}
}

// Replicated reports whether a broker has replicas in the known route of a topic.
func (r *Runtime) Replicated(topic, broker string) bool {
	rt, ok := r.CachedRoute(topic)
	return ok && rt.Brokers[broker].Replicated()
}

// MasterGone reports whether a request that has failed with err may succeed at the next master.
func MasterGone(err error) bool {
	return errors.Is(err, ErrConnection) || errors.Is(err, ErrUnavailable)
}

// AcrossElection calls attempt, which must look up the address itself. For a replicated broker
// it does so again while the master is gone, for at most the request timeout.
func (r *Runtime) AcrossElection(ctx context.Context, replicated bool, attempt func() error) error {
	began := time.Now()
	for {
		err := attempt()
		took := time.Since(began)
		pause := SeekPause(took)
		if !replicated || !MasterGone(err) || took+pause >= r.cfg.RequestTimeout {
			return err
		}
		if !clock.Sleep(ctx, clock.Real(), pause) {
			return errors.Join(err, context.Cause(ctx))
		}
	}
}
