package console

import (
	"context"
	"errors"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

// maxSuggested is the number of topics up to which the form suggests them, and an id is looked
// for in all of them. That takes a request for each.
const maxSuggested = 500

type searchPage struct {
	Topics []string
	Found  list[messageRow]
}

func loadSearch(ctx context.Context, v *visit) (any, error) {
	var p searchPage
	topic, text := v.Param("topic"), v.Param("q")
	if topic == "" {
		all, err := v.admin.Topics(ctx)
		if forbidden(err) {
			err = nil // the visitor can still enter a topic
		}
		if err := v.tolerate(err); err != nil {
			return nil, err
		}
		p.Topics = suggestions(all)
	}
	if text == "" {
		return p, nil
	}
	if topic == "" && p.Topics == nil {
		v.fail(badInput("enter the topic of the message"))
		return p, nil
	}
	found, err := find(ctx, v.admin, topic, text)
	if errors.Is(err, rocketmq.ErrUnsupported) && len(found) == 0 {
		return nil, err // the page would say that there is no such message
	}
	v.note(unlessEmpty(err))
	var rows []messageRow
	for _, m := range slices.Backward(found) {
		rows = append(rows, rowOf(m))
	}
	p.Found = pageOf(v, rows)
	return p, nil
}

func suggestions(topics []admin.Topic) (names []string) {
	for _, t := range topics {
		if !t.System {
			names = append(names, t.Name)
		}
	}
	if len(names) > maxSuggested {
		return nil
	}
	return names
}

// find takes text as a key, and then as an id.
func find(ctx context.Context, a *admin.Client, topic, text string) ([]*rocketmq.MessageView, error) {
	if topic != "" {
		if found, err := a.MessagesByKey(ctx, topic, text, admin.Period{}); len(found) > 0 || unlessEmpty(err) != nil {
			return found, err
		}
	}
	m, err := a.MessageByID(ctx, topic, text)
	if err != nil {
		return nil, err
	}
	return []*rocketmq.MessageView{m}, nil
}
