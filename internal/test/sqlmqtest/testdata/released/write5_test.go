// This adds what is stored since format 5 to the dumps of write_test.go.

package sqlmqtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

func TestWriteReleasedTimers(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		e.withTimers()
		e.schedule("due", rocketmq.DeliverAt(time.Unix(1e9, 0)), &rocketmq.Message{
			Topic: "events", Body: []byte("due\x00\xff"), Tag: "paid", Keys: []string{"a", "b"}, ShardingKey: "customer",
			Properties: map[string]string{"region": "eu"},
		})
		for _, key := range []string{"waiting", "moved", "cancelled"} {
			e.schedule(key, rocketmq.DeliverAt(time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)), message("k", key))
		}

		dump, err := sqlmq.DDL(e.dialect, sqlmq.WithTimers())
		require.NoError(t, err)
		dump += "\nDELETE FROM rocketmq_meta;\n" + e.inserts("rocketmq_meta") + e.inserts("rocketmq_timers")
		require.NoError(t, os.WriteFile(filepath.Join(os.Getenv("OUT"), strings.ToLower(e.dialect.String())+"-timers.sql"), []byte(dump), 0o644))
	})
}
