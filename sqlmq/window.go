package sqlmq

import "time"

const (
	firstWindow = 64 << 10 // a line of 1 Mbit/s carries that well within the timeout of an attempt
	maxWindow   = 16 << 20
	// messageOverhead stands for the header of a message.
	messageOverhead = 256
	// A window grows quickly up to what takes waveTime, and shrinks if a wave takes longer than
	// maxWaveTime. An attempt has a second by default.
	waveTime    = 450 * time.Millisecond
	maxWaveTime = 700 * time.Millisecond
)

// window limits the bytes that are on their way to a destination, as TCP's does. Messages that time out
// on a slow line still arrive, so sending as many again would only store copies.
type window struct {
	bytes   int64         // a wave has at least one message
	careful int64         // from here on it grows slowly
	latency time.Duration // does not count, because even a single message takes that much too long

	// Until the destination answers, a wave has one request. Apache's proxy asks the broker about a topic that
	// is new to it, and each request blocks one of its few threads meanwhile.
	answers bool
	// late is set from a timeout or a late response until an answer is quick. Requests then make a single, long attempt, because
	// each short one would store another copy at a broker that is only slow.
	late bool
}

// begin gives a new window its share, as one of n that may use the same line.
func (w *window) begin(n int) {
	if w.bytes == 0 {
		*w = window{bytes: max(firstWindow/int64(n), messageOverhead), careful: maxWindow}
	}
}

// adapt takes the outcome of a wave. single says that it had one message.
func (w *window) adapt(sent int64, took time.Duration, single, failed bool) {
	if excess := max(took-waveTime/2, 0); !failed && (excess < w.latency || single && took > maxWaveTime) {
		w.latency = excess
	}
	switch took -= w.latency; {
	case failed || took > maxWaveTime:
		if w.bytes = max(min(sent, w.bytes)/4, messageOverhead); failed && !single {
			w.careful = sent / 2
		}
	case sent < w.bytes:
	case took > waveTime:
		w.bytes += w.bytes / 32
	case took > waveTime*3/4 || w.bytes >= w.careful:
		w.bytes += w.bytes / 8
	default:
		w.bytes = w.bytes * int64(waveTime) / int64(max(took, waveTime/2))
	}
	w.bytes = min(w.bytes, maxWindow)
}
