package sqlmq

import (
	"testing"

	"github.com/stretchr/testify/require"
)

type postgresError struct{ state, text string }

func (e postgresError) Error() string    { return e.text }
func (e postgresError) SQLState() string { return e.state }

// A standby refuses lib/pq's BEGIN READ WRITE with a code that other errors have, too.
func TestStandbyCountsAsDemoted(t *testing.T) {
	require.True(t, PostgreSQL.demoted(postgresError{"0A000", "pq: cannot set transaction read-write mode during recovery"}))
	require.False(t, PostgreSQL.demoted(postgresError{"0A000", "pq: cached plan must not change result type"}))
}
