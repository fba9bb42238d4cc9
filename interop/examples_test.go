//go:build interop

package interop

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
)

// exampleVersion is the Apache version that the examples run against. It supports all
// the features that they use: timers, recalls and POP.
const exampleVersion = "5.3.3"

// smallExamples lists the programs that show a single feature.
var smallExamples = []string{
	"batch", "broadcast", "delay", "hello", "litepull", "ordered", "pop", "producer",
	"requestreply", "sqlfilter", "testservice", "tracing", "transaction", "webhooks",
}

var balanced = regexp.MustCompile(`^orders (\d+), paid \d+, shipped \d+, refunded \d+, cancelled \d+, books balanced$`)

// examples runs the shop and the small examples on a cluster.
func examples(t *testing.T, c *cluster) {
	t.Run("shop", func(t *testing.T) {
		t.Parallel()
		shop(t, c)
	})
	for _, name := range smallExamples {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bin := goBuild(t, "..", "./examples/"+name)
			start := time.Now()
			if out, err := example(t, bin, c); err != nil {
				t.Fatalf("%v; the end of the output:\n%s", err, end(out, 60))
			}
			pairing("example "+name, c.name, "exit 0 after %v", time.Since(start).Round(time.Second))
		})
	}
}

func shop(t *testing.T, c *cluster, args ...string) {
	bin := goBuild(t, "../examples/shop", "github.com/gorocketmq/rocketmq/examples/shop")
	const orders = "300"
	out, err := example(t, bin, c, append(args, "-orders", orders)...)
	last := lastLine(out)
	if m := balanced.FindStringSubmatch(last); err != nil || m == nil || m[1] != orders {
		t.Fatalf("%v, last line %q; the end of the output:\n%s", err, last, end(out, 60))
	}
	pairing("shop", c.name, "%s", strings.ReplaceAll(last, ",", ""))
}

func quickstart(t *testing.T, c *cluster, args ...string) {
	out, err := example(t, goBuild(t, "..", "./examples/quickstart"), c, append(args, "-n", "20000")...)
	const want = "sent 20000, received 20000, missing 0, duplicates 0"
	if got := lastLine(out); err != nil || got != want {
		t.Fatalf("%v, last line %q, want %q; output:\n%s", err, got, want, out)
	}
	pairing("quickstart", c.name, "%s", strings.ReplaceAll(want, ",", ""))
}

// examplesBehindProxy creates the topics that the quickstart and the shop name, and runs them at both ports.
func examplesBehindProxy(t *testing.T, s *apacheSite, p *apacheProxy, a *admin.Client) {
	topics := map[string]string{"quickstart": "NORMAL", "quickstart-b": "NORMAL"}
	for _, run := range []string{"a", "b"} {
		topics["ShopOrders-"+run], topics["ShopPayments-"+run], topics["ShopTimeouts-"+run] = "TRANSACTION", "FIFO", "NORMAL"
	}
	for name, kind := range topics {
		require.NoError(t, a.CreateTopic(t.Context(), admin.TopicConfig{Name: name, Queues: 4, Attributes: map[string]string{"message.type": kind}}))
	}
	t.Run("remoting", func(t *testing.T) {
		proxy := &cluster{name: "proxy " + s.version, namesrv: p.remoting}
		quickstart(t, proxy)
		shop(t, proxy, "-run", "a")
	})
	t.Run("gRPC", func(t *testing.T) {
		name := "gRPC port of proxy " + s.version
		quickstart(t, &cluster{name: name, namesrv: p.grpc}, "-grpc", "-topic", "quickstart-b")
		require.NoError(t, a.SetGroup(t.Context(), admin.GroupConfig{Name: "shop-ledger-b", Ordered: new(true)}))
		shop(t, &cluster{name: name, namesrv: p.grpc}, "-grpc", "-operator", s.namesrv, "-run", "b")
	})
}

func example(t *testing.T, bin string, c *cluster, args ...string) (string, error) {
	t.Helper()
	cmd := exec.Command(bin, append([]string{"-namesrv", c.namesrv}, args...)...)
	cmd.Dir = newDir(t, "example")
	return output(t, 2*patience, cmd)
}
