package main

import (
	"os"
	"runtime"
	"testing"
	"time"
)

func TestPercentile(t *testing.T) {
	var took []time.Duration
	for i := range 1000 {
		took = append(took, time.Duration(i)*time.Millisecond)
	}
	if p50, p99 := percentile(took, 50), percentile(took, 99); p50 != 500 || p99 != 990 {
		t.Errorf("p50 %v, p99 %v", p50, p99)
	}
	if got := percentile(took[:1], 99); got != 0 {
		t.Errorf("of one: %v", got)
	}
}

func TestMemory(t *testing.T) {
	resident, anonymous := memory(os.Getpid())
	if runtime.GOOS == "linux" && (resident <= 0 || anonymous <= 0 || anonymous > resident) {
		t.Errorf("resident %v MiB, of that anonymous %v", resident, anonymous)
	}
}

// TestOursAlone does what the comparison does with ours: a start, a load at a
// fixed rate, both kinds of flush.
func TestOursAlone(t *testing.T) {
	s := brief(t)
	for _, flush := range []string{"ASYNC_FLUSH", "SYNC_FLUSH"} {
		b, err := launchOurs(t.Context(), s, oursConf(flush))
		if err != nil {
			t.Fatal(err)
		}
		if err := b.firstSend(); err != nil {
			t.Error(err)
		}
		if err := b.createTopic(); err != nil {
			t.Error(err)
		}
		p, err := runPoint(t.Context(), s, workload{Name: "paced", Op: "paced", Workers: 16, Rate: 1000, Body: 100}, "ours", b, 0)
		if err != nil || p.Total != 251 || p.P50 <= 0 || p.P99 < p.P50 {
			t.Errorf("%s: %+v, %v", flush, p, err)
		}
		b.stop()
	}
}
