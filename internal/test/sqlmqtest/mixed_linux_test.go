package sqlmqtest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// release is the first with sqlmq. Its relay differs most from the current one.
const release = "9a398a79"

type tempDir string

func (d tempDir) Close() error { return os.RemoveAll(string(d)) }

var buildReleased = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", release)
	if err != nil {
		return "", err
	}
	running.Store(tempDir(dir), nil)
	const script = `git -C "$1" archive "$2" | tar -x -C "$3" && go -C "$3/internal/test/sqlmqtest" test -vet=off -c -o "$3/service"`
	if out, err := exec.Command("sh", "-c", script, "sh", repository, release, dir).CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return filepath.Join(dir, "service"), nil
})

// releasedService returns this test program as of that release, for running its services.
func releasedService(t *testing.T) string {
	if out, err := exec.Command("git", "cat-file", "-e", release+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("the checkout lacks commit %s: %s", release, out)
	}
	program, err := buildReleased()
	require.NoError(t, err)
	return program
}

// Relays of both versions move the same rows between their states while sends fail. Then the new one is
// rolled back, and the released one sends what that has deferred.
func TestBesideReleasedRelay(t *testing.T) {
	program := releasedService(t)
	on(t, []target{postgres, mariadb}, func(t *testing.T, e *env) {
		createOrderTables(e)
		text, err := json.Marshal(&service{NameServer: e.cluster.NameServers()[0], Dialect: e.dialect, Driver: e.driver, DSN: e.dsn})
		require.NoError(t, err)
		want := map[string][]string{}
		add := func(n int) {
			var msgs []*rocketmq.Message
			for range n {
				key := fmt.Sprint("k", rand.N(1+rand.N(20)))
				body := fmt.Sprint(len(want[key]))
				want[key], msgs = append(want[key], body), append(msgs, message(key, body))
			}
			e.add(msgs...)
		}
		refuse := func() *testbroker.Rule { return e.cluster.On(sends...).Optional() }
		old := startProcess(e, t.TempDir(), "released", []string{serviceVariable + "=" + string(text)}, program)
		outage := refuse().Reply(rocketmq.CodeNoPermission, "not now")
		add(2000)
		e.until("the released relay has set rows aside", func() bool { return e.count("rocketmq_outbox WHERE state = 3") > 600 })

		r := e.relay(e.store, sqlmq.WithProducer(producer.WithRetries(0)))
		outage.Remove()
		for range 8 {
			some := refuse().Times(5).Reply(rocketmq.CodeNoPermission, "not now")
			add(700)
			require.NoError(t, some.Wait(e.ctx, 1))
			e.exec("UPDATE rocketmq_meta SET relay_until_ms = 0") // both may send at once
			e.until("some are sent", func() bool { return e.count("rocketmq_outbox") < 1500 })
			some.Remove()
		}
		e.untilSent()

		old.kill()
		e.exec("UPDATE rocketmq_meta SET relay_until_ms = 0")
		outage = refuse().Reply(rocketmq.CodeNoPermission, "not now")
		add(1500)
		e.until("all are deferred", func() bool { return e.count("rocketmq_outbox WHERE due_ms < 0") == 1500 })
		require.NoError(t, r.Close(e.ctx))
		outage.Remove()
		old.start()
		e.untilSent()
		for key, bodies := range want {
			require.Equal(t, bodies, e.firsts(key), key)
		}
	})
}
