package demo

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestRun(t *testing.T) {
	var out, diag bytes.Buffer
	require.Equal(t, 0, Run(t.Context(), nil, &out, &diag, func(ctx context.Context, e *Env) (err error) {
		topic, err := e.Topic(ctx, "T", 2)
		if err != nil {
			return err
		}
		cl, err := e.Client()
		if err != nil {
			return err
		}
		Close(ctx, &err, cl)
		e.Say("topic %s", topic[:2])
		return err
	}), &diag)
	require.Equal(t, "topic T-\n", out.String())
}

func TestRunFails(t *testing.T) {
	var out, diag bytes.Buffer
	boom := func(context.Context, *Env) error { return errors.New("boom") }
	require.Equal(t, 1, Run(t.Context(), nil, &out, &diag, boom))
	require.Contains(t, diag.String(), "boom")
	require.Equal(t, 2, Run(t.Context(), []string{"-x"}, &out, &diag, boom))
	require.Equal(t, 0, Run(t.Context(), []string{"-h"}, &out, &diag, boom))
}

func TestTopicsThroughProxyMustExist(t *testing.T) {
	c := testbroker.New(t, testbroker.Proxy(), testbroker.TypedTopic("Steps-a", 1, testbroker.TypeFIFO))
	example := func(ctx context.Context, e *Env) error {
		_, err := e.TypedTopic(ctx, "Steps", 1, testbroker.TypeFIFO)
		return err
	}
	var out, diag bytes.Buffer
	require.Zero(t, Run(t.Context(), []string{"-namesrv", c.NameServers()[0], "-run", "a"}, &out, &diag, example), &diag)
	require.Equal(t, 1, Run(t.Context(), []string{"-namesrv", c.NameServers()[0], "-run", "b"}, &out, &diag, example))
	require.Contains(t, diag.String(), "Create the topic Steps-b with the type FIFO, then run again with -run b")
}
