package main

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestWrongSettings(t *testing.T) {
	for _, tt := range []struct {
		window time.Duration
		args   []string
		want   string
	}{{0, nil, "-window"}, {time.Second, []string{"sync", "-rounds", "1"}, `"sync"`}} {
		s := settings{rmqbroker: "rmqbroker", rounds: 1, preload: 1000, window: tt.window, idleWindow: time.Second}
		if err := s.check(tt.args); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("got %v, want an error about %s", err, tt.want)
		}
	}
}

func TestInterruptedRun(t *testing.T) {
	interrupt, killed := errors.New("interrupt"), errors.New("killed")
	ctx, cancel := context.WithCancelCause(t.Context())
	if err := reason(ctx, killed); !errors.Is(err, killed) {
		t.Errorf("before the signal: %v", err)
	}
	cancel(interrupt)
	if err := reason(ctx, killed); !errors.Is(err, interrupt) {
		t.Errorf("after the signal: %v", err)
	}
}

func TestCompareNamesUnknownCommit(t *testing.T) {
	out, err := exec.Command("bash", "compare.sh", "no-such-commit", "HEAD").CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip(err)
	}
	if err == nil || !strings.Contains(string(out), "no-such-commit") {
		t.Errorf("%v: %s", err, out)
	}
}
