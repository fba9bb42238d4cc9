package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/alloc"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A MemberQuery finds the members of a consumer group at one moment, for any number of topics. It asks each server
// only once. It is safe for concurrent use.
type MemberQuery struct {
	r     *Runtime
	group string

	mu             sync.Mutex                            // guards the maps
	asked          map[string]func() (memberList, error) // by address
	askedElsewhere map[string]func() (memberList, error) // the same for requests with a shorter time limit
}

// A memberList is a server's response to the request for members.
type memberList struct {
	ids  []string // sorted
	conn *remoting.Conn
	// refusal is an error that another broker would return, too.
	refusal error
}

// QueryMembers does no I/O.
func (r *Runtime) QueryMembers(group string) *MemberQuery {
	return &MemberQuery{
		r: r, group: group,
		asked: make(map[string]func() (memberList, error)), askedElsewhere: make(map[string]func() (memberList, error)),
	}
}

// Members is [MemberQuery.Members] for a single topic.
func (r *Runtime) Members(ctx context.Context, group, topic string) (ids []string, made time.Time, err error) {
	return r.QueryMembers(group).Members(ctx, topic)
}

// Members asks a broker of the topic for the client ids of the group. An empty list
// is not an error. made is when the connection to the broker was made, or when another of its
// servers took over: other members may not have registered there yet.
//
// Calls share requests, so all must have the same context.
func (q *MemberQuery) Members(ctx context.Context, topic string) (ids []string, made time.Time, err error) {
	r := q.r
	rt, err := r.Route(ctx, topic)
	if err != nil {
		return nil, made, err
	}
	err = fmt.Errorf("topic %q has no broker", topic)
	var now, later []string // later: not before the next dial
	for _, name := range rt.BrokerNames() {
		if addr := r.Reader(rt.Brokers[name]); r.RetryAt(addr).IsZero() {
			now = append(now, name)
		} else {
			later = append(later, name)
		}
	}
	for _, name := range append(now, later...) {
		var listed memberList
		listed, err = q.listAt(ctx, q.asked, r.Reader(rt.Brokers[name]))
		switch {
		case err != nil && ctx.Err() != nil:
			return nil, made, err
		case err != nil:
			continue // ask the next broker
		case listed.refusal != nil:
			return nil, made, listed.refusal
		}
		return slices.Clone(listed.ids), r.members.listedBy(listKey{topic, name}, listed.conn), nil
	}
	return nil, made, err
}

// listAt asks a server, unless one of the maps of q says that it has been asked.
func (q *MemberQuery) listAt(ctx context.Context, asked map[string]func() (memberList, error), addr string) (memberList, error) {
	q.mu.Lock()
	if asked[addr] == nil {
		asked[addr] = run.OnceValues(func() (memberList, error) { return q.ask(ctx, addr) })
	}
	result := asked[addr]
	q.mu.Unlock()
	return result()
}

func (q *MemberQuery) ask(ctx context.Context, addr string) (memberList, error) {
	req := &wire.Command{Code: wire.ReqGetConsumerListByGroup, Ext: &wire.GroupRequest{Group: q.group}}
	f, conn, err := q.r.exchange(ctx, q.r.limitFor(ctx), addr, req)
	switch {
	case err != nil:
		return memberList{}, err
	case RefusalOf(f.Code, string(f.Remark)) == Unreachable:
		return memberList{}, q.r.Refused(req.Code, addr, f)
	case f.Code == wire.RespSystemError: // "no consumer for this group"
		return memberList{conn: conn}, nil
	case f.Code != wire.RespSuccess:
		return memberList{refusal: q.r.Refused(req.Code, addr, f)}, nil
	}
	list, err := wire.DecodeConsumerList(f.Body)
	if err != nil {
		return memberList{}, fmt.Errorf("member list of group %q from %s cannot be read: %w", q.group, addr, err)
	}
	alloc.SortMembers(list.IDs) // Sorting them again for each topic is cheap then.
	return memberList{ids: list.IDs, conn: conn}, nil
}

const (
	// otherBrokers is how many brokers [MemberQuery.Elsewhere] asks at most, and
	// otherBrokersWait how long it waits for them.
	otherBrokers     = 2
	otherBrokersWait = 300 * time.Millisecond
)

// Elsewhere returns the members that other brokers of a route list than the one that [MemberQuery.Members] asks
// first. It is for those who do not trust that one, because it may have been restarted a moment ago. Brokers that
// do not answer are left out.
func (q *MemberQuery) Elsewhere(ctx context.Context, rt *Route) (ids []string) {
	names := rt.BrokerNames()
	if len(names) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, otherBrokersWait)
	defer cancel()
	var mu sync.Mutex // guards ids
	run.Each(ctx, names[max(1, len(names)-otherBrokers):], func(ctx context.Context, name string) error {
		addr := q.r.Reader(rt.Brokers[name])
		if !q.r.RetryAt(addr).IsZero() {
			return nil
		}
		listed, err := q.listAt(ctx, q.askedElsewhere, addr)
		mu.Lock()
		defer mu.Unlock()
		ids = append(ids, listed.ids...)
		return err
	})
	return ids
}
