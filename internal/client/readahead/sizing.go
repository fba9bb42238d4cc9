package readahead

import (
	"math"
	"time"
)

const (
	// UsualPage is the number of messages that Java's clients ask for, and that Apache's brokers grant by default.
	UsualPage = 32
	// PageBytes is the most that Apache's brokers put into a page by default. Larger pages would hold up
	// other answers on a slow line.
	PageBytes = 256 << 10

	maxPage = 256
	// queueing is how much longer than two round trips a pull may take. Beyond that the broker or the
	// line is the limit, and more pulls would only wait there.
	queueing = 5 * time.Millisecond
)

// extent is the size of a page.
type extent struct{ offsets, messages, bytes int64 }

// fit reports whether pages like e for a range of offsets fit into the room. One more is counted,
// which the reader may be moving to its cache.
func (e extent) fit(offsets int64, room Room) bool {
	pages := (offsets+e.offsets-1)/e.offsets + 1
	return room.Messages+pages*e.messages <= room.MaxMessages && room.Bytes+pages*e.bytes <= room.MaxBytes
}

// sizing decides how large pages are, and how many are pulled ahead.
type sizing struct {
	ask     int32
	recent  [8]extent // of full pages
	count   int64     // of those that were put into recent
	usual   extent    // zero: unknown
	density float64   // messages for each offset
	fastest time.Duration
	halves  int // twice the depth
}

// depth returns how many pages may be pulled ahead.
func (s *sizing) depth() int { return s.halves / 2 }

func (s *sizing) halve() { s.halves /= 2 }

// adjust is called for each page that the reader gets. In one round trip the depth doubles if the
// reader will soon have nothing to do. It halves if pulls queue, or the reader has enough for that time.
func (s *sizing) adjust(p *Page, room Room) {
	toDo := room.Messages
	if room.Idle {
		toDo = 0
	}
	switch depth := int64(s.depth()); {
	case p.Took > 2*s.fastest+queueing, toDo > (depth+1)*s.usual.messages:
		s.halves = max(s.halves-1, 0)
	case toDo <= (depth/2+1)*s.usual.messages:
		s.halves = min(s.halves+2, 2*maxDepth)
	}
}

// measure learns from the answer to a pull.
func (s *sizing) measure(asked int32, p *Page, room Room) {
	if s.fastest == 0 || p.Took < s.fastest {
		s.fastest = p.Took
	}
	if p.Header.NextOffset >= p.Header.MaxOffset {
		return // the end of the queue has cut it short
	}
	e := extent{p.Header.NextOffset - p.From, p.Messages, int64(len(p.Body))}
	s.chooseAsk(e, room)
	if asked != s.ask && e.messages >= int64(asked) {
		return // the broker might have given more
	}
	s.recent[s.count%int64(len(s.recent))] = e
	s.count++
	// A range that is pulled twice costs less than one that is left out, so the guess is the second
	// shortest. That also ignores a single page that was cut at the end of a file.
	shortest, second := int64(math.MaxInt64), int64(math.MaxInt64)
	var offsets, messages int64
	s.usual = extent{}
	for _, e := range s.recent[:min(s.count, int64(len(s.recent)))] {
		shortest, second = min(shortest, e.offsets), min(second, max(shortest, e.offsets))
		s.usual.messages, s.usual.bytes = max(s.usual.messages, e.messages), max(s.usual.bytes, e.bytes)
		offsets, messages = offsets+e.offsets, messages+e.messages
	}
	if s.usual.offsets = second; s.count < 4 {
		s.usual.offsets = shortest
	}
	s.density = float64(messages) / float64(offsets)
	s.usual.messages = min(s.usual.messages, int64(s.askFor(s.usual.offsets, false)))
}

// chooseAsk adapts the number of messages in a page to their size. Each change voids the guess, so
// small ones are not made.
func (s *sizing) chooseAsk(e extent, room Room) {
	if e.messages == 0 {
		return
	}
	bytes := min(PageBytes*3/4, room.MaxBytes/8) // with a margin for larger messages
	want := int32(max(min(bytes*e.messages/e.bytes, room.MaxPage, maxPage), UsualPage))
	if want >= 2*s.ask || 3*want < 2*s.ask {
		s.ask, s.count, s.usual = want, 0, extent{}
	}
}

// askFor returns how many messages to ask for, so that the answer covers a number of offsets. A usual
// page may be somewhat longer, which limits what is pulled twice and still lets a short guess grow.
func (s *sizing) askFor(offsets int64, filler bool) int32 {
	expected := s.density * float64(offsets)
	if filler {
		return int32(min(offsets, int64(2*expected)+2, int64(s.ask)))
	}
	return int32(min(max(int64(1.25*expected)+1, min(2*offsets, UsualPage)), int64(s.ask)))
}
