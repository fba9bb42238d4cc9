package pairs

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
)

var (
	errFailed   = errors.New("the bank is busy")
	errRejected = errors.New("the account is closed")
	errFormat   = errors.New("the format is unknown")
)

func (s *service) eventType(tag string) event.Type[payment] {
	return event.Type[payment]{
		Topic:       topic,
		Tag:         tag,
		ShardingKey: func(p *payment) string { return p.Account },
		Keys:        func(p *payment) []string { return []string{p.ID} },
		Marshal:     json.Marshal,
		Unmarshal:   s.unmarshal,
	}
}

// unmarshal fails for an undecodable event until that has failed once, as if a deployment had then repaired the decoder.
func (s *service) unmarshal(body []byte, v any) error {
	if err := json.Unmarshal(body, v); err != nil {
		return err
	}
	e := s.journal.script(v.(*payment).ID)
	if !e.undecodable {
		return nil
	}
	if _, failed := s.journal.results(e); failed == 0 {
		return errFormat
	}
	return nil
}

func (s *service) handle(ctx context.Context, p *payment, m *rocketmq.MessageView) error {
	return s.perform(ctx, nil, p, m, 1)
}

func (s *service) handleInTx(ctx context.Context, tx *sql.Tx, p *payment, m *rocketmq.MessageView) error {
	return s.perform(ctx, tx, p, m, 1)
}

func (s *service) handleBatch(ctx context.Context, events []event.Event[payment]) error {
	return s.handleBatchInTx(ctx, nil, events)
}

func (s *service) handleBatchInTx(_ context.Context, tx *sql.Tx, events []event.Event[payment]) error {
	for i, e := range events {
		if err := s.perform(e.Context, tx, e.Value, e.Message, len(events)); err != nil {
			return consumer.Acked(i, err)
		}
	}
	return nil
}

// perform follows the script of an event. With a transaction it writes before it fails, so that a missing rollback shows.
func (s *service) perform(ctx context.Context, tx *sql.Tx, p *payment, m *rocketmq.MessageView, batch int) error {
	e := s.journal.script(p.ID)
	index := s.journal.addRun(run{script: e, m: m, ctx: ctx, tx: tx, batch: batch})
	if tx != nil {
		if _, err := tx.ExecContext(ctx, "INSERT INTO effects VALUES (?)", index); err != nil {
			return err
		}
	}
	if e.work != nil {
		if err := e.work(ctx, m); err != nil {
			return err
		}
	}
	switch {
	case e.rejected:
		return consumer.DeadLetter(errRejected)
	case m.Attempt <= e.failures:
		return errFailed
	case tx == nil:
		s.journal.markEffective(index)
	}
	return nil
}

// readEffects marks the runs whose transactions have committed.
func (s *service) readEffects() {
	rows, err := s.db.Query("SELECT run FROM effects")
	require.NoError(s.t, err)
	defer rows.Close()
	for rows.Next() {
		var index int
		require.NoError(s.t, rows.Scan(&index))
		s.journal.markEffective(index)
	}
	require.NoError(s.t, rows.Err())
}

// effects returns the runs that have taken effect, in their order.
func (s *service) effects() []run {
	return slices.DeleteFunc(s.journal.allRuns(), func(r run) bool { return !r.effective })
}
