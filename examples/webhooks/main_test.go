package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
)

func TestMain(m *testing.M) { leak.Main(m) }

func TestExample(t *testing.T) {
	slow.Test(t)
	var out, diag bytes.Buffer
	require.Zero(t, demo.Run(t.Context(), nil, &out, &diag, example), &diag)
	require.Regexp(t, `has got \d{1,2} of 10000 webhooks, and [1-9]\d{3} are in the overflow topic`, out.String())
	require.Contains(t, out.String(), "recovered and caught up")
}

// A webhook that keeps failing waits as the schedule says, and then becomes a dead letter.
func TestSchedule(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	s := &sender{urlOf: func(string) string { return server.URL }, schedule: []time.Duration{time.Minute, time.Hour}}
	for i, pause := range s.schedule {
		outcome, delay := consumer.OutcomeOf(s.handle(t.Context(), &rocketmq.MessageView{Attempt: i + 1}))
		require.Equal(t, rocketmq.ConsumeRetry, outcome)
		require.Equal(t, pause, delay)
	}
	outcome, _ := consumer.OutcomeOf(s.handle(t.Context(), &rocketmq.MessageView{Attempt: 3}))
	require.Equal(t, rocketmq.ConsumeDeadLetter, outcome)
}
