package txn

import (
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

// maxBackground limits the outcomes that wait for their confirmation in the background. At a
// round trip of 20 ms that is enough for 50,000 transactions per second.
const maxBackground = 1024

var errInBackground = errors.New("txn: the outcome is being sent in the background")

// sendInBackground starts sendOutcome on a goroutine, and reports whether it did. If not, the
// caller has to send the outcome, which slows it down to the pace of the broker.
func (p *Producer) sendInBackground(ctx context.Context, half *send.Half, s State) bool {
	if !p.cfg.background || s == Unknown || !p.pipe.Enter() { // brokers do not confirm Unknown
		return false
	}
	end := p.commits.begin(half, s)
	leave := func() {
		end()
		p.inBackground.Add(-1)
		p.pipe.Leave()
	}
	d := half.Decision(s.flag())
	started := p.inBackground.Add(1) <= maxBackground && p.background.Go(func(context.Context) {
		defer leave()
		if _, rejected := p.sendOutcome(ctx, d, s); rejected != nil {
			p.log.Error("the broker has refused the outcome of a transaction for good", "id", d.ID, "topic", d.Topic, "state", s, "err", outcomeError(s, nil, rejected))
		}
	})
	if !started {
		leave()
	}
	return started
}

// sendOutcome tells the broker the outcome of a transaction. unconfirmed is why the broker has
// not confirmed it. If the broker will never carry it out, rejected says why.
func (p *Producer) sendOutcome(ctx context.Context, d *send.Decision, s State) (unconfirmed, rejected error) {
	err := p.decide(ctx, d)
	rejected = rejection(s, err)
	if s == Commit && err != nil && rejected == nil && p.injector == nil {
		p.unconfirmed.add(d)
	}
	// Not earlier: Apache's broker would deliver the message for the commit and again for a check.
	p.running.remove(d.ID)
	if err == nil {
		return nil, nil
	}
	if s == Unknown { // the broker sends a check in any case
		p.log.Debug("could not tell the broker that the outcome of a transaction is unknown", "id", d.ID, "topic", d.Topic, "err", err)
		return nil, nil
	}
	switch {
	case errors.Is(err, send.ErrProxied):
		p.proxied.Do(func() {
			p.log.Warn("behind Apache's proxy, the outcome of a transaction only takes effect when the broker checks it; package grpcmq avoids that delay", "topic", d.Topic)
		})
	case rejected == nil:
		p.log.Warn("the broker has not confirmed the outcome of a transaction and will send a check", "id", d.ID, "topic", d.Topic, "state", s, "err", err)
	case s == Rollback && !errors.Is(rejected, ErrDecided):
		return nil, nil // the broker does not have the message, so nothing is delivered
	default:
		rejected = fmt.Errorf("message %s to topic %q: %w", d.ID, d.Topic, rejected)
	}
	bridge.CallHooks(p.log, p.hooks, func(h rocketmq.HookUnconfirmed) {
		h.OnUnconfirmed(ctx, rocketmq.UnconfirmedInfo{
			Group: p.group, Topic: d.Topic, MessageID: d.ID, Commit: s == Commit, Err: outcomeError(s, err, rejected),
		})
	})
	return err, rejected
}

// decide sends a decision to the broker, unless testbroker.Explore loses it.
func (p *Producer) decide(ctx context.Context, d *send.Decision) error {
	if p.injector != nil {
		if err := p.injector.InjectDecision(d.ID); err != nil {
			return err
		}
	}
	return p.pipe.Decide(ctx, d)
}

// outcomeError makes one error of the results of sendOutcome.
func outcomeError(s State, unconfirmed, rejected error) error {
	switch {
	case rejected != nil && s == Commit:
		return because(ErrLost, rejected)
	case rejected == nil && unconfirmed != nil:
		return because(ErrUnknown, unconfirmed)
	}
	return rejected
}
