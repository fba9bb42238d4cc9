package consumer

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
)

// An inbox returns the result of a batch even for one message, so middleware often wraps such results.
func TestWrappedBatchResultAppliesToTheFailedMessage(t *testing.T) {
	declined := errors.New("declined")
	wrappers := map[string]func(error) error{
		"text":            func(err error) error { return fmt.Errorf("tenant a: %w (100%%)", err) },
		"DeadLetter":      DeadLetter,
		"RetryAfter":      func(err error) error { return RetryAfter(time.Minute, err) },
		"Postpone":        func(err error) error { return Postpone(time.Minute, err) },
		"two middlewares": func(err error) error { return fmt.Errorf("tenant a: %w", DeadLetter(err)) },
	}
	for name, wrap := range wrappers {
		t.Run(name, func(t *testing.T) {
			databaseIsDown := &dispatch.Postponed{Err: declined}
			for _, cause := range []error{declined, DeadLetter(declined), databaseIsDown} {
				alone := classify(wrap(cause), 0)
				for _, batch := range []error{Acked(1, cause), BatchError{nil, cause}} {
					require.Equal(t, dispatch.Done, classify(wrap(batch), 0).Kind)
					require.Equal(t, alone, classify(wrap(batch), 1))
					require.Equal(t, classify(batch, 2), classify(wrap(batch), 2))
				}
			}
		})
	}
}

func TestJoinedBatchResultKeepsItsOwnWrappers(t *testing.T) {
	batch := BatchError{nil, errors.New("declined")}
	other := errors.New("the audit log is full")

	wrapped := errors.Join(other, DeadLetter(batch))
	require.Equal(t, dispatch.Done, classify(wrapped, 0).Kind)
	require.Equal(t, classify(DeadLetter(batch), 1), classify(wrapped, 1))

	beside := errors.Join(DeadLetter(other), batch)
	require.Equal(t, classify(batch, 1), classify(beside, 1))
}
