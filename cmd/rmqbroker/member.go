package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/conffile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// What is different for a member of an elected group.

// memberDefaults sets what the configuration file of a member leaves open.
func memberDefaults(cfg *config.Config, props []conffile.Entry) {
	has := func(key string) bool {
		return slices.ContainsFunc(props, func(p conffile.Entry) bool { return p.Key == key })
	}
	for _, p := range cfg.Election.Peers {
		if p.Name == cfg.Election.Self && !has("bindAddress") && !has("brokerIP1") {
			// Otherwise members on different machines would all register as 127.0.0.1.
			host, _, _ := net.SplitHostPort(p.Addr)
			_, port, _ := net.SplitHostPort(cfg.Listen)
			cfg.Listen = net.JoinHostPort(host, port)
		}
	}
}

// whyIgnored continues "KEY has no effect" if that is due to elections. Otherwise it returns "".
func whyIgnored(key string, member bool) string {
	switch key {
	case "brokerRole", "brokerId", "haMasterAddress", "inSyncReplicas", "minInSyncReplicas", "enableAutoInSyncReplicas":
		if member {
			return " in a group that elects its master"
		}
	case "dLegerGroup", "dLegerPeers", "dLegerSelfId", "electionTimeoutMillis":
		if !member {
			return " without enableDLegerCommitLog=true"
		}
	case "preferredLeaderId":
		return "; choose the master with rmqbroker group handover"
	}
	return ""
}

// logLeaders logs each new leader until ctx ends.
func logLeaders(ctx context.Context, b *broker.Broker, log *slog.Logger) {
	var last string
	for ctx.Err() == nil {
		v, changed := b.ElectionView()
		if v.Leader != "" && v.Leader != last {
			log.Info("the group has a leader", "leader", v.Leader, "term", v.Term)
		}
		last = v.Leader
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// How often and how long a member tries to create topics.
const (
	topicsPause   = 50 * time.Millisecond
	topicsTimeout = 10 * time.Second
)

// createInGroup is like [options.create], but asks the leader. It returns when that has created or
// refused each topic and group, or ctx ends.
func createInGroup(ctx context.Context, b *broker.Broker, cfg *config.Config, todo []creation) {
	pool := remoting.NewPool(remoting.PoolConfig{Signer: cfg.Signer, TLS: cfg.TLS.Dial})
	defer pool.Close()
	retry := clock.Real().NewTicker(topicsPause)
	defer retry.Stop()
	for len(todo) > 0 {
		v, changed := b.ElectionView()
		if v.LeaderAddr != "" {
			f, err := createAtLeader(ctx, pool, v.Leader, v.LeaderAddr, todo[0])
			if err == nil && f.Code != wire.RespServiceNotAvailable {
				if f.Code != wire.RespSuccess {
					cfg.Logger.Error("the leader refuses to create what a flag asks for", todo[0].flag, todo[0].name, "err", f.Remark)
				}
				todo = todo[1:]
				continue
			}
		}
		select {
		case <-changed:
		case <-retry.C():
		case <-ctx.Done():
			return
		}
	}
}

// createAtLeader makes one attempt, and returns the last response.
func createAtLeader(ctx context.Context, pool *remoting.Pool, name, addr string, c creation) (*wire.Frame, error) {
	ctx, cancel := context.WithTimeout(ctx, topicsTimeout)
	defer cancel()
	// A handover to itself only succeeds when the leader serves. Until then its topics may be old.
	if f, err := pool.Call(ctx, addr, &wire.Command{Code: wire.ReqHandover, Body: []byte(name)}); err != nil || f.Code != wire.RespSuccess {
		return nil, fmt.Errorf("%s does not serve yet", name)
	}
	return c.request(func(cmd *wire.Command) (*wire.Frame, error) { return pool.Call(ctx, addr, cmd) })
}
