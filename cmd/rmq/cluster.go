package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/admin"
)

func clusterCommand() command {
	const server = "BROKER is the name of a broker, which stands for its master, or a host:port."
	return command{
		use: "cluster", summary: "Inspect and configure brokers, and change masters",
		sub: slices.Concat([]command{{
			use: "list", aliases: []string{"ls", "info"}, summary: "List all masters and slaves",
			examples: []string{"rmq cluster list"}, run: listServers,
		}, {
			use: "status [BROKER] [KEY...]", summary: "Check all servers, or show the statistics of one",
			details:  "Without BROKER it fails if a server is missing or has a problem, or if a broker\nhas no master.\n" + server,
			examples: []string{"rmq cluster status", "rmq cluster status broker-a putTps"}, run: clusterStatus,
		}, {
			use: "config", summary: "Read and change the settings of a server",
			sub: []command{{
				use: "get BROKER [KEY...]", summary: "Show settings", details: server,
				examples: []string{"rmq cluster config get broker-a", "rmq cluster config get 10.0.0.5:10911 flushDiskType"}, run: getConfig,
			}, {
				use: "set BROKER KEY=VALUE...", summary: "Change settings while the server runs", details: server,
				examples: []string{"rmq cluster config set broker-a autoCreateTopicEnable=false"}, run: setConfig,
			}},
		}}, replicaCommands(), []command{forgetCommand(), {
			use: "request BROKER", summary: "Send a raw request of the remoting protocol", details: server,
			examples: []string{"rmq cluster request broker-a --code 30 --field topic=orders --field queueId=0"},
			flags: []cli.Flag{
				intFlag("code N", 0, -1<<15, "request code (required)"), pairsFlag("field", "field of the header"),
				stringFlag("body TEXT", "", "body of the request"),
			},
			required: []string{"code"}, run: rawRequest,
		}}),
	}
}

type serverRow struct {
	Cluster string    `json:"cluster" text:"Cluster"`
	Broker  string    `json:"broker" text:"Broker"`
	ID      int64     `json:"id" text:"ID"`
	Address string    `json:"address" text:"Address"`
	Role    string    `json:"role" text:"Role"`
	Version string    `json:"version" text:"Version"`
	Started time.Time `json:"startedAt,omitzero"`
	In      *float64  `json:"inPerSecond" text:"In/s"`
	Out     *float64  `json:"outPerSecond" text:"Out/s"`
	Disk    *float64  `json:"diskPercent" text:"Disk %"`
	Problem string    `json:"problem" text:"Problem"`
}

func newServerRow(s admin.Server) serverRow {
	r := serverRow{
		Cluster: s.Cluster, Broker: s.Broker, ID: s.ID, Address: s.Addr, Role: roleOf(s.Replica), Version: s.Version,
		Started: s.Started, Problem: errorText(cmp.Or(s.Err, s.Problem)),
	}
	if s.Err == nil {
		r.In, r.Out, r.Disk = &s.InRate, &s.OutRate, new(100*s.DiskUsed)
	}
	return r
}

func anyAnswers(servers []admin.Server) bool {
	return slices.ContainsFunc(servers, func(s admin.Server) bool { return s.Err == nil })
}

func listServers(ctx context.Context, c *call) error {
	servers, err := c.admin.Cluster(ctx)
	return c.printResult(rows(servers, newServerRow), partialIf(anyAnswers(servers), err))
}

func brokerNames(ctx context.Context, c *call) ([]string, error) {
	servers, err := c.admin.Cluster(ctx)
	return slices.Compact(rows(servers, func(s admin.Server) string { return s.Broker })), err
}

func clusterStatus(ctx context.Context, c *call) error {
	servers, err := c.admin.Cluster(ctx)
	if !anyAnswers(servers) {
		return err
	}
	name := c.arg(0)
	if name == "" {
		return c.doneUnless(problemsOf(servers), object{"servers": len(servers)}, "No problems on %s.", count(len(servers), "registered server"))
	}
	for _, s := range servers {
		if s.Addr == name || s.Broker == name && s.ID <= 0 {
			if s.Err != nil {
				return fmt.Errorf("%s: %w", name, s.Err)
			}
			return c.printSettings(s.Status, nil)
		}
	}
	return notFoundf("no master or address %s is registered", name)
}

func problemsOf(servers []admin.Server) error {
	var problems []error
	for i, s := range servers {
		if s.ID > 0 && (i == 0 || servers[i-1].Broker != s.Broker) {
			problems = append(problems, fmt.Errorf("%s has no master", s.Broker))
		}
		if err := cmp.Or(s.Err, s.Problem); err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", strings.TrimSuffix(s.Broker+" at "+s.Addr, " at "), err))
		}
	}
	return errors.Join(problems...)
}

func getConfig(ctx context.Context, c *call) error {
	return c.printSettings(c.admin.BrokerConfig(ctx, c.arg(0)))
}

// printSettings prints the values whose keys follow the first argument, or all values.
func (c *call) printSettings(all map[string]string, err error) error {
	if err != nil {
		return err
	}
	keys, existing, chosen := c.argsFrom(1), slices.Sorted(maps.Keys(all)), pairs{}
	if len(keys) == 0 {
		keys = existing
	}
	for _, key := range keys {
		value, ok := all[key]
		if !ok {
			return notFoundf("%s has no key %s%s", c.arg(0), key, didYouMean(key, existing))
		}
		chosen[key] = value
	}
	return c.done(chosen, "%s", strings.Join(rows(keys, func(key string) string { return escape(key + "=" + all[key]) }), "\n"))
}

func setConfig(ctx context.Context, c *call) error {
	settings := map[string]string{}
	for _, arg := range c.argsFrom(1) {
		key, value, ok := strings.Cut(arg, "=")
		if !ok {
			return c.usagef("want KEY=VALUE, not %q", arg)
		}
		settings[key] = value
	}
	keys := words(slices.Sorted(maps.Keys(settings))) // values may be secrets
	err := c.admin.SetBrokerConfig(ctx, c.arg(0), settings)
	if _, levels := settings["messageDelayLevel"]; levels && err == nil {
		defer c.notef("Restart the broker. Until then it uses the old delay levels, while consumers choose theirs from the new ones.")
	}
	return c.doneUnless(err, object{"broker": c.arg(0), "keys": keys}, "Changed %s on %s.", keys, c.arg(0))
}

func rawRequest(ctx context.Context, c *call) error {
	type response struct {
		Code   int32  `json:"code" text:"Code"`
		Remark string `json:"remark" text:"Remark"`
		Fields pairs  `json:"fields" text:"Fields"`
		bodyFields
	}
	r, err := c.admin.Do(ctx, c.arg(0), admin.Request{
		Code: int32(c.cmd.Int("code")), Fields: c.cmd.StringMap("field"), Body: []byte(c.cmd.String("body")),
	})
	if err != nil && r.Code == 0 { // there is no response
		return err
	}
	return errors.Join(err, c.print(response{int32(r.Code), r.Remark, r.Fields, newBodyFields(r.Body)}))
}
