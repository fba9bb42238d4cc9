package pop

import (
	"time"

	"github.com/gorocketmq/rocketmq"
)

// cautiousFor is how long an answer that was too large is remembered after its messages are due again.
const cautiousFor = 10 * time.Minute

// sizes estimates how large the messages of a target are. Apache's brokers limit the answer to a POP only by
// their number, and one that exceeds the frame limit is lost with its connection.
type sizes struct {
	largest int64 // of late; 0: no message has come

	oversized int // answers that were lost since the estimate last fell
	until     time.Time
}

// expected returns the size to assume for each message of the next answer.
func (s *sizes) expected() int64 {
	if s.largest == 0 {
		return rocketmq.MaxBody
	}
	return s.largest
}

// fit returns how many messages to ask for, from 1 to limit, so that they take at most room bytes.
func (s *sizes) fit(limit int, room int64) int {
	return int(max(min(room/s.expected(), int64(limit), MaxMessages), 1))
}

// reservation returns the memory to reserve for an answer with n messages.
func (s *sizes) reservation(n int, room int64) int64 {
	return min(int64(n)*(s.expected()+chargePerMessage), max(room, s.largest+chargePerMessage))
}

// note takes the size of the largest message of an answer.
func (s *sizes) note(largest int64) {
	if s.lost() == 0 {
		s.largest, s.oversized = s.largest-s.largest/16, 0
	}
	s.largest = max(s.largest, largest)
}

// noteOversized is called when the answer for n messages has exceeded frame bytes.
func (s *sizes) noteOversized(n int, frame int64, invisible time.Duration) {
	s.largest = max(s.largest, rocketmq.MaxBody, frame/int64(n))
	if n > 1 { // a single message would never pass
		s.oversized, s.until = s.lost()+1, time.Now().Add(invisible+cautiousFor)
	}
}

// lost returns how many attempts a message may have lost in answers that were too large.
func (s *sizes) lost() int {
	if s.oversized == 0 || time.Now().After(s.until) {
		return 0
	}
	return s.oversized
}
