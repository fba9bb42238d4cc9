//go:build unix

package main

import (
	"context"
	"fmt"
	"syscall"
	"time"
)

const (
	members   = 3
	senders   = 20
	quickCall = 20 * time.Millisecond
	slowCall  = 3 * time.Second
	step      = 5 * time.Second // between two things that happen
	pauseTime = 2500 * time.Millisecond

	// While the provider is down, every providerEvery-th message needs it. That lasts through a deployment.
	providerEvery = 50
	providerDown  = 6 * step
)

// An event happens while messages flow.
type event struct {
	name       string
	happen     func(*run, context.Context) error
	perSecond  int
	slowEvery  int  // every such call is slow; 0: none
	ordered    bool // each sender has a key, and the members keep its order
	proxied    bool
	moreTopics int // besides the first

	// What this module's client must achieve.
	uneventful  bool
	longestWait time.Duration // 0: any
	idleWait    time.Duration // the same in queues without a slow call
}

var events = []event{
	{name: "Deployment, some slow calls", happen: (*run).deploy, perSecond: 100, slowEvery: 50, uneventful: true, longestWait: slowCall + time.Second, idleWait: 2 * time.Second},
	{name: "Deployment, only slow calls", happen: (*run).deploy, perSecond: 8, slowEvery: 1, uneventful: true, longestWait: slowCall + time.Second, idleWait: 2 * time.Second},
	{name: "Deployment, ordered", happen: (*run).deploy, perSecond: 100, ordered: true, uneventful: true, longestWait: quickCall + time.Second},
	{name: "Deployment, 100 topics", happen: (*run).deploy, perSecond: 100, moreTopics: 99, uneventful: true, longestWait: time.Second},
	{name: "Deployment during an outage of a provider", happen: (*run).deployDuringOutage, perSecond: 100, uneventful: true},
	{name: "Both brokers pause", happen: (*run).pause, perSecond: 100, uneventful: true},
	{name: "Both brokers pause, ordered", happen: (*run).pause, perSecond: 100, ordered: true, uneventful: true},
	{name: "A member is killed", happen: (*run).killMember, perSecond: 100, longestWait: time.Second},
	{name: "A broker restarts", happen: (*run).restartBroker, perSecond: 100},
	{name: "Deployment behind the proxy", happen: (*run).deploy, perSecond: 100, slowEvery: 50, proxied: true, uneventful: true, longestWait: slowCall + 3*time.Second},
	{name: "Pause behind the proxy", happen: (*run).pause, perSecond: 100, proxied: true, uneventful: true},
}

func (e event) check(r result) error {
	switch {
	case r.lost > 0:
		return fmt.Errorf("%s: %d messages were not handled", e.name, r.lost)
	case e.uneventful && r.repeated+r.interrupted+r.failed > 0, e.ordered && r.overtaken > 0:
		return fmt.Errorf("%s: the application has noticed it", e.name)
	case e.longestWait > 0 && r.longestWait > e.longestWait:
		return fmt.Errorf("%s: a message has waited for more than %v", e.name, e.longestWait)
	case e.idleWait > 0 && r.idleWait > e.idleWait:
		return fmt.Errorf("%s: a message in a queue without a slow call has waited for more than %v", e.name, e.idleWait)
	}
	return nil
}

// deploy replaces each member. The old one gets SIGTERM a while after the new one is ready.
func (r *run) deploy(ctx context.Context) error {
	for i := range members {
		if err := r.addMember(ctx); err != nil {
			return err
		}
		sleep(ctx, step)
		_ = r.members[i].Stop(syscall.SIGTERM, processLimit) // the ledger judges the outcome
	}
	return nil
}

// deployDuringOutage begins a while after the provider has gone down, and ends when it is back.
func (r *run) deployDuringOutage(ctx context.Context) error {
	back := time.Now().Add(providerDown)
	r.providerBack.Store(back.UnixMilli())
	sleep(ctx, step)
	defer func() { sleep(ctx, time.Until(back)) }()
	return r.deploy(ctx)
}

func (r *run) pause(ctx context.Context) error {
	for range 3 {
		r.cluster.signalBrokers(syscall.SIGSTOP)
		sleep(ctx, pauseTime)
		r.cluster.signalBrokers(syscall.SIGCONT)
		sleep(ctx, step-pauseTime)
	}
	return nil
}

func (r *run) killMember(context.Context) error {
	r.members[0].Kill()
	return nil
}

func (r *run) restartBroker(ctx context.Context) error {
	b := r.cluster.brokers[0]
	_ = b.process.Stop(syscall.SIGTERM, processLimit) // a JVM ends with the status of its signal
	return r.cluster.startBroker(ctx, b)
}

func sleep(ctx context.Context, d time.Duration) (slept bool) {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
