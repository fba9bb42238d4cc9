package admin

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
)

// maxDumps is how often a Java member is asked for its threads, to tell a call that hangs from those that pass.
const maxDumps = 3

// addJavaStacks adds the stacks of calls that hang in Java members. A dump does not say which thread has which
// message. But that thread is in the listener in every dump, so its stack is known if all of those have the same.
func (s *diagnosing) addJavaStacks(ctx context.Context, e *examination) {
	for _, m := range e.members {
		var hanging []*QueueDiagnosis
		for i := range e.Queues {
			if q := &e.Queues[i]; q.Stuck && q.Reason == rocketmq.StuckHandler && q.Message != nil && q.Owner == m.ClientID {
				hanging = append(hanging, q)
			}
		}
		if len(hanging) == 0 || m.reporting || m.Language != "JAVA" {
			continue
		}
		stack, last := s.commonStack(ctx, e.Lag.Group, m.Connection)
		for _, q := range hanging {
			if offset, held := firstUnfinished(last.states[q.Queue]); held && offset == q.Message.Offset {
				q.Message.Stack = stack
			} else if last.Err == nil { // the call has just returned
				*q = QueueDiagnosis{QueueLag: q.QueueLag, Owner: q.Owner}
			}
		}
	}
}

// commonStack returns the stack of the threads that stay in the listener, or "" if they differ, and the member's last answer.
func (s *diagnosing) commonStack(ctx context.Context, group string, c Connection) (stack string, last memberState) {
	var staying map[string]string
	for i := range maxDumps {
		last = askMember(ctx, s.rt, group, c, true)
		calls := listenerStacks(last.info.Stack, s.rt.Wrap(group))
		maps.DeleteFunc(calls, func(thread, _ string) bool { return i > 0 && staying[thread] == "" })
		staying = calls
		if distinct := slices.Compact(slices.Sorted(maps.Values(calls))); len(distinct) <= 1 {
			return strings.Join(distinct, ""), last
		}
	}
	return "", last
}

// consumeThread matches the first line of a thread in Java's dump. Old clients leave the group out of its name.
var consumeThread = regexp.MustCompile(`^(ConsumeMessageThread_(?:(\S+)_)?\d+) *TID: (\d+)`)

// listenerStacks returns the frames above Apache's client of the threads that may be in a listener of the group, by id.
func listenerStacks(dump, group string) map[string]string {
	stacks := map[string]string{}
	for thread := range strings.SplitSeq(strings.ReplaceAll(dump, "\r", ""), "\n\n") {
		head, frames, _ := strings.Cut(thread, "\n")
		found := consumeThread.FindStringSubmatch(head)
		if found == nil || found[2] != "" && found[2] != group[:min(len(group), 100)] { // Java shortens it
			continue
		}
		var stack strings.Builder
		for line := range strings.Lines(frames) {
			if strings.Contains(line, "Service$ConsumeRequest.run(") {
				stacks[found[3]] = stack.String()
				break
			}
			stack.WriteString(strings.TrimLeft(strings.TrimPrefix(line, found[1]), " "))
		}
	}
	return stacks
}
