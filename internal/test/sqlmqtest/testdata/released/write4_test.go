// This adds what is stored since format 4 to the dumps of write_test.go.

package sqlmqtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The tables belong to the namespace shop, and have a lite topic with rows in each state.
func TestWriteReleasedLite(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		e.exec("DELETE FROM rocketmq_meta WHERE id = 2")
		e.client = e.cluster.Client(t, rocketmq.WithNamespace("shop"))
		e.store = e.newStore()
		add := func(name, body string) {
			e.add(&rocketmq.Message{Topic: "chats", LiteTopic: name, Body: []byte(body)})
		}
		e.cluster.On(sends...).Reply(rocketmq.CodeNoPermission, "not now")
		add("parked", strings.Repeat("large", 30))
		add("deferred", "first")
		r := e.relay(e.store, sqlmq.WithProducer(producer.WithMaxBody(100)))
		e.until("one is parked", func() bool { return len(e.parked()) == 1 })
		e.until("one has failed", func() bool { return e.count("rocketmq_outbox WHERE state = 1 AND failures > 0") == 1 })
		add("parked", "waiting")
		add("deferred", "second")
		e.until("one waits", func() bool { return e.count("rocketmq_outbox WHERE state = 3") == 1 })
		e.until("two have a place", func() bool { return e.count("rocketmq_outbox WHERE state = 1 AND due_ms < 0") == 2 })
		require.NoError(t, r.Close(e.ctx))
		add("ready", "first")

		dump, err := sqlmq.DDL(e.dialect)
		require.NoError(t, err)
		dump += "\nDELETE FROM rocketmq_meta;\n" + e.inserts("rocketmq_meta") + e.inserts("rocketmq_outbox")
		require.NoError(t, os.WriteFile(filepath.Join(os.Getenv("OUT"), strings.ToLower(e.dialect.String())+"-lite.sql"), []byte(dump), 0o644))
	}, testbroker.TypedTopic("shop%chats", 4, testbroker.TypeLite))
}
