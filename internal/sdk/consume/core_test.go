package consume

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestErrorOfManyTopicsIsShortAndKeepsEveryCause(t *testing.T) {
	require.NoError(t, joinTopicErrors(make([]error, 10)))

	last := errors.New("another cause")
	var errs []error
	for i := range 4 {
		errs = append(errs, fmt.Errorf("topic %d", i), nil)
	}
	err := joinTopicErrors(append(errs, last))
	require.EqualError(t, err, "topic 0\ntopic 1\ntopic 2\n5 topics in all have failed to close")
	require.ErrorIs(t, err, last)
}
