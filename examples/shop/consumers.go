package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/consumer/servicehttp"
	"github.com/gorocketmq/rocketmq/contrib/promrmq"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

// services returns the consumers, and a server for probes and metrics.
func (s *shop) services(cl *rocketmq.Client) (*consumer.Combined, error) {
	all, err := s.consumers(cl)
	if err != nil {
		return nil, err
	}
	metrics := promrmq.New()
	metrics.WatchAll(all)
	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics)
	web := servicehttp.Probes(all, promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	all.AddInput(servicehttp.NewServer(&http.Server{Addr: s.probes, Handler: web}, time.Second))
	return all, all.Err()
}

// consumers returns the consumers with their inbox, and the relay of the outbox and the timers.
func (s *shop) consumers(cl *rocketmq.Client) (*consumer.Combined, error) {
	inbox, err := sqlmq.NewInbox(s.store, sqlmq.PerGroup, sqlmq.WithKey(eventKey))
	if err != nil {
		return nil, err
	}
	till := event.Router{s.placed.HandleOnce(inbox, s.register), event.OneTransaction()} // one commit for a batch
	canceller := event.Router{s.due.Handle(s.closeUnpaid)}
	logistics := event.Router{s.paid.HandleOnce(inbox, s.ship), event.IgnoreOthers()}
	ledger := event.Router{s.paid.HandleOnce(inbox, s.book), s.refunded.HandleOnce(inbox, s.book)}

	all := consumer.Combine()
	all.Add(sqlmq.NewRelay(s.store, sqlmq.WithProducer(producer.WithGroup(s.producers))))
	all.Add(consumer.NewPush(cl, s.till, till.Subscribe(consumer.Batch(32), consumer.BatchWait(100*time.Millisecond))))
	all.Add(consumer.NewPush(cl, s.canceller, canceller.Subscribe()))
	all.Add(consumer.NewPush(cl, s.logistics, logistics.Subscribe()))
	all.Add(consumer.NewOrdered(cl, s.ledger, ledger.Subscribe(consumer.ByKey())))
	return all, errors.Join(all.Err(), s.plan().Covers(all, s.placed, s.paid, s.refunded, s.due))
}

// register writes the receipt of a new order.
func (s *shop) register(ctx context.Context, tx *sql.Tx, e *details, m *rocketmq.MessageView) error {
	if newOrder(e.Order).fate == fateForgetful {
		s.tl.some("asked", "till", "order %d arrives after %.1f s, when the broker has asked about it", e.Order, time.Since(m.BornAt).Seconds())
	}
	s.tl.some("till", "till", "order %d has %v to be paid", e.Order, s.timeout)
	_, err := s.exec(ctx, tx, `insert into receipts values (?)`, e.Order)
	return err
}

// closeUnpaid handles the timer of an order. It checks the status, because a payment can come too late
// to cancel the timer. That also makes a duplicate harmless, so it needs no inbox.
func (s *shop) closeUnpaid(ctx context.Context, e *details, _ *rocketmq.MessageView) error {
	changed, err := s.exec(ctx, s.db, `update orders set status = 'cancelled' where id = ? and status = 'placed'`, e.Order)
	if changed {
		s.tl.some("cancel", "till", "order %d of %s was not paid in time and is cancelled", e.Order, ctx.Value(customerKey{}))
	}
	return err
}

// book adds a line to the ledger of an order. Its consumer keeps the order of each key, so a
// refund never comes before its payment.
func (s *shop) book(ctx context.Context, tx *sql.Tx, e *details, _ *rocketmq.MessageView) error {
	var lines int
	if err := tx.QueryRowContext(ctx, s.bind(`select count(*) from ledger where order_id = ?`), e.Order).Scan(&lines); err != nil {
		return err
	}
	_, err := s.exec(ctx, tx, `insert into ledger values (?, ?, ?)`, e.Order, lines+1, e.Cents)
	return err
}

// poisonAttempts is how often logistics tries to read a message.
const poisonAttempts = 2

// ship ships a paid order.
func (s *shop) ship(ctx context.Context, tx *sql.Tx, e *details, m *rocketmq.MessageView) error {
	address, err := s.address(e.Address)
	switch {
	case err != nil && m.Attempt >= poisonAttempts:
		s.tl.some("dead", "logistics", "order %d, attempt %d: %v; to the dead letters", e.Order, m.Attempt, err)
		return consumer.DeadLetter(err)
	case err != nil:
		return consumer.RetryAfter(time.Second, err)
	}
	if _, err := s.exec(ctx, tx, `insert into parcels values (?, ?)`, e.Order, address); err != nil {
		s.tl.some("down", "logistics", "order %d cannot be shipped, again in a second: %v", e.Order, err)
		return consumer.Postpone(time.Second, err)
	}
	s.tl.some("shipped", "logistics", "order %d is shipped at attempt %d", e.Order, m.Attempt)
	return nil
}

// address decodes an address. The old version of the logistics only knows plain text.
func (s *shop) address(raw json.RawMessage) (text string, err error) {
	if err = json.Unmarshal(raw, &text); err == nil || !s.upgraded.Load() {
		return text, err
	}
	var a struct{ Street, Town string }
	if err := json.Unmarshal(raw, &a); err != nil {
		return "", err
	}
	return a.Street + ", " + a.Town, nil
}

// outage takes the table of the logistics away for d, like a careless migration.
func (s *shop) outage(ctx context.Context, d time.Duration) error {
	if _, err := s.exec(ctx, s.db, `alter table parcels rename to old_parcels`); err != nil {
		return err
	}
	s.tl.say("logistics", "a migration takes the table of the logistics away for %v", d)
	pause(ctx, d)
	defer s.tl.say("logistics", "the migration has ended")
	_, err := s.exec(context.WithoutCancel(ctx), s.db, `alter table old_parcels rename to parcels`)
	return err
}
