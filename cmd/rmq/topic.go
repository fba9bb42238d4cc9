package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

const typeAttribute = "message.type"

func topicCommand() command {
	kind := func() cli.Flag {
		return choiceFlag("type normal|fifo|delay|transaction|priority|lite|mixed", "", "message type; needs brokers of 5.x")
	}
	return command{
		use: "topic", aliases: []string{"topics"}, summary: "Create, inspect, export and delete topics",
		details: `Use mqadmin to create and change Apache's static topics; rmq neither changes
them nor moves offsets in them. For such a topic, list and describe show the
brokers' physical queues, and rmq lag shows the queues that consumers see.`,
		sub: []command{{
			use: "create NAME...", summary: "Create topics on every broker",
			details:  "An existing topic keeps its settings, and gets missing queues and attributes.",
			examples: []string{"rmq topic create orders", "rmq topic create payments --queues 16 --type fifo", "rmq topic create chats --type lite"},
			flags: []cli.Flag{
				intFlag("queues,q N", 0, 1, "queues on each broker (default 8)"), kind(), pairsFlag("attribute", "attribute"),
				stringFlag("cluster NAME", "", "only on the brokers of this cluster"),
			},
			run: forEachArg(createTopic),
		}, {
			use: "list", aliases: []string{"ls"}, summary: "List the topics",
			examples: []string{"rmq topic list", "rmq topic list --all -o json"},
			flags:    []cli.Flag{boolFlag("all,a", "include system topics, retries and dead letters")}, run: listTopics,
		}, {
			use: "describe TOPIC", aliases: []string{"info"}, summary: "Show the settings, groups and queues of a topic",
			examples: []string{"rmq topic describe orders"}, run: describeTopic,
		}, {
			use: "route TOPIC", summary: "Show the servers that the name servers list for a topic",
			examples: []string{"rmq topic route orders"}, run: showRoute,
		}, {
			use: "update TOPIC", summary: "Change a topic",
			details:  "To remove queues without losing messages, reduce --write-queues, wait 30 s and\nuntil no group has a lag, and then reduce --queues. Queues with unread messages\nare only removed with --force.",
			examples: []string{"rmq topic update orders --queues 16", "rmq topic update orders --access read-only"},
			flags: []cli.Flag{
				intFlag("queues,q N", 0, 1, "queues on each broker"),
				intFlag("write-queues N", 0, 1, "how many of them producers use"),
				choiceFlag("access read-write|read-only|write-only|none", "", "what clients may do"),
				kind(), pairsFlag("attribute", "attribute; an empty value removes it"),
				boolFlag("force", "remove queues even if they have unread messages"), yesFlag(),
			},
			run: updateTopic,
		}, {
			use: "delete TOPIC...", aliases: []string{"rm"}, summary: "Delete topics with their messages",
			examples: []string{"rmq topic delete orders", "rmq topic delete test-1 test-2 --yes"},
			flags:    []cli.Flag{yesFlag()}, run: deleteTopics,
		}, selectorCommand(), exportCommand(), importCommand(), copyCommand()},
	}
}

func attributes(c *call) map[string]string {
	all := map[string]string{}
	maps.Copy(all, c.cmd.StringMap("attribute"))
	if kind := c.cmd.String("type"); kind != "" {
		all[typeAttribute] = strings.ToUpper(kind)
	}
	return all
}

func createTopic(ctx context.Context, c *call, name string) error {
	err := c.admin.CreateTopic(ctx, admin.TopicConfig{
		Name: name, Queues: c.cmd.Int("queues"), Cluster: c.cmd.String("cluster"), Attributes: attributes(c),
	})
	if noResult(err) {
		return err
	}
	route, routeErr := c.admin.Route(ctx, name)
	if routeErr != nil {
		return errors.Join(err, routeErr)
	}
	if c.cmd.String("cluster") == "" {
		err = cmp.Or(err, missingFrom(route, "creating topic "+name))
	}
	brokers := words(rows(route.Brokers, func(b rocketmq.RouteBroker) string { return b.Name }))
	return c.doneUnless(err, object{"topic": name, "queues": len(route.Readable), "brokers": brokers},
		"Topic %s has %s on %s.", name, count(len(route.Readable), "queue"), brokers)
}

// topics returns the topics of users, or all topics.
func topics(ctx context.Context, c *call, all bool) ([]admin.Topic, error) {
	list, err := c.admin.Topics(ctx)
	return slices.DeleteFunc(list, func(t admin.Topic) bool { return t.System && !all }), err
}

func topicNames(ctx context.Context, c *call) ([]string, error) {
	list, err := topics(ctx, c, false)
	return rows(list, func(t admin.Topic) string { return t.Name }), err
}

func listTopics(ctx context.Context, c *call) error {
	type row struct {
		Topic   string       `json:"topic" text:"Topic"`
		Queues  int          `json:"queues" text:"Queues"`
		Type    string       `json:"type" text:"Type"`
		Access  admin.Access `json:"access" text:"Access"`
		Brokers words        `json:"brokers" text:"Brokers"`
		System  bool         `json:"system"`
	}
	list, err := topics(ctx, c, c.cmd.Bool("all"))
	return c.printResult(rows(list, func(t admin.Topic) row {
		first, brokers := t.Brokers[0], rows(t.Brokers, func(b admin.TopicBroker) string { return b.Broker })
		if slices.ContainsFunc(t.Brokers, func(b admin.TopicBroker) bool { return b.Access != first.Access }) {
			first.Access = "varies"
		}
		return row{t.Name, t.Queues(), strings.ToLower(first.Attributes[typeAttribute]), first.Access, brokers, t.System}
	}), err)
}

type topicDetails struct {
	Topic    string           `json:"topic" text:"Topic"`
	Messages int64            `json:"messages" text:"Messages"`
	Rate     float64          `json:"inPerSecond" text:"In/s"`
	Groups   words            `json:"groups" text:"Groups"`
	Brokers  []topicBrokerRow `json:"brokers" text:"Brokers"`
	Queues   []topicQueueRow  `json:"queues" text:"Queues"`
}

type topicBrokerRow struct {
	Broker      string       `json:"broker" text:"Broker"`
	Queues      int          `json:"queues" text:"Queues"`
	WriteQueues int          `json:"writeQueues" text:"Write queues"`
	Access      admin.Access `json:"access" text:"Access"`
	Attributes  pairs        `json:"attributes" text:"Attributes"`
}

type topicQueueRow struct {
	Broker     string    `json:"broker" text:"Broker"`
	Queue      int       `json:"queue" text:"Queue"`
	Begin      int64     `json:"begin" text:"Begin"`
	End        int64     `json:"end" text:"End"`
	LastStored time.Time `json:"lastStoredAt,omitzero" text:"Last message"`
}

func describeTopic(ctx context.Context, c *call) error {
	t, err := c.admin.Topic(ctx, c.arg(0))
	if noResult(err) {
		return err
	}
	stats, statsErr := c.admin.TopicStats(ctx, c.arg(0))
	if noResult(statsErr) {
		return statsErr
	}
	c.noteStale(stats.Stale)
	groups, groupsErr := c.admin.TopicGroups(ctx, c.arg(0))
	return c.printResult(topicDetails{
		Topic: c.arg(0), Messages: stats.Messages(), Rate: stats.Rate, Groups: groups,
		Brokers: rows(t.Brokers, func(b admin.TopicBroker) topicBrokerRow {
			return topicBrokerRow{b.Broker, b.ReadQueues, b.WriteQueues, b.Access, b.Attributes}
		}),
		Queues: rows(stats.Queues, func(q admin.QueueStats) topicQueueRow {
			return topicQueueRow{q.Queue.Broker, q.Queue.ID, q.Begin, q.End, q.LastStored}
		}),
	}, partial(cmp.Or(err, statsErr, groupsErr)))
}

func showRoute(ctx context.Context, c *call) error {
	type row struct {
		Cluster   string `json:"cluster" text:"Cluster"`
		Broker    string `json:"broker" text:"Broker"`
		Addresses pairs  `json:"addresses" text:"Addresses by ID"`
	}
	route, err := c.admin.Route(ctx, c.arg(0))
	return c.printResult(rows(route.Brokers, func(b rocketmq.RouteBroker) row {
		r := row{b.Cluster, b.Name, pairs{}}
		for id, addr := range b.Addrs {
			r.Addresses[strconv.FormatInt(id, 10)] = addr
		}
		return r
	}), cmp.Or(err, missingFrom(route, "getting the route of topic "+c.arg(0))))
}

func updateTopic(ctx context.Context, c *call) error {
	if err := c.needChange(); err != nil {
		return err
	}
	name, queues := c.arg(0), c.cmd.Int("queues")
	t, err := c.admin.Topic(ctx, name)
	if noResult(err) {
		return err
	}
	if queues > 0 && slices.ContainsFunc(t.Brokers, func(b admin.TopicBroker) bool { return b.ReadQueues > queues }) {
		if err := c.confirm(ctx, "remove queues of %s, and hide their messages from consumers", name); err != nil {
			return err
		}
	}
	err = c.admin.UpdateTopic(ctx, name, admin.TopicChange{
		ReadQueues: queues, WriteQueues: cmp.Or(c.cmd.Int("write-queues"), queues),
		Access: admin.Access(c.cmd.String("access")), Attributes: attributes(c), Force: c.cmd.Bool("force"),
	})
	if errors.Is(err, admin.ErrUnread) {
		err = fmt.Errorf("%w; reduce --write-queues and let the groups catch up, or use --force", err)
	}
	return c.doneUnless(err, object{"topic": name}, "Changed topic %s.", name)
}

func deleteTopics(ctx context.Context, c *call) error {
	if err := c.confirm(ctx, "delete %s with all messages", strings.Join(c.argsFrom(0), ", ")); err != nil {
		return err
	}
	return forEachArg(func(ctx context.Context, c *call, name string) error {
		return c.doneUnless(c.admin.DeleteTopic(ctx, name), object{"topic": name}, "Deleted topic %s.", name)
	})(ctx, c)
}
