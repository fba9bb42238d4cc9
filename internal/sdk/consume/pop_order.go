package consume

import (
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/lite"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
)

// An ordering is the policy by which a [poppedTopic] orders its pages.
type ordering interface {
	// lane returns the lane of the page that begins with a message.
	lane(first *pop.Delivery) string
	// attempt returns the attempt with which a message begins at this member.
	attempt(d *pop.Delivery) int
	// demand returns how many messages the handlers could begin soon.
	demand(s *poppedTopic) int
	// received is called for each response with messages. full says that it has all that was asked for.
	received(got []*pop.Delivery, full bool)
	// admit reports whether handlers may get a page.
	admit(got []*pop.Delivery) bool
	// finished is called when no message of a page is left.
	finished(r *receipt)
}

// unordered lets any worker take any message.
type unordered struct{}

func (unordered) lane(*pop.Delivery) string      { return "" }
func (unordered) attempt(d *pop.Delivery) int    { return d.Attempt }
func (unordered) received([]*pop.Delivery, bool) {}
func (unordered) admit([]*pop.Delivery) bool     { return true }
func (unordered) finished(*receipt)              {}

func (unordered) demand(s *poppedTopic) int {
	waiting := s.calls.Waiting()
	return s.beginsSoon(s.topic.handler.Load()) - waiting
}

// beginsSoon returns how many messages an unordered handler can begin soon.
func (s *poppedTopic) beginsSoon(load dispatch.Load) int {
	soon := load.Free*load.Batch + s.ahead(load.Workers)
	if load.Share > 0 {
		soon = min(soon, 1+int(max(time.Second, load.BatchWait)/load.Share))
	}
	return soon
}

// perKey is unordered with a limit of calls for each key.
type perKey struct{ unordered }

// demand doubles the waiting messages while all of them wait for their keys, to reach other keys behind them. An
// overflow topic only has slow keys, so few of its messages are fetched ahead: giving them back may cost an attempt.
func (perKey) demand(s *poppedTopic) int {
	load := s.topic.handler.Load()
	cached, running := int(s.cache.Count()), load.Workers-load.Free
	if s.topic.isOverflow() {
		load.Free = min(load.Free, running+1)
	}
	waiting := max(cached-running*load.Batch, 0)
	if load.Free > 0 && load.Lanes == 0 && !s.topic.isOverflow() {
		return max(s.beginsSoon(load), waiting)
	}
	return s.beginsSoon(load) - waiting
}

// byQueue gives each queue a lane. A page occupies one worker.
type byQueue struct{ unordered }

func (byQueue) lane(first *pop.Delivery) string {
	return first.Queue.Broker + "/" + strconv.Itoa(first.Queue.ID)
}

func (byQueue) demand(s *poppedTopic) int {
	load := s.topic.handler.Load()
	return (load.Free - load.Lanes) * pop.MaxMessages
}

// byLiteTopic gives each followed name a lane.
type byLiteTopic struct{ names *lite.Set }

func (byLiteTopic) lane(first *pop.Delivery) string { return first.LiteTopic }

// attempt ignores the broker's count, which covers a whole run and so includes messages that no handler has had.
func (byLiteTopic) attempt(*pop.Delivery) int { return 1 }

// demand allows for a page for each message, so a further response is only wanted if the handlers are quick.
func (byLiteTopic) demand(s *poppedTopic) int {
	load := s.topic.handler.Load()
	soon := s.ahead(load.Workers) - load.Lanes
	if load.Free > load.Lanes {
		return max(soon, pop.MaxMessages)
	}
	return soon
}

func (o byLiteTopic) received(got []*pop.Delivery, full bool) {
	runs := 0
	for i, d := range got {
		if i == 0 || d.Queue != got[i-1].Queue {
			runs++
		}
	}
	o.names.Answered(got[0].Queue.Broker, runs, full)
}

func (o byLiteTopic) admit(got []*pop.Delivery) bool { return o.names.Admit(got) }

func (o byLiteTopic) finished(r *receipt) { o.names.Finished(r.last.Queue.Broker, r.page.Lane) }
