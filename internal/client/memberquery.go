package client

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A MemberQuery finds the members of a consumer group at one moment, for any number of topics. It asks each server
// only once. It is safe for concurrent use.
type MemberQuery struct {
	r     *Runtime
	group string

	mu    sync.Mutex                            // guards asked
	asked map[string]func() (memberList, error) // by address
}

// A memberList is a server's response to the request for members.
type memberList struct {
	frame *wire.Frame
	conn  *remoting.Conn
}

// QueryMembers does no I/O.
func (r *Runtime) QueryMembers(group string) *MemberQuery {
	return &MemberQuery{r: r, group: group, asked: make(map[string]func() (memberList, error))}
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
		addr := r.Reader(rt.Brokers[name])
		var listed memberList
		listed, err = q.ask(ctx, addr)
		f := listed.frame
		switch {
		case err != nil && ctx.Err() != nil:
			return nil, made, err
		case err != nil:
			continue // ask the next broker
		case RefusalOf(f.Code, string(f.Remark)) == Unreachable:
			err = r.Refused(wire.ReqGetConsumerListByGroup, addr, f)
			continue
		case f.Code == wire.RespSystemError:
			return nil, r.members.listedBy(listKey{topic, name}, listed.conn), nil // "no consumer for this group"
		case f.Code != wire.RespSuccess:
			return nil, made, r.Refused(wire.ReqGetConsumerListByGroup, addr, f)
		}
		var list wire.ConsumerList
		if list, err = wire.DecodeConsumerList(f.Body); err == nil {
			return list.IDs, r.members.listedBy(listKey{topic, name}, listed.conn), nil
		}
		err = fmt.Errorf("member list of group %q from %s cannot be read: %w", q.group, addr, err)
	}
	return nil, made, err
}

func (q *MemberQuery) ask(ctx context.Context, addr string) (memberList, error) {
	q.mu.Lock()
	if q.asked[addr] == nil {
		q.asked[addr] = run.OnceValues(func() (memberList, error) {
			req := &wire.Command{Code: wire.ReqGetConsumerListByGroup, Ext: &wire.GroupRequest{Group: q.group}}
			frame, conn, err := q.r.exchange(ctx, q.r.limitFor(ctx), addr, req)
			return memberList{frame, conn}, err
		})
	}
	result := q.asked[addr]
	q.mu.Unlock()
	return result()
}

const (
	// otherBrokers is how many brokers [Runtime.MembersElsewhere] asks at most, and
	// otherBrokersWait how long it waits for them.
	otherBrokers     = 2
	otherBrokersWait = 300 * time.Millisecond
)

// MembersElsewhere returns the members of a consumer group that other brokers of a
// route list than the one that [Runtime.Members] asks first. It is for those who do not
// trust that one, because it may have been restarted a moment ago. Brokers that do not
// answer are left out.
func (r *Runtime) MembersElsewhere(ctx context.Context, group string, rt *Route) (ids []string) {
	names := rt.BrokerNames()
	if len(names) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, otherBrokersWait)
	defer cancel()
	var mu sync.Mutex // guards ids
	g := run.NewGroup(ctx)
	for _, name := range names[max(1, len(names)-otherBrokers):] {
		addr := r.Reader(rt.Brokers[name])
		if !r.RetryAt(addr).IsZero() {
			continue
		}
		g.Go(func(ctx context.Context) {
			f, err := r.Call(ctx, addr, &wire.Command{Code: wire.ReqGetConsumerListByGroup, Ext: &wire.GroupRequest{Group: group}})
			if err != nil {
				return
			}
			if list, err := wire.DecodeConsumerList(f.Body); err == nil {
				mu.Lock()
				ids = append(ids, list.IDs...)
				mu.Unlock()
			}
		})
	}
	g.Wait()
	g.Cancel(nil)
	return ids
}
