package retrypolicy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
)

const day = 24 * time.Hour

func TestDecide(t *testing.T) {
	backoff := retry.Policy{Min: 2 * time.Second, Max: time.Minute}
	dead, dropped, delivered := Action{Kind: DeadLetter}, Action{Kind: Drop}, Action{Kind: Deliver}
	firstCopy := Action{Kind: Copy, Level: 3, Pause: 10 * time.Second}
	here := func(d time.Duration) Action { return Action{Kind: RetryHere, Pause: d} }
	hidden := func(d time.Duration) Action { return Action{Kind: Hide, Pause: d} }

	for _, tc := range []struct {
		name  string
		facts Facts
		want  Action
	}{
		{"pulled: first failure", Facts{Attempt: 1}, firstCopy},
		{"pulled: the broker's own levels", Facts{Attempt: 2, Levels: Levels{time.Second, time.Minute}}, Action{Kind: Copy, Level: 4, Pause: time.Minute}},
		{"pulled: a delay", Facts{Attempt: 1, Delay: time.Hour}, Action{Kind: Copy, Pause: time.Hour}},
		{"pulled: a delay beyond the levels", Facts{Attempt: 1, Delay: 7 * day}, Action{Kind: Copy, Pause: 7 * day}},
		{"pulled: a delay below the levels", Facts{Attempt: 1, Delay: time.Millisecond}, Action{Kind: Copy, Pause: time.Second}},
		{"pulled: backoff", Facts{Attempt: 3, Backoff: backoff}, Action{Kind: Copy, Pause: 8 * time.Second}},
		{"pulled: before its own limit", Facts{Attempt: 1, MaxAttempts: 2, GroupAttempts: 1}, firstCopy},
		{"pulled: at its own limit", Facts{Attempt: 2, MaxAttempts: 2}, dead},
		{"pulled: at the group's limit", Facts{Attempt: 1, GroupAttempts: 1}, Action{Kind: DeadLetter, LeftToBroker: true, Level: 3, Pause: 10 * time.Second}},
		{"pulled: at the default of an unknown limit", Facts{Attempt: 17}, Action{Kind: DeadLetter, LeftToBroker: true, Level: 19, Pause: 2 * time.Hour}},
		{"pulled: past the default of an unknown limit", Facts{Attempt: 18}, Action{Kind: Copy, MayBeLast: true, Level: 20, Pause: 2 * time.Hour}},
		{"pulled: given up", Facts{Attempt: 1, Cause: GivenUp}, dead},
		{"pulled: undecodable", Facts{Attempt: 1, Cause: Undecodable}, dead},
		{"pulled: RetryUndecodable", Facts{Attempt: 1, Cause: Undecodable, RetryUndecodable: true}, firstCopy},
		{"pulled: unreadable", Facts{Attempt: 1, Cause: Unreadable, RetryUndecodable: true}, dead},
		{"pulled: damaged", Facts{Attempt: 1, Cause: Damaged}, dropped},

		{"popped: first failure", Facts{Popped: true, Attempt: 1}, hidden(10 * time.Second)},
		{"popped: backoff", Facts{Popped: true, Attempt: 3, Backoff: backoff}, hidden(8 * time.Second)},
		{"popped: a delay precedes the backoff", Facts{Popped: true, Attempt: 3, Backoff: backoff, Delay: time.Hour}, hidden(time.Hour)},
		{"popped: a long delay", Facts{Popped: true, Attempt: 1, Delay: day}, Action{Kind: Copy, Pause: day}},
		{"popped: a long delay with only gRPC", Facts{Popped: true, NoRetryQueue: true, Attempt: 1, Delay: day}, hidden(day)},
		{"popped: no body", Facts{Popped: true, EmptyBody: true, Attempt: 1}, firstCopy},
		{"popped: no body with only gRPC", Facts{Popped: true, EmptyBody: true, NoRetryQueue: true, Attempt: 1}, here(10 * time.Second)},
		{"popped: at the group's limit", Facts{Popped: true, Attempt: 3, GroupAttempts: 3}, dead},
		{"popped: past the default of an unknown limit", Facts{Popped: true, Attempt: 18}, dead},
		{"popped: a lost delivery is no attempt", Facts{Popped: true, Attempt: 2, MaxAttempts: 2, LostDeliveries: 1}, hidden(30 * time.Second)},
		{"popped again: on its last attempt", Facts{Popped: true, Cause: Redelivered, Attempt: 17}, delivered},
		{"popped again: past its attempts", Facts{Popped: true, Cause: Redelivered, Attempt: 18}, Action{Kind: LastCall}},
		{"popped again: ordered", Facts{Popped: true, Cause: Redelivered, Attempt: 18, Ordered: true, MaxAttempts: 2}, delivered},
		{"popped again: a dead letter", Facts{Popped: true, Cause: Redelivered, Attempt: 18, DeadLetter: true}, delivered},
		{"polled: past its attempts", Facts{Popped: true, Polled: true, Cause: Redelivered, Attempt: 4, GroupAttempts: 3}, dead},
		{"polled: the limit is unknown", Facts{Popped: true, Polled: true, Cause: Redelivered, Attempt: 99}, delivered},
		{"polled: unreadable", Facts{Popped: true, Polled: true, Cause: Unreadable, Attempt: 1}, dead},

		{"ordered: no limit", Facts{Ordered: true, Attempt: 99, GroupAttempts: 3}, here(time.Second)},
		{"ordered and popped: no limit", Facts{Ordered: true, Popped: true, Attempt: 99, GroupAttempts: 3}, here(time.Second)},
		{"ordered: backoff", Facts{Ordered: true, Attempt: 99, Backoff: backoff}, here(time.Minute)},
		{"ordered: at its own limit", Facts{Ordered: true, Attempt: 3, MaxAttempts: 3}, dead},
		{"ordered: given up", Facts{Ordered: true, Attempt: 1, Cause: GivenUp}, dead},
		{"ordered: undecodable", Facts{Ordered: true, Attempt: 1, Cause: Undecodable}, here(time.Second)},
		{"ordered: unreadable", Facts{Ordered: true, Attempt: 1, Cause: Unreadable}, here(time.Second)},

		{"broadcast: no limit", Facts{Broadcast: true, NoRetryQueue: true, Attempt: 99, RetriesHere: 98}, here(time.Minute)},
		{"broadcast: backoff", Facts{Broadcast: true, NoRetryQueue: true, Attempt: 1, Backoff: backoff}, here(2 * time.Second)},
		{"broadcast: undecodable", Facts{Broadcast: true, NoRetryQueue: true, Attempt: 1, Cause: Undecodable}, here(time.Second)},
		{"broadcast: unreadable", Facts{Broadcast: true, NoRetryQueue: true, Attempt: 1, Cause: Unreadable}, here(time.Second)},
		{"broadcast: at its own limit", Facts{Broadcast: true, NoRetryQueue: true, Attempt: 2, MaxAttempts: 2}, dropped},
		{"broadcast: given up", Facts{Broadcast: true, NoRetryQueue: true, Attempt: 1, Cause: GivenUp}, dropped},

		{"no retry queue: the usual pause", Facts{NoRetryQueue: true, Attempt: 2}, here(30 * time.Second)},
		{"no retry queue: at the group's limit", Facts{NoRetryQueue: true, Attempt: 3, GroupAttempts: 3}, dead},

		{"early", Facts{Cause: Early, Attempt: 17, MaxAttempts: 17, Delay: day}, Action{Kind: Step, Pause: day}},
		{"early: popped", Facts{Cause: Early, Popped: true, Attempt: 1, Delay: day}, hidden(day)},
		{"early: all levels are too long", Facts{Cause: Early, Delay: 9 * time.Second, Levels: Levels{time.Minute}}, Action{Kind: WaitHere, Pause: 9 * time.Second}},

		{"dead letter: no limit", Facts{DeadLetter: true, Attempt: 18, MaxAttempts: 3}, here(time.Second)},
		{"dead letter: fails often", Facts{DeadLetter: true, Attempt: 30, RetriesHere: 12}, here(time.Minute)},
		{"dead letter: given up", Facts{DeadLetter: true, Attempt: 18, Cause: GivenUp}, dropped},
		{"dead letter: given up in order", Facts{DeadLetter: true, Ordered: true, Attempt: 18, Cause: GivenUp}, dropped},

		{"unclaimed", Facts{Cause: Unclaimed, HasOrigin: true, Attempt: 17, Returns: 1}, Action{Kind: Return, Level: 4, Pause: 30 * time.Second}},
		{"unclaimed: too often", Facts{Cause: Unclaimed, HasOrigin: true, Returns: 16}, dead},
		{"unclaimed: without a topic", Facts{Cause: Unclaimed}, dead},
		{"unclaimed: ordered", Facts{Cause: Unclaimed, HasOrigin: true, Ordered: true}, dead},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := Decide(tc.facts)
			if got.Kind == Drop || got.Kind == RetryHere && !tc.facts.Ordered {
				require.NotEmpty(t, got.Why)
			}
			tc.want.Why = got.Why
			require.Equal(t, tc.want, got)

			if withoutRules := tc.facts; !withoutRules.NeedsRules() && !withoutRules.Popped {
				withoutRules.GroupAttempts, withoutRules.Levels = 0, nil
				require.Equal(t, tc.want, Decide(withoutRules), "the broker is not asked")
			}
		})
	}
}

func TestNotStored(t *testing.T) {
	again := Action{Kind: StoreAgain, Pause: 5 * time.Second}
	for _, tc := range []struct {
		name  string
		kind  Kind
		left  time.Duration
		final bool
		want  Action
	}{
		{"a retry is stored again while it has time", Copy, time.Hour, false, again},
		{"a retry that is due soon happens here", Copy, time.Second, false, Action{Kind: RetryHere, Pause: time.Second}},
		{"a retry that is overdue happens at once", Copy, -time.Second, false, Action{Kind: RetryHere}},
		{"an illegal retry waits here", Copy, time.Hour, true, Action{Kind: RetryHere, Pause: time.Hour}},
		{"a step is stored again", Step, time.Hour, false, again},
		{"an illegal step is no attempt", Step, time.Hour, true, Action{Kind: WaitHere, Pause: time.Hour}},
		{"a dead letter is stored again", DeadLetter, 0, false, again},
		{"an illegal dead letter is neither repeated nor dropped", DeadLetter, 0, true, Action{Kind: Hold}},
		{"nor is an illegal return", Return, time.Minute, true, Action{Kind: Hold}},
	} {
		require.Equal(t, tc.want, NotStored(Action{Kind: tc.kind}, tc.left, tc.final), tc.name)
	}
}
