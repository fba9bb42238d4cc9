package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/doctor"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func groupCommand() command {
	return command{
		use: "group", aliases: []string{"groups"}, summary: "Inspect consumer groups and move their offsets",
		sub: slices.Concat([]command{{
			use: "list", aliases: []string{"ls"}, summary: "List the groups, with their time behind, failures and dead letters",
			details: `Dead letters count until they expire. rmq dlq reasons counts the pending ones.
ORDERED is the setting at the broker. rmq group describe also asks the members.
For FAILED/MIN and RETRIES, see rmq lag --help.`,
			examples: []string{"rmq group list"},
			flags:    []cli.Flag{boolFlag("all,a", "include system groups")}, run: listGroups,
		}, {
			use: "describe GROUP", aliases: []string{"info"}, summary: "Show the settings, lag and clients of a group",
			examples: []string{"rmq group describe billing"}, run: describeGroup,
		}, {
			use: "members GROUP", summary: "List the members, and flag stuck queues and conflicting subscriptions",
			examples: []string{"rmq group members billing"}, run: listMembers,
		}, {
			use: "create NAME", summary: "Create a group on every broker",
			details: `By default, brokers create a group when its first member joins.

An existing group keeps the settings that no flag changes. A broker that lacks
the group gets the settings that it has at the other brokers.

--topic starts the group at the earliest messages of a topic, unless it has
offsets there. Consumers that only speak gRPC need that: the proxy would start
them near the end.

A group with --lite-topics-of is for consumer.Streams. Brokers know little about
such a group, so its lag is only a lower bound: Apache's brokers count the lite
topics that it has read from, and rmqbroker counts none. You cannot list its
members, join it with rmq consume, move its offsets or resend its dead letters.
Use Streams.FollowFrom to move within a lite topic, and send a message again
instead of resending it.`,
			examples: []string{"rmq group create billing --topic orders --max-retries 5", "rmq group create gateways --lite-topics-of chats --exclusive"},
			flags:    groupFlags(), run: setGroup,
		}, {
			use: "update GROUP", summary: "Change a group",
			examples: []string{"rmq group update billing --enabled=false", "rmq group update gateways --attribute lite.sub.client.quota=5000"},
			flags:    groupFlags(), run: updateGroup,
		}, {
			use: "delete GROUP...", aliases: []string{"rm"}, summary: "Delete groups with their offsets, retries and dead letters",
			details: `Stop the members first. If the group follows lite topics, also undo that with
rmq group update GROUP --lite-topics-of ''.`,
			examples: []string{"rmq group delete billing"}, flags: []cli.Flag{yesFlag()}, run: deleteGroups,
		}}, offsetCommands(), protocolCommands()),
	}
}

func groupFlags() []cli.Flag {
	return []cli.Flag{
		boolFlag("enabled", "members receive messages; true in a new group"),
		boolFlag("broadcasting", "members may use broadcasting; true in a new group"),
		boolFlag("ordered", "the broker keeps the order for gRPC clients"),
		intFlag("max-retries N", 0, 0, "for unordered consumers without their own limit, and over gRPC; 16 in a new group, and a billion if it keeps an order"),
		stringFlag("lite-topics-of TOPIC", "", "members follow lite topics of this parent; '' undoes that"),
		boolFlag("exclusive", "a lite topic has one member at a time"),
		listFlag("topic NAME", "start at the earliest messages of this topic, if it is new to the group"),
		pairsFlag("attribute", "attribute; an empty value removes it"),
		stringFlag("cluster NAME", "", "only on the brokers of this cluster"),
	}
}

type groupRow struct {
	Group        string `json:"group" text:"Group"`
	Enabled      bool   `json:"enabled" text:"Enabled"`
	Broadcasting bool   `json:"broadcasting" text:"May broadcast"`
	Ordered      bool   `json:"ordered" text:"Ordered"`
	MaxRetries   int    `json:"maxRetries" text:"Max retries"`
	Brokers      words  `json:"brokers" text:"Brokers"`
	System       bool   `json:"system"`
	LiteParent   string `json:"liteTopicsOf,omitempty"`
	Exclusive    bool   `json:"exclusive,omitempty"`
	Attributes   pairs  `json:"attributes,omitempty"`
}

func newGroupRow(g admin.Group) groupRow {
	return groupRow{g.Name, g.Enabled, g.Broadcasting, g.Ordered, g.MaxRetries, g.Brokers, g.System, g.LiteParent, g.Exclusive, g.Attributes}
}

// groups returns the groups of users, or all groups.
func groups(ctx context.Context, c *call, all bool) ([]admin.Group, error) {
	list, err := c.admin.Groups(ctx)
	return slices.DeleteFunc(list, func(g admin.Group) bool { return g.System && !all }), err
}

func groupNames(ctx context.Context, c *call) ([]string, error) {
	list, err := groups(ctx, c, false)
	return rows(list, func(g admin.Group) string { return g.Name }), err
}

type clientRow struct {
	Client       string `json:"client" text:"Client"`
	Address      string `json:"address" text:"Address"`
	Language     string `json:"language" text:"Language"`
	Mode         string `json:"mode" text:"Mode"`
	Broadcasting bool   `json:"broadcasting"`
}

func newClientRow(c admin.Connection) clientRow {
	return clientRow{c.ClientID, c.Addr, c.Language, c.Mode, c.Broadcasting}
}

func describeGroup(ctx context.Context, c *call) error {
	type details struct {
		groupRow
		Ordered        string `json:"-" text:"Ordered"` // hides the setting
		OrderedMembers int    `json:"orderedMembers"`
		LiteText       string `json:"-" text:"Lite topics of"`
		AttributesText pairs  `json:"-" text:"Attributes"`
		Online         int    `json:"online"`
		OnlineText     string `json:"-" text:"Online"`
		OnlineUnknown  bool   `json:"onlineUnknown,omitempty"`
		progress
		Clients []clientRow `json:"clients" text:"Clients"`
	}
	g, err := c.admin.Group(ctx, c.arg(0))
	if noResult(err) {
		return err
	}
	d, lagErr := c.admin.Diagnose(ctx, c.arg(0), admin.DiagnoseOptions{StuckAfter: doctor.Noticeable, Failures: true})
	if noResult(lagErr) {
		return lagErr
	}
	c.noteStale(d.Lag.Stale)
	clients := rows(d.Members, func(m admin.GroupMember) clientRow { return newClientRow(m.Connection) })
	order, ordered := orderOf(g, d.Members)
	online := atLeast(fmt.Sprint(len(clients)), d.Err == nil && lagErr == nil)
	lite := g.LiteParent
	if lite != "" {
		order, d.Err = "yes, within a lite topic", nil // Online says that members are unknown
		if g.Exclusive {
			lite += ", exclusive"
		}
	}
	return c.printResult(details{newGroupRow(g), order, ordered, lite, g.Attributes, len(clients), online, lite != "", c.newProgress(d, lagErr), clients}, cmp.Or(d.Err, err, lagErr))
}

// orderOf describes whether a group keeps the order, and counts the members that do. The setting of
// the group only concerns gRPC clients; others decide for themselves.
func orderOf(g admin.Group, members []admin.GroupMember) (text string, ordered int) {
	answered := 0
	for _, m := range members {
		if m.Err == nil {
			answered++
		}
		if m.Ordered {
			ordered++
		}
	}
	switch {
	case ordered > 0 && ordered == answered:
		return "yes, by its members", ordered
	case ordered > 0:
		return fmt.Sprintf("only by %d of %d members", ordered, len(members)), ordered
	case g.Ordered:
		return "yes, for gRPC clients", 0
	case answered == 0:
		return "not for gRPC clients; others decide for themselves", 0
	}
	return "no", 0
}

type memberRow struct {
	clientRow
	Subscriptions pairs      `json:"subscriptions" text:"Subscriptions"`
	Queues        []queueRow `json:"queues"`
	QueueCount    *int       `json:"-" text:"Queues"`
	Conflicts     words      `json:"conflicts" text:"Conflicts"`
	Problem       string     `json:"problem" text:"Problem"`
}

func newMemberRow(m admin.GroupMember) memberRow {
	r := memberRow{newClientRow(m.Connection), pairs{}, rows(m.Queues, newQueueRow), nil, m.Conflicts, errorText(m.Err)}
	if m.Err == nil {
		r.QueueCount = new(len(m.Queues))
	}
	if m.Duplicates > 0 {
		r.Problem = cmp.Or(r.Problem, fmt.Sprint(m.Duplicates+1, " connections have this id"))
	}
	for _, s := range m.Subscriptions {
		r.Subscriptions[s.Topic] = s.Filter
	}
	return r
}

func listMembers(ctx context.Context, c *call) error {
	d, err := c.admin.Diagnose(ctx, c.arg(0), admin.DiagnoseOptions{StuckAfter: doctor.Noticeable})
	members := d.Members
	if err != nil || d.Err != nil || len(members) == 0 { // this needs fewer rights, and works through Apache's proxy
		members, err = c.admin.Members(ctx, c.arg(0))
	}
	if slices.ContainsFunc(members, func(m admin.GroupMember) bool { return len(m.Conflicts) > 0 }) {
		defer c.notef("Messages wait or are missed. Give all members the same subscriptions, or use several groups.")
	}
	return c.printResult(rows(members, func(m admin.GroupMember) memberRow {
		r := newMemberRow(m)
		if n := stuckQueues(d, m.ClientID); n > 0 {
			r.Problem = "stuck in " + count(n, "queue") + "; " + c.doctorHint(c.arg(0))
		}
		return r
	}), err)
}

func setGroup(ctx context.Context, c *call) error {
	if c.cmd.String("cluster") != "" && c.cmd.IsSet("attribute") {
		return c.usagef("--attribute changes all clusters, so it cannot be combined with --cluster")
	}
	parent := optional[string](c.cmd, "lite-topics-of")
	if c.cmd.Bool("exclusive") && (parent == nil || *parent == "") {
		if g, err := c.admin.Group(ctx, c.arg(0)); parent != nil || g.LiteParent == "" && (err == nil || exitCode(err) == exitNotFound) {
			return c.usagef("--exclusive needs --lite-topics-of")
		}
	}
	var some error
	if all := c.cmd.StringMap("attribute"); len(all) > 0 { // first, so that a typo changes nothing
		if some = c.admin.SetGroupAttributes(ctx, c.arg(0), all); noResult(some) {
			return some
		}
	}
	err := c.admin.SetGroup(ctx, admin.GroupConfig{
		Name: c.arg(0), Enabled: optional[bool](c.cmd, "enabled"), Broadcasting: optional[bool](c.cmd, "broadcasting"),
		Ordered: optional[bool](c.cmd, "ordered"), MaxRetries: optional[int](c.cmd, "max-retries"),
		LiteParent: parent, Exclusive: optional[bool](c.cmd, "exclusive"), Cluster: c.cmd.String("cluster"),
	})
	for _, topic := range c.cmd.StringSlice("topic") {
		if !noResult(err) {
			err = cmp.Or(c.admin.StartGroup(ctx, c.arg(0), topic), err)
		}
	}
	if err = cmp.Or(err, some); parent != nil && *parent != "" && err == nil {
		if t, err := c.admin.Topic(ctx, *parent); exitCode(err) == exitNotFound || err == nil && t.Brokers[0].Attributes[typeAttribute] != wire.TypeLite {
			defer c.notef("Its members need a parent of the type lite: %s", c.commandLine("topic create", []string{*parent}, "type", "lite"))
		}
	}
	return c.doneUnless(err, object{"group": c.arg(0)}, "Saved group %s.", c.arg(0))
}

func updateGroup(ctx context.Context, c *call) error {
	isChange := func(f cli.Flag) bool { return f.IsSet() && f.Names()[0] != "cluster" }
	if !slices.ContainsFunc(c.cmd.Flags, isChange) {
		return c.usagef("no flag says what to change")
	}
	g, err := c.admin.Group(ctx, c.arg(0))
	if noResult(err) {
		return err
	}
	if cluster := c.cmd.String("cluster"); cluster != "" && isAbsentFrom(ctx, c, cluster, g, err) {
		return fmt.Errorf("group %s in cluster %s: %w", g.Name, cluster, rocketmq.ErrNotFound)
	}
	return setGroup(ctx, c)
}

// isAbsentFrom reports whether a cluster exists and all its brokers are known to lack a group. groupErr came with g.
func isAbsentFrom(ctx context.Context, c *call, cluster string, g admin.Group, groupErr error) bool {
	servers, _ := c.admin.Cluster(ctx) // It also lists the servers that fail.
	servers = slices.DeleteFunc(servers, func(s admin.Server) bool { return s.Cluster != cluster })
	some, isPartial := errors.AsType[*admin.PartialError](groupErr)
	return len(servers) > 0 && !slices.ContainsFunc(servers, func(s admin.Server) bool {
		failed := isPartial && some.Failed[s.Broker] != nil
		return failed || slices.Contains(g.Brokers, s.Broker)
	})
}

func deleteGroups(ctx context.Context, c *call) error {
	if err := c.confirm(ctx, "delete %s with all offsets, retries and dead letters", strings.Join(c.argsFrom(0), ", ")); err != nil {
		return err
	}
	return forEachArg(func(ctx context.Context, c *call, name string) error {
		return c.doneUnless(c.admin.DeleteGroup(ctx, name), object{"group": name}, "Deleted group %s.", name)
	})(ctx, c)
}
