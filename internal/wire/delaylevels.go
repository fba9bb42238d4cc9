package wire

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// DelayLevels are the default delays of a broker (messageDelayLevel). The first one is level 1.
var DelayLevels = [...]time.Duration{
	time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second,
	time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute, 5 * time.Minute, 6 * time.Minute,
	7 * time.Minute, 8 * time.Minute, 9 * time.Minute, 10 * time.Minute, 20 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour,
}

// ParseDelayLevels parses the value of messageDelayLevel: numbers with a unit of s,
// m, h or d, separated by spaces.
func ParseDelayLevels(text string) ([]time.Duration, error) {
	var levels []time.Duration
	for w := range strings.FieldsSeq(text) {
		unit := unitOf(w[len(w)-1])
		n, err := strconv.ParseInt(w[:len(w)-1], 10, 32)
		if unit == 0 || err != nil || n < 0 || n > int64(maxDelay/unit) {
			return nil, fmt.Errorf("invalid delay %q; write delays separated by spaces, for example 10s 5m 2h 1d", w)
		}
		levels = append(levels, time.Duration(n)*unit)
	}
	if levels == nil {
		return nil, errors.New("no delays given; write for example 1s 5s 10s 1m 2h")
	}
	return levels, nil
}

// maxDelay is longer than any real delay, and small enough that sums with times do
// not overflow.
const maxDelay = 100 * 365 * 24 * time.Hour

func unitOf(c byte) time.Duration {
	switch c {
	case 's':
		return time.Second
	case 'm':
		return time.Minute
	case 'h':
		return time.Hour
	case 'd':
		return 24 * time.Hour
	}
	return 0
}

// FormatDelayLevels is the inverse of [ParseDelayLevels].
func FormatDelayLevels(levels []time.Duration) string {
	var b []byte
	for i, d := range levels {
		if i > 0 {
			b = append(b, ' ')
		}
		unit := byte('s')
		for _, u := range [...]byte{'d', 'h', 'm'} {
			if d > 0 && d%unitOf(u) == 0 {
				unit = u
				break
			}
		}
		b = append(strconv.AppendInt(b, int64(d/unitOf(unit)), 10), unit)
	}
	return string(b)
}
