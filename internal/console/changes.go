package console

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
)

func createTopic(ctx context.Context, v *visit) (outcome, error) {
	name := v.Param("topic")
	queues, err := strconv.Atoi(v.Param("queues"))
	if err != nil {
		return outcome{}, badInput("%q is not a number of queues", v.Param("queues"))
	}
	if err := v.admin.CreateTopic(ctx, admin.TopicConfig{Name: name, Queues: queues}); err != nil {
		return outcome{}, err
	}
	return outcome{"Topic " + name + " is ready.", link("topics", name), "Open it"}, nil
}

func sendMessage(ctx context.Context, v *visit) (outcome, error) {
	m, err := messageOf(v)
	if err != nil {
		return outcome{}, err
	}
	sent, err := v.admin.Send(ctx, m)
	if err != nil && !errors.Is(err, rocketmq.ErrNotDurable) {
		return outcome{}, err
	}
	return outcome{"Sent message " + sent.MessageID + ".", link("topics", m.Topic, "messages", sent.MessageID), "Follow it"}, err
}

func messageOf(v *visit) (*rocketmq.Message, error) {
	m := &rocketmq.Message{
		Topic: v.Name(), Tag: v.Param("tag"), Keys: strings.Fields(v.Param("keys")), ShardingKey: v.Param("sharding"),
		Body:       []byte(strings.ReplaceAll(v.Verbatim("body"), "\r\n", "\n")), // browsers add the CR
		Properties: map[string]string{},
	}
	if len(m.Body) == 0 {
		return nil, badInput("the body is empty")
	}
	for line := range strings.Lines(v.Param("properties")) {
		if name, value, ok := strings.Cut(line, "="); ok {
			m.Properties[strings.TrimSpace(name)] = strings.TrimSpace(value)
		} else if line = strings.TrimSpace(line); line != "" {
			return nil, badInput("the property %q is not name=value", line)
		}
	}
	if text := v.Param("delay"); text != "" {
		d, err := timetext.ParseDuration(text)
		if err != nil {
			return nil, badInput("the delay %q is not a duration such as 30s, 5m or 1d", text)
		}
		m.Delay = rocketmq.DelayFor(d)
	}
	return m, nil
}

func resetOffsets(ctx context.Context, v *visit) (outcome, error) {
	to, err := positionOf(v)
	if err != nil {
		return outcome{}, err
	}
	if to.Kind() == rocketmq.PositionTime && time.Until(to.Time()) > time.Minute {
		return outcome{}, badInput("the time is in the future; to skip all messages, choose Newest")
	}
	queues, err := chosenQueue(ctx, v, v.Param("topic"))
	if err != nil {
		return outcome{}, err
	}
	moved, err := v.admin.ResetOffset(ctx, v.Name(), v.Param("topic"), to, queues...)
	if len(moved) == 0 {
		return outcome{}, err
	}
	text := fmt.Sprintf("Reset the offsets in %s of %s.", plural(len(moved), "queue"), v.Param("topic"))
	return outcome{text, link("groups", v.Name()), "See the lag"}, err
}

func skipMessage(ctx context.Context, v *visit) (outcome, error) {
	offset, err := offsetOf(v)
	if err != nil {
		return outcome{}, err
	}
	queues, err := chosenQueue(ctx, v, v.Param("topic"))
	if err != nil {
		return outcome{}, err
	}
	r, err := v.admin.SkipMessage(ctx, v.Name(), queues[0], offset)
	if err != nil {
		return outcome{}, err
	}
	text := strings.TrimSpace("Message " + r.ID + " is now a dead letter. " + r.Note)
	return outcome{text, link("groups", v.Name(), "dead-letters"), "See the dead letters"}, nil
}
