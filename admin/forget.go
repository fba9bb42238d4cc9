package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func noteRequest(key string, at time.Time) *wire.Command {
	return &wire.Command{Code: wire.ReqPutKVConfig, Ext: &wire.KVRequest{Namespace: wire.NamespaceForgotten, Key: key, Value: at.UTC().Format(time.RFC3339Nano)}}
}

// ForgetBroker says that a broker was stopped for good, so that it does not count as missing, and sharding keys
// that wait for it move to the other brokers. If the broker is registered, only its missing replicas are forgotten. Whatever registers again is remembered again.
//
// The name servers keep a note of this, so it reaches all other clients, except those that expect the
// broker or use Apache's proxy. If they do not store it, only this client has forgotten the broker, and
// the error says so.
func (a *Client) ForgetBroker(ctx context.Context, name string) error {
	rt, err := a.runtime()
	if err != nil {
		return err
	}
	if name == "" {
		return invalid("the name of the broker is empty")
	}
	all, err := registered(ctx, rt)
	if errors.Is(err, rocketmq.ErrUnsupported) { // Apache's proxy
		rt.Roster().Forget(name, false)
		return fmt.Errorf("other clients may still miss broker %s: %w", name, err)
	} else if err != nil {
		return err
	}
	key, running := name, len(all[name].Addrs) > 0
	if running {
		key = roster.ReplicasPrefix + name
	}
	at := rt.Roster().Forget(name, running)
	answers, err := rt.AskAllNameServers(ctx, noteRequest(key, at))
	for _, addr := range slices.Sorted(maps.Keys(answers)) {
		if f := answers[addr]; f.Code != wire.RespSuccess {
			err = errors.Join(err, rt.Refused(wire.ReqPutKVConfig, addr, f))
		}
	}
	if err != nil {
		return fmt.Errorf("other clients may still miss broker %s: %w", name, err)
	}
	return nil
}

// noteReturns notes that forgotten brokers are back, once, if the user may. Otherwise a client that has slept
// through the return would not miss them at their next outage.
func noteReturns(ctx context.Context, rt *client.Runtime, reg registry) {
	for _, e := range rt.Roster().Brokers() {
		if e.Forgotten.After(e.ReturnNoted) && !reg.lacks(e) {
			rt.AskNameServers(ctx, noteRequest(roster.ReturnPrefix+e.Name, e.Seen), func(*wire.Frame) bool { return false })
			rt.Roster().Merge(roster.Entry{Name: e.Name, ReturnNoted: e.Seen})
		}
	}
}
