package timetext

import (
	"strconv"
	"time"
)

// Short formats a duration with no more digits than people need: 1.234ms, 33.1s, 12m5s.
func Short(d time.Duration) string {
	switch {
	case d < time.Second:
		return strconv.FormatFloat(d.Round(time.Microsecond).Seconds()*1000, 'g', 4, 64) + "ms"
	case d < time.Minute:
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}
