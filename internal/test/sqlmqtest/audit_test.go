package sqlmqtest

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/sqlmq"
)

// placedOrder is a row of the table orders. One without events records that the order was rolled back.
type placedOrder struct {
	attempt int64
	events  int
}

// createOrderTables creates the tables of the services. No key of applied keeps a duplicate out.
func createOrderTables(e *env) {
	serial := map[sqlmq.Dialect]string{sqlmq.PostgreSQL: "BIGSERIAL PRIMARY KEY", sqlmq.MySQL: "BIGINT AUTO_INCREMENT PRIMARY KEY", sqlmq.SQLite: "INTEGER PRIMARY KEY"}
	e.exec("CREATE TABLE orders (id INTEGER PRIMARY KEY, attempt BIGINT NOT NULL, events INTEGER NOT NULL)")
	e.exec("CREATE TABLE applied (seq " + serial[e.dialect] + ", id INTEGER NOT NULL, attempt BIGINT NOT NULL, step INTEGER NOT NULL)")
	e.exec("CREATE TABLE plan (allowed INTEGER NOT NULL)")
	e.exec("INSERT INTO plan VALUES (0)")
}

// eachRow calls f for each row of three numbers.
func eachRow(ctx context.Context, db *sql.DB, query string, f func(id int, attempt int64, n int)) error {
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var id, n int
		var attempt int64
		if err := rows.Scan(&id, &attempt, &n); err != nil {
			return err
		}
		f(id, attempt, n)
	}
	return rows.Err()
}

func readOrders(ctx context.Context, db *sql.DB) (map[int]placedOrder, error) {
	orders := make(map[int]placedOrder)
	return orders, eachRow(ctx, db, "SELECT id, attempt, events FROM orders", func(id int, attempt int64, events int) {
		orders[id] = placedOrder{attempt, events}
	})
}

// audit returns the ways in which the effects differ from the events of the committed orders.
func audit(e *env) (faults []string) {
	orders, err := readOrders(e.ctx, e.db)
	require.NoError(e.t, err)
	steps := make(map[int][]int)
	require.NoError(e.t, eachRow(e.ctx, e.db, "SELECT id, attempt, step FROM applied ORDER BY seq", func(id int, attempt int64, step int) {
		switch o := orders[id]; {
		case attempt != o.attempt || step > o.events:
			faults = append(faults, fmt.Sprintf("order %d: event %d was rolled back, but has an effect", id, step))
		case slices.Contains(steps[id], step):
			faults = append(faults, fmt.Sprintf("order %d: event %d has another effect", id, step))
		default:
			steps[id] = append(steps[id], step)
		}
	}))
	for _, id := range slices.Sorted(maps.Keys(orders)) {
		for step := 1; step <= orders[id].events; step++ {
			if !slices.Contains(steps[id], step) {
				faults = append(faults, fmt.Sprintf("order %d: event %d has no effect", id, step))
			}
		}
		if !slices.IsSorted(steps[id]) {
			faults = append(faults, fmt.Sprintf("order %d: the events took effect in the order %v", id, steps[id]))
		}
	}
	return faults
}

// The audit of TestKill finds each kind of fault, and nothing else.
func TestAudit(t *testing.T) {
	on(t, []target{postgres, mariadb, sqlite}, func(t *testing.T, e *env) {
		createOrderTables(e)
		e.exec("INSERT INTO orders VALUES (1, 10, 1), (2, 20, 2), (3, 0, 0)")
		const good = "(2, 20, 1), (1, 10, 1), (2, 20, 2)"
		for rows, want := range map[string][]string{
			good:                                 nil,
			good + ", (1, 10, 1)":                {"order 1: event 1 has another effect"},
			"(1, 10, 1), (2, 20, 2)":             {"order 2: event 1 has no effect"},
			"(2, 20, 2), (1, 10, 1), (2, 20, 1)": {"order 2: the events took effect in the order [2 1]"},
			good + ", (3, 30, 1)":                {"order 3: event 1 was rolled back, but has an effect"},
			good + ", (4, 40, 1)":                {"order 4: event 1 was rolled back, but has an effect"},
			good + ", (2, 20, 3)":                {"order 2: event 3 was rolled back, but has an effect"},
			"(2, 20, 1), (1, 11, 1), (2, 20, 2)": {"order 1: event 1 was rolled back, but has an effect", "order 1: event 1 has no effect"},
		} {
			e.exec("DELETE FROM applied")
			e.exec("INSERT INTO applied (id, attempt, step) VALUES " + rows)
			require.Equal(t, want, audit(e), rows)
		}
	})
}
