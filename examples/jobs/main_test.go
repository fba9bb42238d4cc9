package main

import (
	"bytes"
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/internal/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

func TestExample(t *testing.T) {
	var out, diag bytes.Buffer
	require.Zero(t, demo.Run(t.Context(), nil, &out, &diag, example), &diag)
	require.ElementsMatch(t, []string{
		"immediate: done in attempt 1", "delayed: done in attempt 1", "scheduled: done in attempt 1",
		"retried: attempt 1 failed", "retried: done in attempt 2",
		"unique: done in attempt 1", "unique: skipped", "canceled: skipped",
	}, strings.Split(strings.TrimSpace(out.String()), "\n"))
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
			go func() { canceled <- q.cancel(ctx, id) }()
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
