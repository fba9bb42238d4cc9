package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const slaveRole = "SLAVE" // as in broker.conf

// Replica is one server of a broker. Here the master counts as a replica, like its slaves.
type Replica struct {
	ID   int64 // the broker id, 0 for a master
	Addr string
	Role string // ASYNC_MASTER, SYNC_MASTER or SLAVE; "" if the server does not say
	// Member is its name in an elected group; "" for other servers.
	Member string
	// LogBegin and LogEnd are where its commit log begins and ends, in bytes. A slave without
	// a Problem has all messages when both are equal to the master's.
	LogBegin, LogEnd int64
	// Problem says why a slave copies nothing, or why a master refuses messages. Otherwise it is nil.
	Problem error
	// Err is set if the server does not answer. Then only ID and Addr are known.
	Err error

	masterRole string // the role of the master from which a slave has copied last
	diverged   bool   // its log differs from that master's
}

// Replicas returns the master and the slaves of a broker, the master first. It lists only
// servers that are registered with the name servers; [Client.Cluster] also has those that are missing.
func (a *Client) Replicas(ctx context.Context, broker string) ([]Replica, error) {
	rt, err := a.runtime()
	if err != nil {
		return nil, err
	}
	all, err := replicas(ctx, rt, broker)
	if err != nil {
		return nil, fmt.Errorf("replicas of broker %s: %w", broker, err)
	}
	return all, nil
}

// brokerAddrs returns the registered servers of a broker, by id.
func brokerAddrs(ctx context.Context, rt *client.Runtime, broker string) (map[int64]string, error) {
	brokers, err := clusterBrokers(ctx, rt, "")
	if err != nil {
		return nil, err
	}
	addrs, known := brokers[broker]
	if !known {
		return nil, notFound("no broker of this name is registered with the name servers: %w", rocketmq.ErrUnavailable)
	}
	if len(addrs) == 0 {
		return nil, errMissing(broker)
	}
	return addrs, nil
}

func replicas(ctx context.Context, rt *client.Runtime, broker string) ([]Replica, error) {
	addrs, err := brokerAddrs(ctx, rt, broker)
	if err != nil {
		return nil, err
	}
	all := make([]Replica, len(addrs))
	g := run.NewGroup(ctx)
	for i, id := range slices.Sorted(maps.Keys(addrs)) {
		all[i] = Replica{ID: id, Addr: addrs[id]}
		g.Go(func(ctx context.Context) { _, all[i].Err = all[i].ask(ctx, rt, replicaTimeout) })
	}
	g.Wait()
	g.Cancel(nil)
	return all, nil
}

// replicaTimeout limits how long one server may take to describe itself. A master that hangs must
// leave enough time to replace it.
const replicaTimeout = 3 * time.Second

// ask fills in what the server says about itself, and returns all of it.
func (r *Replica) ask(ctx context.Context, rt *client.Runtime, limit time.Duration) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var f *wire.Frame
	err := rt.AtMaster(ctx, client.MasterWait{Again: lacksStatistics}, func() (err error) {
		f, err = rt.Call(ctx, r.Addr, &wire.Command{Code: wire.ReqGetBrokerRuntimeInfo})
		return err
	})
	if err != nil {
		return nil, err
	}
	info, err := wire.DecodeRuntimeInfo(f.Body)
	r.Role, r.Member, r.LogBegin, r.LogEnd = info.Role, info.Member, info.LogBegin, info.LogEnd
	r.masterRole, r.diverged = info.MasterRole, info.Diverged
	if info.MasterProblem != "" {
		r.Problem = errors.New(info.MasterProblem)
	}
	return info.All, err
}

// lacksStatistics recognizes the error of a 4.x broker that has not taken its first sample, a second after its start.
func lacksStatistics(err error) bool {
	return refused(err, rocketmq.CodeSystemError) && strings.Contains(err.Error(), "NoSuchElementException")
}

// roleTimeout limits a change of roles if ctx has no deadline. A master first sends
// everything to its slaves.
const roleTimeout = 30 * time.Second

func withRoleTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, roleTimeout, rocketmq.ErrTimeout)
}

// Promote makes the slave with the given id the master of a broker, and returns its address.
// With id 0 it takes the slave that has the most messages. If the present master answers,
// it becomes a slave, and nothing is lost. Otherwise messages are missing that no slave
// had received. Clients find the new master by themselves.
//
// A master that answers is not replaced by a slave that lacks the beginning of its log, or whose
// log differs. Without a master, a slave whose log differs is only taken if id names it.
//
// In an elected group it works like [Client.Handover], so it needs a leader.
//
// Brokers of Apache RocketMQ only change their role when they are restarted. For them
// the error is [rocketmq.ErrUnsupported].
func (a *Client) Promote(ctx context.Context, broker string, id int64) (addr string, err error) {
	rt, err := a.runtime()
	if err != nil {
		return "", err
	}
	ctx, cancel := withRoleTimeout(ctx)
	defer cancel()
	all, err := replicas(ctx, rt, broker)
	if err == nil {
		addr, err = promote(ctx, rt, all, id)
	}
	if err != nil {
		return "", fmt.Errorf("broker %s: %w", broker, err)
	}
	return addr, nil
}

func promote(ctx context.Context, rt *client.Runtime, all []Replica, id int64) (addr string, err error) {
	if slices.ContainsFunc(all, func(r Replica) bool { return r.Member != "" }) {
		return promoteMember(ctx, rt, all, id)
	}
	var master, next, fixed *Replica
	for i := range all {
		switch r := &all[i]; {
		case r.Err != nil && r.ID == id && id != 0:
			return "", fmt.Errorf("the slave with id %d does not answer: %w", id, r.Err)
		case r.Err != nil:
		case r.Role == "" && r.ID != 0 && r.ID != id: // a slave of Apache, which keeps its role
			fixed = r
		case r.Role == "":
			return "", fixedRoleError(r)
		case r.Role != slaveRole:
			master = r
		case r.ID == id || id == 0 && (next == nil || r.betterThan(next)):
			next = r
		}
	}
	if next == nil {
		if id == 0 && fixed != nil {
			return "", fixedRoleError(fixed)
		}
		if id == 0 && master != nil {
			return "", fmt.Errorf("the master %s has no slave that answers: %w", master.Addr, rocketmq.ErrUnavailable)
		}
		if id == 0 {
			return "", fmt.Errorf("no slave answers: %w", rocketmq.ErrUnavailable)
		}
		return "", fmt.Errorf("there is no slave with id %d: %w", id, rocketmq.ErrNotFound)
	}
	switch {
	case next.diverged && (master != nil || id == 0):
		return "", fmt.Errorf("the log of %s differs from the master's; to keep it instead, stop the master and promote id %d: %w",
			next.Addr, next.ID, rocketmq.ErrUnavailable)
	case master == nil:
		return next.Addr, setRole(ctx, rt, next, cmp.Or(next.masterRole, "ASYNC_MASTER"), 0)
	case next.LogBegin > master.LogBegin:
		return "", fmt.Errorf("%s lacks the messages before position %d; empty its store and start it with syncFromLastFile=false, or stop the master if they are not needed: %w",
			next.Addr, next.LogBegin, rocketmq.ErrUnavailable)
	}
	return next.Addr, swapRoles(ctx, rt, master, next)
}

// betterThan reports whether a slave has more of the master's messages than another one.
func (r *Replica) betterThan(o *Replica) bool {
	if r.diverged != o.diverged {
		return o.diverged
	}
	return r.LogEnd > o.LogEnd || r.LogEnd == o.LogEnd && r.LogBegin < o.LogBegin
}

// swapRoles makes next the master, and master a slave.
func swapRoles(ctx context.Context, rt *client.Runtime, master, next *Replica) error {
	err := setRole(ctx, rt, master, slaveRole, next.ID)
	if err == nil {
		err = setRole(ctx, rt, next, master.Role, 0)
	}
	if err != nil {
		// There must be a master, also if ctx has ended or only an answer was lost.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), roleTimeout)
		defer cancel()
		undo := setRole(ctx, rt, master, master.Role, 0)
		if errors.Is(undo, rocketmq.ErrConnection) { // the client drops its connection to a former master
			undo = setRole(ctx, rt, master, master.Role, 0)
		}
		return errors.Join(err, undo)
	}
	return nil
}

func fixedRoleError(r *Replica) error {
	return fmt.Errorf("%s can only change its role by a restart with another brokerRole: %w", r.Addr, rocketmq.ErrUnsupported)
}

func setRole(ctx context.Context, rt *client.Runtime, r *Replica, role string, id int64) error {
	_, err := rt.Call(ctx, r.Addr, &wire.Command{
		Code: wire.ReqUpdateBrokerConfig, Body: fmt.Appendf(nil, "brokerRole=%s\nbrokerId=%d\n", role, id),
	})
	return err
}
