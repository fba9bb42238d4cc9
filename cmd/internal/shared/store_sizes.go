package shared

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/broker/store/inspect"
	"github.com/gorocketmq/rocketmq/internal/server/conffile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ReadSizes reads the sizes of files from a broker.conf. The file may contain
// settings that rmqbroker does not support. Without a path it returns zero sizes, which
// [inspect.Open] derives from the files.
func ReadSizes(path string) (s inspect.Sizes, err error) {
	if path == "" {
		return s, nil
	}
	props, err := conffile.ReadFile(path)
	if err != nil {
		return s, err
	}
	numbers := map[string]*int64{
		"mappedFileSizeCommitLog":    &s.CommitLog,
		"mappedFileSizeConsumeQueue": &s.ConsumeQueue,
		"maxHashSlotNum":             &s.IndexSlots,
		"maxIndexNum":                &s.IndexEntries,
	}
	for _, p := range props {
		if n := numbers[p.Key]; n != nil {
			if *n, err = strconv.ParseInt(strings.TrimSpace(p.Value), 10, 64); err != nil || *n <= 0 {
				return s, fmt.Errorf("%s: line %d: %s=%s: want a number above 0", path, p.Line, p.Key, p.Value)
			}
		}
		if p.Key == "messageDelayLevel" {
			if s.Delays, err = wire.ParseDelayLevels(p.Value); err != nil {
				return s, fmt.Errorf("%s: line %d: %s=%s: %w", path, p.Line, p.Key, p.Value, err)
			}
		}
	}
	const unit = 20 // brokers round up to whole units
	s.ConsumeQueue = (s.ConsumeQueue + unit - 1) / unit * unit
	return s, nil
}
