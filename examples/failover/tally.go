package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// tally records the numbers that a consumer has handled. It ignores duplicates: a producer repeats a
// send whose answer was lost with the leader.
type tally struct {
	mu    sync.Mutex  // guards place
	place map[int]int // in which each number arrived, from 1 on
}

func newTally() *tally { return &tally{place: map[int]int{}} }

func (t *tally) handle(_ context.Context, m *rocketmq.MessageView) error {
	n, err := strconv.Atoi(string(m.Body))
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil && t.place[n] == 0 {
		t.place[n] = len(t.place) + 1
	}
	return err
}

// placeOf returns 0 if n has not arrived.
func (t *tally) placeOf(n int) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.place[n]
}

// report prints the result. A message is lost unless both consumers have handled it.
func report(out io.Writer, sent int, pause time.Duration, inOrder, anyOrder *tally) error {
	lost, outOfOrder := 0, 0
	for n := range sent {
		switch {
		case inOrder.placeOf(n) == 0 || anyOrder.placeOf(n) == 0:
			lost++
		case inOrder.placeOf(n) < inOrder.placeOf(n-keys): // the previous one with its key
			outOfOrder++
		}
	}
	fmt.Fprintf(out, "sent %d, handled %d, lost %d, out of order %d, longest pause %d ms\n", sent, sent-lost, lost, outOfOrder, pause.Milliseconds())
	if lost > 0 || outOfOrder > 0 {
		return errors.New("messages are lost or out of order")
	}
	return nil
}
