package guard

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

type wrapper struct{ inner error }

func (w *wrapper) Error() string { return "wrapper" }
func (w *wrapper) Unwrap() error { return w.inner }

func TestMistakesBecomeFailures(t *testing.T) {
	var nilPointer *wrapper
	cycle := &wrapper{}
	cycle.inner = cycle
	for name, c := range map[string]struct {
		f    func() error
		says string
	}{
		"panic":                  {func() error { panic("boom") }, "boom"},
		"Goexit":                 {func() error { runtime.Goexit(); return nil }, "runtime.Goexit"},
		"nil pointer":            {func() error { return nilPointer }, "nil pointer"},
		"wrapped nil pointer":    {func() error { return errors.Join(io.EOF, fmt.Errorf("a: %w", nilPointer)) }, "nil pointer"},
		"panic with nil pointer": {func() error { panic(nilPointer) }, "*guard.wrapper"},
		"cycle":                  {func() error { return cycle }, "wraps itself"},
	} {
		t.Run(name, func(t *testing.T) {
			p, ok := errors.AsType[*Panic](Call[Panic](c.f))
			require.True(t, ok)
			require.ErrorContains(t, p, c.says)
			require.NotEmpty(t, p.Stack)
			if inner, ok := p.Value.(error); ok {
				require.NotErrorIs(t, inner, io.EOF)
			}
		})
	}
}

func TestResultsPass(t *testing.T) {
	for _, err := range []error{nil, io.EOF, &wrapper{io.EOF}} {
		require.Equal(t, err, Call[Panic](func() error { return err }))
	}
}

func TestInlineAllocatesNothing(t *testing.T) {
	calls := 0
	require.Zero(t, testing.AllocsPerRun(10, func() {
		_ = Inline[Panic](func() error {
			calls++
			return nil
		})
	}))
	require.Equal(t, 11, calls)
}
