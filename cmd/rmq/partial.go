package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

// markPartial adds the keys partial and failedBrokers to a JSON object, or to each one in an array.
// A pipe hides the exit code, and watching has none.
func markPartial(doc []byte, cause error) ([]byte, error) {
	var failed words
	if some, ok := errors.AsType[*admin.PartialError](cause); ok {
		failed = slices.Sorted(maps.Keys(some.Failed))
	}
	names, err := json.Marshal(failed)
	if err != nil {
		return nil, err
	}
	mark := func(object json.RawMessage) []byte {
		return slices.Concat(bytes.TrimSuffix(object, []byte("}")), []byte(`,"partial":true,"failedBrokers":`), names, []byte("}"))
	}
	var items []json.RawMessage
	if json.Unmarshal(doc, &items) != nil {
		return mark(doc), nil
	}
	return slices.Concat([]byte("["), bytes.Join(rows(items, mark), []byte(",")), []byte("]")), nil
}

// missingFrom returns an error if a route may lack the queues of missing brokers.
func missingFrom(r rocketmq.Route, op string) error {
	if len(r.Missing) == 0 {
		return nil
	}
	some := &admin.PartialError{Op: op, Succeeded: rows(r.Brokers, func(b rocketmq.RouteBroker) string { return b.Name }), Failed: map[string]error{}}
	for _, name := range r.Missing {
		some.Failed[name] = fmt.Errorf("it is %w; if it is retired, run rmq cluster forget %s", admin.ErrBrokerMissing, name)
	}
	return some
}

// noteStale warns about figures that come from slaves.
func (c *call) noteStale(brokers []string) {
	if len(brokers) > 0 {
		c.notef("No master of %s answers. The figures are those of a slave, and may be too small.", words(brokers))
	}
}
