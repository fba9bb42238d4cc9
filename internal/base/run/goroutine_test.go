package run_test

import (
	"context"
	"runtime/pprof"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

func TestStacksHaveNoLabels(t *testing.T) {
	pprof.Do(t.Context(), pprof.Labels("customer", "ada@example.com]\n}:"), func(context.Context) {
		stacks := string(run.Stacks(1 << 20))
		assert.Regexp(t, `^goroutine \d+ \[running\]:\n`, stacks)
		assert.Contains(t, stacks, "TestStacksHaveNoLabels")
		assert.NotContains(t, stacks, "ada@")

		assert.NotContains(t, string(run.Stacks(45)), "customer", "cut within the labels")
	})
}
