package sqlmqtest

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

func (e *env) entries(sel sqlmq.Selection) (all []sqlmq.Entry) {
	for entry, err := range e.store.Entries(e.ctx, sel) {
		require.NoError(e.t, err)
		all = append(all, entry)
	}
	return all
}

func (e *env) changed(n int64, err error) int {
	e.t.Helper()
	require.NoError(e.t, err)
	return int(n)
}

func TestRepairMisspeltTopic(t *testing.T) {
	on(t, append(all, bun), func(t *testing.T, e *env) {
		msgs, want := numbered("k", 700)
		large := strings.Repeat("x", 20_000)
		msgs = append(msgs, message("K", "another key"), message("k", large), message("", "by id"))
		for _, m := range msgs {
			m.Topic = "Orders"
		}
		e.add(append(msgs, &rocketmq.Message{Topic: "ORDERS", Body: []byte("x")})...)
		e.relay(e.store)
		var topics []sqlmq.TopicHealth
		e.until("both have a reason", func() bool {
			var err error
			topics, err = e.store.Topics(e.ctx)
			require.NoError(t, err)
			return topics[0].Reason != "" && topics[1].Reason != ""
		})
		require.Equal(t, []any{"Orders", int64(703)}, []any{topics[1].Topic, topics[1].Backlog})
		require.Contains(t, topics[1].Reason, "no route")

		entries := e.entries(sqlmq.ByTopic("Orders"))
		require.Equal(t, msgs[701], entries[701].Message)
		require.Equal(t, 1, e.changed(e.store.DiscardAll(e.ctx, sqlmq.ByID(entries[702].ID))))
		require.Equal(t, 1, e.changed(e.store.DiscardAll(e.ctx, sqlmq.ByShardingKey("Orders", "K"))))
		require.Equal(t, 1, e.changed(e.store.DiscardAll(e.ctx, sqlmq.ByTopic("ORDERS"))))
		for _, empty := range []sqlmq.Selection{{}, sqlmq.ByID(""), sqlmq.ByTopic(""), sqlmq.ByShardingKey("Orders", "")} {
			require.ErrorIs(t, errorOf(e.store.DiscardAll(e.ctx, empty)), rocketmq.ErrInvalidOption)
		}
		require.ErrorIs(t, errorOf(e.store.RetryAll(e.ctx, sqlmq.ByTopic("' OR ''='"))), rocketmq.ErrNotFound)
		require.ErrorIs(t, errorOf(e.store.Redirect(e.ctx, sqlmq.ByTopic("Orders"), "a b")), rocketmq.ErrInvalidMessage)
		require.ErrorIs(t, errorOf(e.store.Redirect(e.ctx, sqlmq.ByTopic("Orders"), "Orders")), rocketmq.ErrInvalidOption)

		require.Equal(t, 701, e.changed(e.store.Redirect(e.ctx, sqlmq.ByTopic("Orders"), "orders")))
		e.untilSent()
		require.Equal(t, append(want, large), e.bodies("k"))
		require.Equal(t, entries[0].ID, e.cluster.Messages("orders")[0].ID)
	})
}

// The messages behind a parked one are not sent to their topic while they are discarded or redirected.
func TestRepairParkedKeys(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		for _, key := range []string{"discarded", "redirected", "retried"} {
			msgs, _ := numbered(key, 1500)
			msgs[0].Body = make([]byte, 200_000)
			e.add(msgs...)
		}
		r := e.relay(e.store, sqlmq.WithProducer(producer.WithMaxBody(100_000)))
		e.until("three are parked", func() bool { return len(e.parked()) == 3 })
		require.NoError(t, r.Close(e.ctx))
		e.relay(e.store)
		require.Equal(t, 1500, e.changed(e.store.DiscardAll(e.ctx, sqlmq.ByShardingKey("orders", "discarded"))))
		require.Equal(t, 1500, e.changed(e.store.Redirect(e.ctx, sqlmq.ByShardingKey("orders", "redirected"), "events")))
		require.Equal(t, 1, e.changed(e.store.RetryAll(e.ctx, sqlmq.ByTopic("orders"))))
		e.untilSent()
		_, want := numbered("retried", 1500)
		require.Equal(t, want[1:], e.bodies("retried")[1:])
		require.Len(t, e.cluster.Messages("orders"), 1500)
		require.Len(t, e.cluster.Messages("events"), 1500)
	})
}

func TestRepairOverHTTP(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.add(message("a&b", "secret"), message("k", "secret"), message("k", "secret"))
		server := e.repairServer()
		try := func(request, body string, status int, want string, header ...string) {
			t.Helper()
			method, path, _ := strings.Cut(request, " ")
			req, err := http.NewRequestWithContext(e.ctx, method, server.URL+"/outbox"+path, strings.NewReader(body))
			require.NoError(t, err)
			if header != nil {
				req.Header.Set(header[0], header[1])
			}
			res, err := server.Client().Do(req)
			require.NoError(t, err)
			defer res.Body.Close()
			text, err := io.ReadAll(res.Body)
			require.NoError(t, err)
			require.Equal(t, status, res.StatusCode, "%s: %s", request, text)
			require.Contains(t, string(text), want, request)
			require.NotContains(t, string(text), "secret")
		}
		for _, query := range []string{"", "shardingKey=k", "topic=orders&shardingKey=", "topic=orders&kee=k", "topic=orders&id=1", "topic=orders&topic=x", "topic=orders&shardingKey=%zz", "topic=orders&to=x"} {
			try("POST /discard?"+query, "", 400, `"error"`)
		}
		try("POST /discard?topic=orders", `{"key":"k"}`, 400, "the body must", "Content-Type", "application/json")
		try("POST /discard?topic=orders", "", 403, "cross-origin", "Sec-Fetch-Site", "cross-site")
		try("GET /discard?topic=orders", "", 405, "POST")
		try("GET /other", "", 404, "/messages")
		try("POST /redirect?topic=orders", "", 400, "parameter to")
		try("GET /", "", 200, `"backlog": 3`)
		try("GET /messages?topic=orders&limit=2", "", 200, `"more": true`)
		try("GET /messages?topic=orders&shardingKey=k&limit=2", "", 200, `"more": false`)
		try("GET /parked", "", 200, `"messages": []`)
		e.exec("UPDATE rocketmq_outbox SET state = 2 WHERE seq = 1")
		try("GET /parked?limit=1", "", 200, `"parked": true`)
		try("GET /parked?topic=orders", "", 400, "is not one of")
		try("POST /retry/?id=1", "", 405, "without a slash")
		try("POST /retry?id=1", "", 404, "no message")
		try("POST /discard", "topic=orders&shardingKey=a%26b", 200, `"changed": 1`, "Content-Type", "application/x-www-form-urlencoded")
		try("POST /redirect?topic=orders&to=events", "", 200, `"changed": 2`)
		try("GET /", "", 200, `"topic": "events"`)
		e.exec("DROP TABLE rocketmq_outbox")
		try("GET /", "", 500, "unusable tables")
	})
}

func TestRedirectFailingKey(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		e.refusePoison()
		msgs, _ := numbered("k", 5000)
		msgs[0].Body = []byte("poison")
		e.add(msgs...)
		e.relay(e.store)
		e.poll("it has failed", func() bool { return e.count("rocketmq_outbox WHERE failures > 0") == 1 })
		require.Equal(t, 5000, e.changed(e.store.Redirect(e.ctx, sqlmq.ByTopic("orders"), "events")))
		e.untilSent()
		require.Empty(t, e.bodies("k"))
	})
}

// The copy is committed, but the parked row cannot be deleted.
func TestRedirectIsRepeated(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.add(message("k", "a"))
		e.exec("UPDATE rocketmq_outbox SET state = 2, failures = 1")
		sel := sqlmq.ByID(e.parked()[0].ID)
		e.exec("CREATE TRIGGER refuse BEFORE DELETE ON rocketmq_outbox BEGIN SELECT RAISE(ABORT, 'interrupted'); END")
		require.ErrorContains(t, errorOf(e.store.Redirect(e.ctx, sel, "events")), "interrupted")
		e.exec("DROP TRIGGER refuse")
		require.Zero(t, e.changed(e.store.RetryAll(e.ctx, sqlmq.ByTopic("orders"))), "it must not go to both topics")
		for _, other := range []sqlmq.Selection{sel, sqlmq.AllParked()} {
			require.ErrorContains(t, errorOf(e.store.DiscardAll(e.ctx, other)), "being redirected")
		}
		require.Zero(t, e.changed(e.store.Redirect(e.ctx, sel, "events")))
		require.Empty(t, e.entries(sqlmq.ByTopic("orders")))
		require.Len(t, e.entries(sqlmq.ByTopic("events")), 1)
	})
}

// Each message is moved by one of the calls, and those for a topic keep their order.
func TestRepairsOverlap(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		var msgs []*rocketmq.Message
		for i := range 3000 {
			msgs = append(msgs, &rocketmq.Message{Topic: "odrers", ShardingKey: fmt.Sprint(i % 10), Body: fmt.Appendf(nil, "%04d", i)})
		}
		e.add(msgs...)
		e.exec("UPDATE rocketmq_outbox SET failures = 1 WHERE seq <= 10")
		targets := []string{"orders", "orders", "events"}
		var moved atomic.Int64
		var calls []<-chan error
		for _, to := range targets {
			calls = append(calls, background(func() error {
				n, err := e.store.Redirect(e.ctx, sqlmq.ByTopic("odrers"), to)
				moved.Add(n)
				return err
			}))
		}
		for _, call := range calls {
			if err := receive(e, call); err != nil {
				require.ErrorIs(t, err, rocketmq.ErrNotFound)
			}
		}
		require.EqualValues(t, len(msgs), moved.Load())
		require.Equal(t, len(msgs), e.count("rocketmq_outbox"))
		for _, to := range targets[1:] {
			require.True(t, slices.IsSortedFunc(e.entries(sqlmq.ByTopic(to)), func(a, b sqlmq.Entry) int { return bytes.Compare(a.Message.Body, b.Message.Body) }))
		}
		require.Empty(t, e.entries(sqlmq.ByTopic("odrers")))
	})
}

func TestRepairAllParked(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		for _, key := range []string{"a", "b"} {
			e.add(message(key, strings.Repeat("x", 2000)), message(key, "behind"))
		}
		e.relay(e.store, sqlmq.WithProducer(producer.WithMaxBody(1024)))
		e.until("both are parked", func() bool { return len(e.entries(sqlmq.AllParked())) == 2 })
		require.ErrorIs(t, e.store.WaitSent(e.ctx), rocketmq.ErrInvalidMessage)
		require.Equal(t, 2, e.changed(e.store.DiscardAll(e.ctx, sqlmq.AllParked())))
		require.NoError(t, e.store.WaitSent(e.ctx))
		require.Equal(t, []string{"behind", "behind"}, append(e.bodies("a"), e.bodies("b")...))
		require.ErrorIs(t, errorOf(e.store.RetryAll(e.ctx, sqlmq.AllParked())), rocketmq.ErrNotFound)
	})
}

func TestRepairsClaimNoNamespace(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.add(message("k", "x"))
		e.exec("DELETE FROM rocketmq_meta WHERE id = 2")
		require.Equal(t, 1, e.changed(e.newStore().Redirect(e.ctx, sqlmq.ByTopic("orders"), "events")))
		require.Equal(t, 1, e.count("rocketmq_meta"))
	})
}
