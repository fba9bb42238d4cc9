package sqlmqtest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/sqlmq/outboxhttp"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// errWithPassword has a password that is longer than last_error, so it is only recognized before the text is shortened.
var errWithPassword = errors.New("cannot open shop:" + strings.Repeat("SECRET", 200) + "@tcp(db)/shop")

func TestStoredErrorHasNoPassword(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		failing := selector.QueueFunc(func(*rocketmq.Message, []rocketmq.Queue, string) (int, error) { return 0, errWithPassword })
		e.add(message("key", "body"))
		e.relay(e.store, sqlmq.WithProducer(producer.WithSelector(failing)))
		e.until("the send has failed", func() bool { return e.entries(sqlmq.ByTopic("orders"))[0].Failures > 0 })
		require.Contains(t, e.entries(sqlmq.ByTopic("orders"))[0].Reason, "cannot open ***@tcp(db)/shop")
	})
}

// brokenConnector quotes its DSN in its error.
type brokenConnector struct{ driver.Connector }

func (brokenConnector) Connect(context.Context) (driver.Conn, error) { return nil, errWithPassword }

func TestRepairResponseHasNoPassword(t *testing.T) {
	db := sql.OpenDB(brokenConnector{})
	defer db.Close()
	store, err := sqlmq.New(testbroker.New(t).Client(t), db, sqlmq.MySQL)
	require.NoError(t, err)
	w := httptest.NewRecorder()
	outboxhttp.Handler(store).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost/outbox/parked", nil))
	require.Contains(t, w.Body.String(), "cannot open ***@tcp(db)/shop")
}
