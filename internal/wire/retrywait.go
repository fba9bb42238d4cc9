package wire

import (
	"math"
	"strconv"
	"strings"
)

// RetryWait is the value of [PropRetryWait], with which a copy in a retry topic says when its next attempt is due.
// It is written as its fields in decimal, separated by commas. Readers ignore further fields.
type RetryWait struct {
	Due, Sent int64 // Unix ms, by the clock of the member that has sent the copy
	Level     int32 // by which this copy was delayed; 0: none
	Step      int32 // how many copies have waited for the same attempt before
	// ReconsumeTimes is the count of the copy. If another client fails the message, the broker keeps the
	// property but raises the count, which voids the wait.
	ReconsumeTimes int32
}

// String returns the value of the property.
func (w RetryWait) String() string {
	text := strconv.AppendInt(make([]byte, 0, 48), w.Due, 10)
	for _, n := range [...]int64{w.Sent, int64(w.Level), int64(w.Step), int64(w.ReconsumeTimes)} {
		text = strconv.AppendInt(append(text, ','), n, 10)
	}
	return string(text)
}

// ParseRetryWait returns the wait of a copy that has a count of reconsumeTimes. It returns false if the value is
// empty or malformed, or belongs to an earlier copy.
func ParseRetryWait(value string, reconsumeTimes int32) (RetryWait, bool) {
	if value == "" {
		return RetryWait{}, false
	}
	var fields [5]int64
	for i := range fields {
		var text string
		text, value, _ = strings.Cut(value, ",")
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 0 {
			return RetryWait{}, false
		}
		fields[i] = n
	}
	level, step, count := fields[2], fields[3], fields[4]
	if max(level, step) >= math.MaxInt32 || count != int64(reconsumeTimes) {
		return RetryWait{}, false
	}
	return RetryWait{Due: fields[0], Sent: fields[1], Level: int32(level), Step: int32(step), ReconsumeTimes: reconsumeTimes}, true
}

// IsRetryStep reports whether a copy only continues the wait of an earlier one, and so stands for no failure.
func IsRetryStep(p Properties, reconsumeTimes int32) bool {
	w, ok := ParseRetryWait(p.Text(PropRetryWait), reconsumeTimes)
	return ok && w.Step > 0
}
