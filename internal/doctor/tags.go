package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A tag that no message has may just be rare. Without one that resembles it, a filter is only blamed
// if a topic has had this many messages.
const (
	enoughUntagged = 20   // of which the recent ones have no tag at all
	enoughEver     = 1000 // of which none has expired
)

// tagFilter is the subscription of a group to some tags.
type tagFilter struct {
	group, text string
	tags        []string
}

// taggedTopic is a topic with the filters of its groups.
type taggedTopic struct {
	name    string
	filters []tagFilter
	found   []Finding
}

// checkTags finds tags that no message has. The group passes over the messages, so it has no lag.
func (k *checkup) checkTags(ctx context.Context) {
	byName := map[string]*taggedTopic{}
	for _, d := range k.Groups {
		i := slices.IndexFunc(d.Members, func(m admin.GroupMember) bool { return m.Err == nil })
		if i < 0 {
			continue
		}
		m := d.Members[i]
		for _, s := range m.Subscriptions {
			tags := wire.TagSubscription(s.Topic, s.Filter).Tags
			proven := len(tags) == 1 && len(m.Subscriptions) == 1 && d.Failures.Succeeded.N > 0
			if s.SQL || len(tags) == 0 || proven || slices.Contains(m.Conflicts, s.Topic) {
				continue
			}
			if byName[s.Topic] == nil {
				byName[s.Topic] = &taggedTopic{name: s.Topic}
			}
			byName[s.Topic].filters = append(byName[s.Topic].filters, tagFilter{d.Lag.Group, s.Filter, tags})
		}
	}
	topics := slices.SortedFunc(maps.Values(byName), func(a, b *taggedTopic) int { return cmp.Compare(a.name, b.name) })
	for chunk := range slices.Chunk(topics, 32) {
		errs := run.Each(ctx, chunk, k.checkTagsOf)
		for i, t := range chunk {
			if k.Findings = append(k.Findings, t.found...); !errors.Is(errs[i], rocketmq.ErrTopicNotFound) {
				k.optional("tags of topic "+t.name, errs[i])
			}
		}
		if err := errors.Join(errs...); errors.Is(err, rocketmq.ErrTimeout) && chunk[len(chunk)-1] != topics[len(topics)-1] {
			k.unchecked("tags of further topics", rocketmq.ErrTimeout) // each would wait as well
			return
		}
	}
}

func (k *checkup) checkTagsOf(ctx context.Context, t *taggedTopic) error {
	s, err := k.sampleTags(ctx, t.name)
	if err != nil || len(s.recent) == 0 {
		return err
	}
	var suspects []string
	for _, f := range t.filters {
		if s.judge(f) != nil {
			suspects = append(suspects, f.tags...)
		}
	}
	if err := s.search(ctx, suspects); err != nil {
		return err
	}
	for _, f := range t.filters {
		if found := s.judge(f); found != nil {
			t.found = append(t.found, *found)
		}
	}
	return nil
}

// judge returns a finding if what is known of a topic so far speaks against a filter.
func (s *tagSample) judge(f tagFilter) *Finding {
	missing := slices.DeleteFunc(slices.Clone(f.tags), func(tag string) bool { return s.exists[tag] })
	all := len(missing) == len(f.tags)
	if len(missing) == 0 {
		return nil
	}
	found := &Finding{Kind: "unmatched-tag", Group: f.group, Topic: s.topic}
	describe := func(what string) *Finding {
		among := "the last " + count(s.searched, "message")
		if s.searched == s.ever {
			among = "the " + count(s.ever, "message")
		}
		found.Problem = fmt.Sprintf("group %s subscribes to %q, but none of %s of %s %s; the recent ones have %s",
			f.group, f.text, among, s.topic, what, s.describeRecent())
		return found
	}
	for _, tag := range missing {
		for _, other := range s.recent {
			if slices.Contains(f.tags, other) { // it knows both spellings
				continue
			}
			if found.Advice = confusion(tag, other); found.Advice == "" {
				continue
			}
			found.Advice += " Messages that the group has passed come back with rmq group reset."
			if all {
				return describe("matches")
			}
			return describe("has the tag " + strconv.Quote(tag))
		}
	}
	switch {
	case all && s.searched >= enoughUntagged && slices.Equal(s.recent, []string{""}):
		found.Advice = `Let the producers set the tag, or subscribe to "*".`
	case all && s.searched >= enoughEver && s.searched == s.ever:
		found.Advice = "Correct the subscription, or the producers' tags."
	default:
		return nil
	}
	found.Advice += " If the tag is only rare, this finding ends with the first message that has it."
	return describe("matches")
}

func (s *tagSample) describeRecent() string {
	const named = 5
	var names []string
	for _, tag := range s.recent[:min(len(s.recent), named)] {
		if tag == "" {
			names = append(names, "no tag")
		} else {
			names = append(names, fmt.Sprintf("%.100q", tag))
		}
	}
	if len(s.recent) > named {
		names = append(names, "and others")
	}
	return strings.Join(names, ", ")
}
