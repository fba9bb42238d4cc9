package main

import (
	"context"
	"database/sql"
	"fmt"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, goleak.IgnoreCurrent()) }

func TestExample(t *testing.T) {
	var mu sync.Mutex
	var lines []string
	began, after := time.Now(), map[string]time.Duration{}
	require.NoError(t, example(t.Context(), "", func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		line := fmt.Sprintf(format, args...)
		lines, after[line] = append(lines, line), time.Since(began)
	}))
	require.ElementsMatch(t, []string{
		"immediate: done in attempt 1", "delayed: done in attempt 1", "scheduled: done in attempt 1",
		"retried: attempt 1 failed", "retried: done in attempt 2",
		"unique: done in attempt 1", "unique: skipped", "canceled: skipped",
	}, lines)
	require.GreaterOrEqual(t, after["delayed: done in attempt 1"], time.Second)
	require.GreaterOrEqual(t, after["scheduled: done in attempt 1"], 2*time.Second)
}

// A copy outside of this repository cannot import internal packages.
func TestCanBeCopied(t *testing.T) {
	imports, err := exec.CommandContext(t.Context(), "go", "list", "-f", "{{.Imports}} {{.TestImports}}").Output()
	require.NoError(t, err)
	require.NotContains(t, string(imports), "/internal/")
}

func TestCancelDuringAnAttempt(t *testing.T) {
	db, err := openDB(t.Context(), t.TempDir())
	require.NoError(t, err)
	defer db.Close()
	q := &queue{db: db}
	for id, c := range map[string]struct{ attempt, cancel error }{
		"succeeds": {cancel: errTooLate},
		"fails":    {attempt: sql.ErrNoRows},
	} {
		canceled := make(chan error, 1)
		_, err := q.run(t.Context(), &job{ID: id}, 1, func(ctx context.Context, _ *sql.Tx, _ *job, _ int) error {
			waits := db.Stats().WaitCount
			go func() { canceled <- cancel(ctx, db, id) }()
			require.Eventually(t, func() bool { return db.Stats().WaitCount > waits }, time.Minute, time.Millisecond)
			return c.attempt
		})
		require.ErrorIs(t, err, c.attempt)
		require.ErrorIs(t, <-canceled, c.cancel)
		ran, err := q.run(t.Context(), &job{ID: id}, 2, sendMail)
		require.NoError(t, err)
		require.False(t, ran, id)
	}
}

func TestAttemptLocksOutOtherProcesses(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	db, err := openDB(ctx, dir)
	require.NoError(t, err)
	defer db.Close()
	other, err := openDB(ctx, dir)
	require.NoError(t, err)
	defer other.Close()
	var wait int
	require.NoError(t, other.QueryRowContext(ctx, "pragma busy_timeout").Scan(&wait))
	require.Positive(t, wait)
	_, err = other.ExecContext(ctx, "pragma busy_timeout = 0") // fail instead of waiting
	require.NoError(t, err)

	_, err = (&queue{db: db}).run(ctx, &job{ID: "a"}, 1, func(context.Context, *sql.Tx, *job, int) error {
		require.ErrorContains(t, cancel(ctx, other, "a"), "locked")
		return nil
	})
	require.NoError(t, err)
	require.ErrorIs(t, cancel(ctx, other, "a"), errTooLate)
}

func TestJobCancelsAnother(t *testing.T) {
	db, err := openDB(t.Context(), t.TempDir())
	require.NoError(t, err)
	defer db.Close()
	q := &queue{db: db}
	_, err = q.run(t.Context(), &job{ID: "payment"}, 1, func(ctx context.Context, tx *sql.Tx, _ *job, _ int) error {
		return cancel(ctx, tx, "reminder")
	})
	require.NoError(t, err)
	ran, err := q.run(t.Context(), &job{ID: "reminder"}, 1, sendMail)
	require.NoError(t, err)
	require.False(t, ran)
}

func TestIDWithASpace(t *testing.T) {
	p, err := producer.New(testbroker.New(t, testbroker.Topic("Jobs", 1)).Client(t))
	require.NoError(t, err)
	q := &queue{topic: "Jobs", producer: p}
	require.NoError(t, q.enqueue(t.Context(), job{ID: "mail 42"}, rocketmq.Delay{}))
}
