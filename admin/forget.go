package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A note at the name servers has the time at which a broker was forgotten. Its key is the name of the
// broker, with replicasPrefix if only replicas were. One with returnPrefix says when it was seen again.
const replicasPrefix, returnPrefix = "replicas of ", "return of "

func noteRequest(key string, at time.Time) *wire.Command {
	return &wire.Command{Code: wire.ReqPutKVConfig, Ext: &wire.KVRequest{Namespace: wire.NamespaceForgotten, Key: key, Value: at.UTC().Format(time.RFC3339Nano)}}
}

// ForgetBroker says that a broker was stopped for good, so that it no longer counts as missing. If the
// broker is registered, only its missing replicas are forgotten. Whatever registers again is remembered again.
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
		key = replicasPrefix + name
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

// readNotes puts the notes of all name servers into the roster. Without an answer, brokers stay missing.
func readNotes(ctx context.Context, rt *client.Runtime) {
	rt.AskNameServers(ctx, &wire.Command{Code: wire.ReqGetKvlistByNamespace, Ext: &wire.KVRequest{Namespace: wire.NamespaceForgotten}}, func(f *wire.Frame) bool {
		notes, _ := wire.DecodeKVTable(f.Body)
		for key, text := range notes.Table {
			at, err := time.Parse(time.RFC3339Nano, text)
			if err != nil {
				continue
			}
			e := roster.Entry{Name: key, Forgotten: at}
			if name, ok := strings.CutPrefix(key, replicasPrefix); ok {
				e = roster.Entry{Name: name, ReplicasForgotten: at}
			} else if name, ok := strings.CutPrefix(key, returnPrefix); ok {
				e = roster.Entry{Name: name, Seen: at}
			}
			rt.Roster().Merge(e)
		}
		return false
	})
}

// noteReturns notes that forgotten brokers are back, once, if the user may. Otherwise a client that has slept
// through the return would not miss them at their next outage.
func noteReturns(ctx context.Context, rt *client.Runtime, reg registry) {
	for _, e := range rt.Roster().Brokers() {
		if e.Forgotten.After(e.ReturnNoted) && !reg.lacks(e) {
			rt.AskNameServers(ctx, noteRequest(returnPrefix+e.Name, e.Seen), func(*wire.Frame) bool { return false })
			rt.Roster().Merge(roster.Entry{Name: e.Name, ReturnNoted: e.Seen})
		}
	}
}
