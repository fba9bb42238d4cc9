package console

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// formatCount groups the digits of an integer of any type: 12,345.
func formatCount(n any) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// formatNumber shows one decimal of small numbers.
func formatNumber(x float64) string {
	switch {
	case x >= 100:
		return formatCount(int64(x + 0.5))
	case x > 0 && x < 0.05:
		return "< 0.1"
	}
	return strings.TrimSuffix(strconv.FormatFloat(x, 'f', 1, 64), ".0")
}

func formatBytes(n int64) string {
	x, units := float64(n), []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for x >= 1024 && len(units) > 1 {
		x, units = x/1024, units[1:]
	}
	return formatNumber(x) + " " + units[0]
}

// formatDuration uses the one unit that fits. Negative durations, which come from clocks that
// differ, are shown as 0.
func formatDuration(d time.Duration) string {
	switch {
	case d < time.Second:
		return formatCount(max(0, d.Milliseconds())) + " ms"
	case d < time.Minute:
		return formatNumber(d.Seconds()) + " s"
	case d < time.Hour:
		return formatNumber(d.Minutes()) + " min"
	case d < 48*time.Hour:
		return formatNumber(d.Hours()) + " h"
	}
	return formatNumber(d.Hours()/24) + " days"
}

// plural returns "1 queue" or "2 queues".
func plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return formatCount(n) + " " + noun
}
