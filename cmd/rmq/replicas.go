package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/cmd/internal/shared"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
)

// replicaCommands returns the commands of "rmq cluster" for the servers of one broker.
func replicaCommands() []command {
	return []command{{
		use: "replicas BROKER", summary: "List the master and the slaves of a broker",
		examples: []string{"rmq cluster replicas broker-a"}, run: listReplicas,
	}, {
		use: "promote BROKER [ID]", summary: "Make a slave the master",
		details: `It takes the slave with the brokerId ID, or the one with the most messages. A
running master becomes a slave, and nothing is lost. If the master is down,
messages that the slave has not received are lost. This needs rmqbroker.`,
		examples: []string{"rmq cluster promote broker-a", "rmq cluster promote broker-a 2 --yes"},
		flags:    []cli.Flag{yesFlag()}, run: promote,
	}, {
		use: "handover BROKER [MEMBER]", summary: "Make another member the master of an elected group",
		details:  "It returns when the new master accepts messages. Nothing is lost. This needs\nrmqbroker.",
		examples: []string{"rmq cluster handover broker-a", "rmq cluster handover broker-a n2"}, run: handover,
	}, {
		use: "members", summary: "Manage the members of an elected group",
		details: "BROKER is the name of the broker, or the address of one member for clients.\nMEMBER is a dLegerSelfId. These commands need rmqbroker.",
		sub: []command{{
			use: "list BROKER", aliases: []string{"ls"}, summary: "List the members; fail unless the group is healthy",
			examples: []string{"rmq cluster members list broker-a"}, run: listElected,
		}, {
			use: "add BROKER MEMBER-HOST:PORT", summary: "Add a member",
			details:  "First start it with an empty store and its own entry in dLegerPeers.",
			examples: []string{"rmq cluster members add broker-a n3-10.0.0.4:40911"}, run: addMember,
		}, {
			use: "remove BROKER MEMBER", aliases: []string{"rm"}, summary: "Remove a member",
			examples: []string{"rmq cluster members remove broker-a n0"},
			flags:    []cli.Flag{yesFlag()}, run: removeMember,
		}},
	}}
}

func listReplicas(ctx context.Context, c *call) error {
	type row struct {
		ID       int64  `json:"id" text:"ID"`
		Address  string `json:"address" text:"Address"`
		Role     string `json:"role" text:"Role"`
		Member   string `json:"member" text:"Member"`
		LogBegin int64  `json:"logBegin"`
		LogEnd   int64  `json:"logEnd"`
		Begin    *int64 `json:"-" text:"Log begin"`
		End      *int64 `json:"-" text:"Log end"`
		Problem  string `json:"problem" text:"Problem"`
	}
	broker := c.arg(0)
	all, err := c.admin.Replicas(ctx, broker)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(c.roster.Brokers(), func(e roster.Entry) bool { return e.Name == broker && len(e.Servers) > len(all) }) {
		servers, _ := c.admin.Cluster(ctx) // only its rows for missing servers are needed
		for _, s := range servers {
			if s.Broker == broker && isMissing(s) {
				all = append(all, s.Replica)
			}
		}
	}
	if i := slices.IndexFunc(all, func(r admin.Replica) bool { return r.Err != nil }); i >= 0 {
		err = partial(fmt.Errorf("%s: %w", broker, all[i].Err))
	}
	return c.printResult(rows(all, func(r admin.Replica) row {
		begin, end := &r.LogBegin, &r.LogEnd
		if r.Err != nil {
			begin, end = nil, nil
		}
		return row{r.ID, r.Addr, roleOf(r), r.Member, r.LogBegin, r.LogEnd, begin, end, errorText(errors.Join(r.Err, r.Problem))}
	}), err)
}

// roleOf falls back on the id, because Apache's brokers do not report their role.
func roleOf(r admin.Replica) string {
	switch {
	case r.ID < 0:
		return "MISSING"
	case r.ID == 0:
		return cmp.Or(r.Role, "MASTER")
	}
	return cmp.Or(r.Role, "SLAVE")
}

func promote(ctx context.Context, c *call) (err error) {
	var id int64
	if c.arg(1) != "" {
		if id, err = strconv.ParseInt(c.arg(1), 10, 64); err != nil {
			return c.usagef("the brokerId %q is not a number", c.arg(1))
		}
	}
	if err := c.confirm(ctx, "replace the master of %s", c.arg(0)); err != nil {
		return err
	}
	return c.printMaster(c.admin.Promote(ctx, c.arg(0), id))
}

func handover(ctx context.Context, c *call) error {
	return c.printMaster(c.admin.Handover(ctx, c.arg(0), c.arg(1)))
}

func (c *call) printMaster(addr string, err error) error {
	return c.doneUnless(err, object{"broker": c.arg(0), "master": addr}, "%s is the master.", addr)
}

func listElected(ctx context.Context, c *call) error {
	type row struct {
		Member      string `json:"member" text:"Member"`
		ID          int64  `json:"id" text:"ID"`
		Address     string `json:"address" text:"Address"`
		PeerAddress string `json:"peerAddress" text:"Peer address"`
		Role        string `json:"role" text:"Role"`
		Lag         *int64 `json:"lagBytes" text:"Lag"`
		Problem     string `json:"problem" text:"Problem"`
	}
	type status struct {
		Leader  string `json:"leader" text:"Leader"`
		Term    uint64 `json:"term" text:"Term"`
		Healthy bool   `json:"healthy" text:"Healthy"`
		Members []row  `json:"members" text:"Members"`
	}
	s, err := c.admin.ElectionStatus(ctx, c.arg(0))
	if err != nil {
		return err
	}
	members := rows(s.Members, func(m admin.Member) row {
		return row{m.Name, m.ID, m.Addr, m.PeerAddr, shared.Role(m, s.Leader), known(m.Lag), errorText(m.Problem)}
	})
	return errors.Join(c.print(status{s.Leader, s.Term, s.Problem == nil, members}), s.Problem)
}

func addMember(ctx context.Context, c *call) error {
	return c.printMemberChange(shared.AddMember(ctx, c.admin, c.arg(0), c.arg(1)))
}

func removeMember(ctx context.Context, c *call) error {
	if err := c.confirm(ctx, "remove member %s from %s", c.arg(1), c.arg(0)); err != nil {
		return err
	}
	return c.printMemberChange(shared.RemoveMember(ctx, c.admin, c.arg(0), c.arg(1)))
}

func (c *call) printMemberChange(report string, err error) error {
	return c.doneUnless(err, object{"broker": c.arg(0), "member": c.arg(1)}, "%s", report)
}
