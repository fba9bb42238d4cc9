package otelrmq

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// Searching all reports for each message would take minutes.
func TestReportsOfALargeBatch(t *testing.T) {
	const n = 200_000
	var r sendReports
	failure := errors.New("failed")
	for i := range n {
		r.add(&rocketmq.SendInfo{MessageID: strconv.Itoa(i), Attempts: 1})
	}
	for range n {
		r.add(&rocketmq.SendInfo{Attempts: 3, Err: failure})
	}
	began := time.Now()
	for i := range n {
		sent, _ := r.find(strconv.Itoa(i), nil)
		failed, _ := r.find("", failure)
		if sent.MessageID != strconv.Itoa(i) || failed.Attempts != 3 {
			t.Fatalf("message %d has the reports %v and %v", i, sent, failed)
		}
		if time.Since(began) > 10*time.Second {
			t.Fatalf("only %d of %d reports found in time", i, n)
		}
	}
}
