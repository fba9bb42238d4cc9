package sqlmq

import "time"

const (
	firstWindow = 64 << 10 // a line of 1 Mbit/s carries that well within the timeout of an attempt
	maxWindow   = 16 << 20
	// messageOverhead stands for the header of a message.
	messageOverhead = 256
	// maxQueueing is how much longer than the quickest one a wave may take for the window to grow.
	maxQueueing = 150 * time.Millisecond
)

// window limits the bytes that are on their way to a destination, as TCP's does. Messages that time out
// on a slow line still arrive, so sending as many again would only store copies.
type window struct {
	bytes    int64 // a wave has at least one message
	careful  int64 // from here on it grows slowly
	// quickest estimates the time of a wave on an empty line. It rises from 0, because others may fill the line.
	quickest time.Duration
}

// begin gives a new window its share, as one of n that may use the same line.
func (w *window) begin(n int) {
	if w.bytes == 0 {
		*w = window{bytes: max(firstWindow/int64(n), messageOverhead), careful: maxWindow}
	}
}

// adapt takes the outcome of a wave.
func (w *window) adapt(sent int64, took time.Duration, failed bool) {
	if !failed {
		w.quickest = min(w.quickest, took)
	}
	switch queueing := took - w.quickest; {
	case failed || queueing > 4*maxQueueing:
		w.bytes, w.careful = max(min(sent, w.bytes)/4, messageOverhead), sent/2
		if !failed {
			w.quickest += queueing / 4 // the broker may have become slower for any load
		}
	case sent < w.bytes:
	case queueing > maxQueueing:
		w.quickest += queueing / 32
	case w.bytes < w.careful:
		w.bytes = min(2*sent, maxWindow)
	default:
		w.bytes = min(sent+sent/8, maxWindow)
	}
}
