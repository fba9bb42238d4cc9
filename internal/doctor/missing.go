package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
)

func isMissing(s admin.Server) bool { return errors.Is(s.Err, admin.ErrBrokerMissing) }

// checkMissing finds servers that have left the name servers. It runs last, because members may have
// named some. Its findings come first, because they explain others.
func (k *checkup) checkMissing(ctx context.Context) {
	known := map[string]roster.Entry{}
	for _, e := range bridge.Of(k.client).Runtime.Roster().Brokers() {
		known[e.Name] = e
	}
	servers := k.Servers
	if k.lacking && len(slices.CompactFunc(slices.Clone(servers), func(a, b admin.Server) bool { return a.Broker == b.Broker })) != len(known) {
		if servers, _ = k.admin.Cluster(ctx); k.Group == "" && len(servers) > 0 { // it lists them even for a user without rights
			k.Servers = servers
		}
	}
	var found []Finding
	for i, s := range servers {
		whole := i == 0 || servers[i-1].Broker != s.Broker
		hasMaster := slices.ContainsFunc(servers[:i], func(o admin.Server) bool { return o.Broker == s.Broker && o.ID == 0 })
		if !isMissing(s) || !whole && (k.Group != "" || isMissing(servers[i-1]) || !hasMaster) { // no-master says more
			continue
		}
		e := known[s.Broker]
		f := Finding{
			Kind: "missing-broker", Broker: s.Broker, Address: s.Addr, Command: command("cluster forget", []string{s.Broker}),
			Problem: fmt.Sprintf("%s is missing from the name servers%s, so nobody can read its messages, and nothing here covers them", s.Broker, lastSeen(e.Seen, s.Addr)),
			Advice:  "Start it. If it runs, check its namesrvAddr and its log. Only if it is retired, and its messages are not needed:",
		}
		if !whole {
			f.Kind, f.Advice = "missing-replica", "Start it. If it runs, check its namesrvAddr and its log. Only if it is retired:"
			f.Problem = fmt.Sprintf("%s had %s, and not all are registered with the name servers%s", s.Broker, count(len(e.Servers), "server"), lastSeen(e.ServersSeen, s.Addr))
		}
		found = append(found, f)
	}
	if k.lacking && len(found) == 0 {
		k.Unchecked = append(k.Unchecked, Unchecked{What: "some queues", Err: fmt.Errorf("a broker that has them is, or just was, %w", admin.ErrBrokerMissing)})
	}
	k.Findings = append(found, k.Findings...)
}

func lastSeen(at time.Time, addr string) string {
	if !at.After(roster.Once()) {
		return ""
	}
	if addr != "" {
		addr = " at " + addr
	}
	return fmt.Sprintf(" (last seen %s ago%s)", timetext.Short(max(time.Since(at), 0).Round(time.Millisecond)), addr)
}
