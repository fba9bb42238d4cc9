package main

import (
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/relay"
)

// A link is a relay with a known round trip. It measures that with an echo behind a second relay,
// which shares the delay and the process with the first.
type link struct {
	first *relay.Relay
	delay atomic.Int64
	probe net.Conn
	open  []io.Closer
}

func startLink(addr, to string) (*link, error) {
	l := &link{}
	err := l.start(addr, to)
	if err != nil {
		l.stop()
		return nil, err
	}
	return l, nil
}

// add starts a further relay with the same round trip.
func (l *link) add(addr, to string) (*relay.Relay, error) {
	r, err := relay.Start(addr, &l.delay, to)
	if err == nil {
		l.open = append(l.open, r)
	}
	return r, err
}

func (l *link) start(addr, to string) (err error) {
	if l.first, err = l.add(addr, to); err != nil {
		return err
	}
	echo, err := listenEcho()
	if err != nil {
		return err
	}
	l.open = append(l.open, echo)
	r, err := l.add("127.0.0.1:0", echo.Addr().String())
	if err != nil {
		return err
	}
	if l.probe, err = net.Dial("tcp", r.Addr().String()); err != nil {
		return err
	}
	l.open = append(l.open, l.probe)
	return nil
}

func (l *link) stop() {
	for _, c := range l.open {
		_ = c.Close()
	}
}

// set sets the round trip. The delay leaves out what the relay itself takes at best, so that a busy
// machine does not make it too short.
func (l *link) set(roundTrip time.Duration) error {
	l.delay.Store(int64(roundTrip / 2))
	own := roundTrip / 5 // at most
	for range 15 {
		sent := time.Now()
		if err := ping(l.probe); err != nil {
			return err
		}
		own = min(own, time.Since(sent)-roundTrip)
	}
	l.delay.Store(int64((roundTrip - own) / 2))
	return nil
}

// watch runs a load, and adds the round trip and the relay's CPU time to its result.
func (l *link) watch(load func() (point, error)) (point, error) {
	var over atomic.Bool
	var took []time.Duration
	probed := make(chan error)
	go func() {
		var err error
		for err == nil && (took == nil || !over.Load()) {
			time.Sleep(20 * time.Millisecond)
			sent := time.Now()
			err = ping(l.probe)
			took = append(took, time.Since(sent))
		}
		probed <- err
	}()
	before := ownCPU()
	p, err := load()
	p.RelayCPU = float64((ownCPU() - before).Microseconds()) / float64(max(1, p.Total))
	over.Store(true)
	if failure := <-probed; err == nil {
		err = failure
	}
	slices.Sort(took)
	p.RoundTrip = percentile(took, 50)
	return p, err
}
