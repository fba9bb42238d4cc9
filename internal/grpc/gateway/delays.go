package gateway

import (
	"errors"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/timetext"
)

// ParseDelays parses the value of a flag that lists retry delays.
func ParseDelays(list string) (delays []time.Duration, err error) {
	for item := range strings.SplitSeq(list, ",") {
		d, err := timetext.ParseDuration(strings.TrimSpace(item))
		if err != nil || d < time.Millisecond {
			return nil, errors.New("want durations of at least 1ms, separated by commas, such as 10ms,1s")
		}
		delays = append(delays, d)
	}
	return delays, nil
}

// CheckPoll returns an error unless a long poll of this length fits into a call.
func CheckPoll(d time.Duration) error {
	if d < time.Millisecond || d > callTimeout/2 {
		return errors.New("want a duration from 1ms to 1m")
	}
	return nil
}
