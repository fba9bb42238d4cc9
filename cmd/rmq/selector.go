package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/selector"
)

const (
	recentMessages = 1000
	// Selectors count as found if they explain this many keys, and random queues would do so
	// with at most this probability.
	enoughKeys, byChance = 10, 1e-6
)

const selectorHelp = `Messages with a sharding key stay in order only if all producers choose the same
queue for it. Run this before you add or replace a producer. It reads stored
messages, and counts the keys that are where each selector would put them now:

  Hash()                          Java
  HashFNV()                       rocketmq-client-go, master branch
  InRouteOrder(HashFNV())         rocketmq-client-go 2.1.2
  InReverseRouteOrder(HashFNV())  2.0.0 to 2.1.1, and 2.1.2 in a process that
                                  also consumes the topic

The exit code is 0 for every verdict:

  match         all keys agree with one selector, and too many to be chance
  any           the topic has only one writable queue
  too-few-keys  some selectors fit, but the keys are too few to tell
  no-keys       no message has a sharding key
  mixed         producers disagree, or have changed their selector
  none          no selector fits, or the queues have changed since

A match also shows the ROCKETMQ_GO_QUEUE_ORDER for the compatible module, if one
applies. For mixed and none, each sending host gets its own verdict, provided
that there are several and one of them has a match.

` + positionHelp

func selectorCommand() command {
	flags := slices.DeleteFunc(selectionFlags("the newest 1000"), func(f cli.Flag) bool {
		return !slices.Contains([]string{"from", "last", "count"}, f.Names()[0])
	})
	return command{
		use: "selector TOPIC", summary: "Tell which selector has chosen the queues of sharding keys",
		details:  selectorHelp,
		examples: []string{"rmq topic selector orders", "rmq topic selector orders --from 2h --count 50000 -o json"},
		flags:    append(flags, untilFlag()), run: findSelector,
	}
}

// candidate is a selector, with the queues in the order in which it gets them.
type candidate struct {
	name, order string // order is the value of ROCKETMQ_GO_QUEUE_ORDER; only those with FNV have one
	hash        selector.QueueSelector
	queues      []rocketmq.Queue
}

func candidatesOf(r rocketmq.Route) []*candidate {
	listed := func(sign int) []rocketmq.Queue {
		return slices.SortedStableFunc(slices.Values(r.Publish), func(a, b rocketmq.Queue) int {
			return sign * (slices.Index(r.BrokerOrder, a.Broker) - slices.Index(r.BrokerOrder, b.Broker))
		})
	}
	return []*candidate{
		{"selector.Hash()", "", selector.Hash(), r.Publish},
		{"selector.HashFNV()", "sorted", selector.HashFNV(), r.Publish},
		{"selector.InRouteOrder(selector.HashFNV())", "route", selector.HashFNV(), listed(1)},
		{"selector.InReverseRouteOrder(selector.HashFNV())", "reverse", selector.HashFNV(), listed(-1)},
	}
}

func (c *candidate) queueOf(key string) rocketmq.Queue {
	i, _ := c.hash.Select(&rocketmq.Message{ShardingKey: key}, c.queues, "") // fails only without queues
	return c.queues[i]
}

// differs reports whether two candidates can choose different queues of this topic.
func (c *candidate) differs(o *candidate) bool {
	return (c.order == "") != (o.order == "") || !slices.Equal(c.queues, o.queues)
}

func candidateNames(list []*candidate) words {
	return rows(list, func(c *candidate) string { return c.name })
}

// placements has the queues in which each sharding key was seen.
type placements map[string][]rocketmq.Queue

func (p placements) add(key string, q rocketmq.Queue) {
	if !slices.Contains(p[key], q) {
		p[strings.Clone(key)] = append(p[key], q) // the key shares the memory of its message
	}
}

// explainedBy counts the keys that are only in queues that these candidates choose. certain
// reports whether that is true of all keys, and of too many to be an accident.
func (p placements) explainedBy(some ...*candidate) (keys int, certain bool) {
	chance := 1.0
	for key, seen := range p {
		chosen := map[rocketmq.Queue]bool{}
		for _, c := range some {
			chosen[c.queueOf(key)] = true
		}
		if !slices.ContainsFunc(seen, func(q rocketmq.Queue) bool { return !chosen[q] }) {
			keys++
			chance *= float64(len(chosen)) / float64(len(some[0].queues))
		}
	}
	return keys, keys == len(p) && keys >= enoughKeys && chance <= byChance
}

// judge returns the verdict, and the candidates that explain all keys: each of them, or for
// "mixed" all together.
func (p placements) judge(all []*candidate) (verdict string, fits []*candidate) {
	switch {
	case len(p) == 0:
		return "no-keys", nil
	case len(all[0].queues) == 1:
		return "any", all
	}
	for _, c := range all {
		if keys, _ := p.explainedBy(c); keys == len(p) {
			fits = append(fits, c)
		}
	}
	if len(fits) > 0 {
		if _, certain := p.explainedBy(fits[0]); certain && !slices.ContainsFunc(fits, fits[0].differs) {
			return "match", fits
		}
		return "too-few-keys", fits
	}
	for i, a := range all {
		for _, b := range all[:i] {
			if _, certain := p.explainedBy(a, b); certain {
				return "mixed", []*candidate{b, a}
			}
		}
	}
	if _, certain := p.explainedBy(all[1:]...); certain { // FNV in all three orders
		return "mixed", all[1:]
	}
	return "none", nil
}

type selectorReport struct {
	Topic       string         `json:"topic" text:"Topic"`
	Messages    int            `json:"messages" text:"Messages read"`
	Keys        int            `json:"keys" text:"Distinct keys"`
	Verdict     string         `json:"verdict" text:"Verdict"`
	Selector    string         `json:"selector" text:"Selector"`
	Setting     string         `json:"setting" text:"Compatible module"`
	Candidates  []candidateRow `json:"candidates" text:"Candidates"`
	Hosts       []bornHostRow  `json:"hosts" text:"Hosts"`
	Explanation string         `json:"explanation"`
}

type candidateRow struct {
	Selector string `json:"selector" text:"Selector"`
	Order    string `json:"queueOrder" text:"Queue order"`
	Keys     int    `json:"agreeingKeys" text:"Keys that agree"`
}

type bornHostRow struct {
	Host      string `json:"host" text:"Born host"`
	Keys      int    `json:"keys" text:"Keys"`
	Verdict   string `json:"verdict" text:"Verdict"`
	Selectors words  `json:"selectors" text:"Selectors"`
}

func findSelector(ctx context.Context, c *call) error {
	s, err := newSelection(c)
	if err != nil {
		return err
	}
	if s.Last == 0 && !c.cmd.IsSet("from") && s.Until.IsZero() {
		s.Last = cmp.Or(s.limit, recentMessages)
	}
	route, err := c.admin.Route(ctx, c.arg(0))
	if err != nil {
		return err
	}
	if len(route.Publish) == 0 {
		return fmt.Errorf("no queue of topic %s takes messages now, so selectors have nothing to choose from", c.arg(0))
	}
	seen, byHost := placements{}, map[string]placements{}
	err = printSelected(c, s, c.admin.Read(ctx, c.arg(0), s.Range), s.accept, func(m *rocketmq.MessageView) error {
		if key := m.ShardingKey; key != "" {
			host, q := m.BornHost.Addr().String(), rocketmq.Queue{Topic: route.Topic, Broker: strings.Clone(m.Queue.Broker), ID: m.Queue.ID}
			if byHost[host] == nil {
				byHost[host] = placements{}
			}
			byHost[host].add(key, q)
			seen.add(key, q)
		}
		return nil
	})
	if err == nil && s.full() {
		err = s.missedBrokers(ctx, c)
	}
	if s.accepted == 0 || noResult(err) {
		return err
	}
	r := newSelectorReport(candidatesOf(route), seen, byHost)
	r.Topic, r.Messages = c.arg(0), s.accepted
	if err != nil {
		r.Explanation += "\nThe answer is incomplete, because not all messages could be read."
	}
	if err = c.printResult(r, err); !c.json() {
		err = errors.Join(err, c.done(nil, "\n%s", r.Explanation))
	}
	return err
}

func newSelectorReport(all []*candidate, seen placements, byHost map[string]placements) selectorReport {
	verdict, fits := seen.judge(all)
	r := selectorReport{Keys: len(seen), Verdict: verdict, Hosts: []bornHostRow{}}
	r.Candidates = rows(all, func(c *candidate) candidateRow {
		keys, _ := seen.explainedBy(c)
		return candidateRow{c.name, c.order, keys}
	})
	if (verdict == "mixed" || verdict == "none") && len(byHost) > 1 {
		var matches []*candidate
		for _, host := range slices.Sorted(maps.Keys(byHost)) {
			v, own := byHost[host].judge(all)
			if r.Hosts = append(r.Hosts, bornHostRow{host, len(byHost[host]), v, candidateNames(own)}); v == "match" {
				matches = append(matches, own[0])
			}
		}
		if len(matches) == 0 {
			r.Hosts = r.Hosts[:0] // they separate nothing
		} else if slices.ContainsFunc(matches, matches[0].differs) {
			r.Verdict = "mixed"
		}
	}
	if r.Verdict == "match" {
		if r.Selector = fits[0].name; fits[0].order != "" {
			r.Setting = "ROCKETMQ_GO_QUEUE_ORDER=" + fits[0].order
		}
	}
	r.Explanation = explainVerdict(r.Verdict, count(len(seen), "distinct key"), candidateNames(fits))
	return r
}

func explainVerdict(verdict, keys string, fits []string) string {
	list := "\n  " + strings.Join(fits, "\n  ")
	switch verdict {
	case "no-keys":
		return "None of these messages has a sharding key, so they do not show a selector.\nProducers may still choose queues by a value that they do not store."
	case "any":
		return "The topic has one queue that takes messages, so any selector will do."
	case "too-few-keys":
		return "With " + keys + ", there are too few to tell; read more with --last or --from.\nNo key contradicts these:" + list
	case "mixed":
		text := "Producers disagree, or have changed their selector. One process with\nrocketmq-client-go 2.1.2 and several producers can do this to itself."
		if len(fits) > 0 {
			text += "\nOnly together do these explain the " + keys + ":" + list
		}
		return text
	case "none":
		return "No selector explains all of the " + keys + ". Producers may use round robin, the default of\n" +
			"rocketmq-client-go even with a key, or a custom selector, or several ones. If queues or brokers\nhave changed, read only later messages with --from."
	}
	text := "All " + keys + " agree with producer.WithSelector(" + fits[0] + ")."
	if len(fits) > 1 {
		text += "\nWith the topic's present brokers these choose the same queues, so any of them will do:" + list
	}
	return text
}
