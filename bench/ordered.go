package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// ourPush is a candidate: our client with a Push consumer, on a backlog that has keys.
const ourPush = "push"

// orderedRows measure ByKey at the shorter round trip. They have a result of their own, so that they
// can be measured without the other rows.
var orderedRows = []workload{
	{Name: "ordered-5ms", Op: "backlog", Workers: 256, Keys: 1000, Handling: 5 * time.Millisecond, rival: "java", goals: faster(40),
		Text: "ordered consumers, 1,000 keys, a handler of 5 ms; ours by key"},
	{Name: "ordered-empty", Op: "backlog", Workers: 256, Keys: 1000, rival: ourPush, goals: faster(0.5),
		Text: "our consumer by key and our push consumer, an empty handler"},
}

// candidates returns those of the selected clients that take part in a workload.
func (w workload) candidates(clients []string) []string {
	switch w.rival {
	case "":
		return clients
	case ourPush:
		if slices.Contains(clients, "ours") {
			return []string{ourPush, "ours"}
		}
	}
	return slices.DeleteFunc(slices.Clone(clients), func(c string) bool { return c != w.rival && c != "ours" })
}

// finishNetwork prints and saves the reports of orderedRows, and the others, as two results.
func finishNetwork(s settings, all result, where string) (err error) {
	network, ordered := all, all
	network.Reports, ordered.Reports = nil, nil
	ordered.Name, ordered.Other = "ordered", "Apache's Java client and our `Push`, "+where
	for _, r := range all.Reports {
		if slices.ContainsFunc(orderedRows, func(w workload) bool { return strings.HasSuffix(r.Workload, "/"+w.Name) }) {
			ordered.Reports = append(ordered.Reports, r)
		} else {
			network.Reports = append(network.Reports, r)
		}
	}
	if network.Reports != nil {
		network.Method += measuredRoundTrips(network.Reports)
		err = network.finish(s)
	}
	if len(ordered.Reports) == len(orderedRows) {
		s.only = "" // this result is complete
	}
	if ordered.Reports != nil {
		ordered.Method += measuredRoundTrips(ordered.Reports)
		err = errors.Join(err, ordered.finish(s))
	}
	return err
}

// storeKeyed writes a backlog in which message n has key n modulo Keys. Asynchronous sends keep the order of a key.
func storeKeyed(ctx context.Context, d *ours) error {
	var l sendLoad
	var pending sync.WaitGroup
	for range d.w.Count {
		pending.Add(1)
		d.async(ctx, nil, func(err error) {
			defer pending.Done()
			if err != nil {
				l.failed(err)
			}
		})
	}
	pending.Wait()
	if err := l.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// A keyOrder checks that each message of such a backlog begins after the one before it with its key has ended.
type keyOrder struct {
	done  []atomic.Uint64 // messages, by key
	wrong atomic.Int64
}

func newKeyOrder(keys int) *keyOrder { return &keyOrder{done: make([]atomic.Uint64, keys)} }

// around returns a handler that checks the order, works for a time, and calls got.
func (o *keyOrder) around(work time.Duration, got func([]byte)) func([]byte) {
	keys := uint64(len(o.done))
	return func(b []byte) {
		serial := binary.BigEndian.Uint64(b)
		done := &o.done[serial%keys]
		if done.Load() != serial/keys {
			o.wrong.Add(1)
		}
		time.Sleep(work)
		done.Store(serial/keys + 1)
		got(b)
	}
}

func (o *keyOrder) err() error {
	if n := o.wrong.Load(); n > 0 {
		return fmt.Errorf("%d messages came out of the order of their key", n)
	}
	return nil
}
