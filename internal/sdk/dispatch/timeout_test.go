package dispatch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A context ends in the same way whenever it is first used.
func TestTimeoutContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deadline := time.Now().Add(time.Minute)
		begin := func() *timeoutContext { return &timeoutContext{parent: t.Context(), deadline: deadline} }
		early, late, ended, endedInUse := begin(), begin(), begin(), begin()
		ended.end()
		require.NoError(t, endedInUse.Err())
		endedInUse.end()

		child, cancel := context.WithCancel(early)
		defer cancel()
		<-child.Done()
		require.Zero(t, time.Until(deadline))
		require.Equal(t, ErrHandlerTimeout, context.Cause(child))
		require.Equal(t, ErrHandlerTimeout, context.Cause(late))
		require.Equal(t, context.DeadlineExceeded, late.Err())
		require.Equal(t, context.Canceled, ended.Err())
		require.Equal(t, context.Canceled, endedInUse.Err())
	})
}
