package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAtMaster(t *testing.T) {
	gone, refused := fmt.Errorf("dial: %w", ErrConnection), errors.New("refused")
	for name, test := range map[string]struct {
		until, deadline, cancel time.Duration // 0: none
		failFor                 time.Duration
		then                    error
		want                    error
		least, most             time.Duration
	}{
		"a quick election":   {failFor: 50 * time.Millisecond, least: 60 * time.Millisecond, most: 60 * time.Millisecond},
		"a long outage":      {failFor: time.Minute, least: time.Minute, most: time.Minute + maxDialBackoff},
		"another error":      {failFor: time.Second, then: refused, want: refused, least: time.Second, most: time.Second},
		"until":              {failFor: time.Hour, until: 2 * time.Second, want: gone, least: 1800 * time.Millisecond, most: 2 * time.Second},
		"the caller's limit": {failFor: time.Hour, until: time.Minute, deadline: time.Second, want: gone, least: 980 * time.Millisecond, most: time.Second},
		"cancelled":          {failFor: time.Hour, cancel: time.Second, want: context.Canceled, least: time.Second, most: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, err := New(Config{NameServers: []string{"unused:1"}})
				require.NoError(t, err)
				began, w := time.Now(), MasterWait{Again: MasterGone}
				ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(test.deadline, 24*time.Hour))
				defer cancel()
				if test.until > 0 {
					w.Until = began.Add(test.until)
				}
				if test.cancel > 0 {
					time.AfterFunc(test.cancel, cancel)
				}
				err = r.AtMaster(ctx, w, func() error {
					if time.Since(began) < test.failFor {
						return gone
					}
					return test.then
				})
				require.ErrorIs(t, err, test.want)
				require.WithinRange(t, time.Now(), began.Add(test.least), began.Add(test.most))
			})
		})
	}
}
