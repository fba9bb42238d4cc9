package shared

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ParseTopic parses NAME:QUEUES or NAME:QUEUES:TYPE.
func ParseTopic(v string) (wire.TopicConfig, error) {
	name, rest, _ := strings.Cut(v, ":")
	count, kind, typed := strings.Cut(strings.ToUpper(rest), ":")
	t := wire.NewTopicConfig(name)
	n, err := strconv.Atoi(count)
	if err != nil || n < 1 || n > wire.MaxQueues {
		return t, errors.New("want NAME:QUEUES, for example orders:8")
	}
	t.ReadQueues, t.WriteQueues = int32(n), int32(n)
	if typed {
		if !slices.Contains(wire.MessageTypes(), kind) {
			return t, fmt.Errorf("the type must be one of %s", strings.ToLower(strings.Join(wire.MessageTypes(), ", ")))
		}
		t.Attributes = map[string]string{wire.AttrMessageType: kind}
	}
	return t, wire.ValidateTopic(name)
}
