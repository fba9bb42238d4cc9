package console

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
)

// positionOf reads the fields of the template "position". Without them the position is unset.
func positionOf(v *visit) (rocketmq.Position, error) {
	switch from := v.Param("from"); from {
	case "":
		return rocketmq.Position{}, nil
	case "newest":
		return rocketmq.StrictLatest(), nil
	case "oldest":
		return rocketmq.Earliest(), nil
	case "offset":
		offset, err := offsetOf(v)
		return rocketmq.AtOffset(offset), err
	default:
		if from == "time" {
			if from = v.Param("time"); from == "" {
				return rocketmq.Position{}, badInput("enter a date and a time")
			}
		}
		minutes, _ := strconv.Atoi(v.Param("zone")) // UTC unless the browser says otherwise
		t, err := timetext.Parse(from, time.Now().In(time.FixedZone("", 60*minutes)))
		if err != nil {
			return rocketmq.Position{}, badInput("%q is not a position: %v", from, err)
		}
		return rocketmq.AtTime(t), nil
	}
}

// offsetOf reads the field "offset", which needs the field "queue".
func offsetOf(v *visit) (int64, error) {
	offset, err := strconv.ParseInt(v.Param("offset"), 10, 64)
	switch {
	case err != nil || offset < 0:
		return 0, badInput("%q is not an offset", v.Param("offset"))
	case v.Param("queue") == "":
		return 0, badInput("an offset needs a queue")
	}
	return offset, nil
}

// chosenQueue reads the field "queue": BROKER/ID, or ID if only one broker has it. Without it the result is nil.
func chosenQueue(ctx context.Context, v *visit, topic string) ([]rocketmq.Queue, error) {
	text := v.Param("queue")
	if text == "" {
		return nil, nil
	}
	slash := strings.LastIndexByte(text, '/')
	id, err := strconv.Atoi(text[slash+1:])
	if err != nil {
		return nil, badInput("%q is not a queue such as broker-a/0", text)
	}
	route, err := v.admin.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	found := slices.DeleteFunc(slices.Clone(route.Readable), func(q rocketmq.Queue) bool { return q.ID != id || slash >= 0 && q.Broker != text[:slash] })
	if len(route.Missing) > 0 && (slash < 0 || slices.Contains(route.Missing, text[:slash])) {
		return nil, problem{http.StatusBadGateway, missingTitle, "It may have this queue. Name a queue of another one, as in broker-a/0.", strings.Join(route.Missing, ", ")}
	}
	switch len(found) {
	case 0:
		return nil, badInput("topic %s has no readable queue %s", topic, text)
	case 1:
		return found, nil
	}
	return nil, badInput("several brokers have a queue %d; name one, as in %s/%[1]d", id, found[0].Broker)
}
