package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const usersRefresh = 10 * time.Second

var errSecured = errors.New("the cluster has access control, so the proxy needs the credentials of a super user to verify its clients")

// clusterUsers is the copy of a cluster's users with which "rmq proxy" verifies signatures.
type clusterUsers struct {
	admin   *admin.Client
	log     *slog.Logger
	engine  *acl.Engine // nil: the proxy has no credentials
	secured atomic.Bool // never reset, so a broker that is down or misconfigured cannot open the proxy
	omitted []string    // as last logged
	source  string      // the broker that was copied last

	// policies has the permissions of each user. It is nil unless Apache's brokers check permissions.
	policies atomic.Pointer[map[string][]wire.Policy]
}

func loadUsers(ctx context.Context, c *call, log *slog.Logger) (_ *clusterUsers, err error) {
	u := &clusterUsers{admin: c.admin, log: log}
	own := acl.Credentials{Name: c.target.AccessKey, Password: c.target.SecretKey}
	if u.engine, err = acl.New(acl.Settings{Authentication: own.Name != "", Inner: own}, ""); err != nil {
		return nil, err
	}
	return u, u.refresh(ctx)
}

// current implements gateway.Config.Users.
func (u *clusterUsers) current() (*acl.Engine, error) {
	switch {
	case !u.secured.Load():
		return nil, nil
	case u.engine == nil:
		return nil, errSecured
	}
	return u.engine, nil
}

// mayPublish implements proxy.Config.MayPublish. A user that was deleted or disabled may still have a stream.
func (u *clusterUsers) mayPublish(user, topic string) bool {
	all := u.policies.Load()
	return all == nil || acl.Allows((*all)[user], acl.Pub, acl.Resource{Kind: acl.Topic, Name: []byte(topic)})
}

// follow refreshes the users until ctx ends. An old copy allows no requests, because brokers check
// each one again.
func (u *clusterUsers) follow(ctx context.Context) {
	for clock.Sleep(ctx, clock.Real(), usersRefresh) {
		if err := u.refresh(ctx); err != nil && ctx.Err() == nil {
			u.log.Warn("cannot read the users of the cluster", "err", err)
		}
	}
}

func (u *clusterUsers) refresh(ctx context.Context) error {
	addr, err := u.findSecured(ctx)
	if addr == "" {
		return err
	}
	u.secured.Store(true)
	if u.engine == nil {
		return codedError{exitDenied, fmt.Errorf("%w; pass --access-key and --secret-key", errSecured)}
	}
	if err := u.copyFrom(ctx, addr); err != nil {
		return fmt.Errorf("reading the users of %s, which needs ACL 2.0 and a super user: %w", addr, err)
	}
	return nil
}

// findSecured returns the address of a broker with access control, or "". It reads their settings,
// because a white list may let the proxy in without credentials.
func (u *clusterUsers) findSecured(ctx context.Context) (string, error) {
	servers, err := u.admin.Cluster(ctx)
	if i := slices.IndexFunc(servers, func(s admin.Server) bool { return s.Broker == u.source }); i > 0 {
		servers = slices.Concat(servers[i:], servers[:i]) // a broker that is new has no users yet
	}
	answered := false
	for _, s := range servers {
		conf, failure := u.admin.BrokerConfig(ctx, s.Addr)
		if errors.Is(failure, rocketmq.ErrUnauthorized) || conf["aclEnable"] == "true" || conf["authenticationEnabled"] == "true" {
			u.source = s.Broker
			return s.Addr, nil
		}
		answered, err = answered || failure == nil, cmp.Or(err, failure)
	}
	if answered {
		return "", nil
	}
	return "", cmp.Or(err, errors.New("the cluster has no brokers; start one first"))
}

func (u *clusterUsers) copyFrom(ctx context.Context, addr string) error {
	var users []wire.UserInfo
	if err := u.list(ctx, addr, wire.ReqAuthListUser, "filter", &users); err != nil {
		return err
	}
	if slices.ContainsFunc(users, func(x wire.UserInfo) bool { return x.Password != "" }) {
		return u.copyFromApache(ctx, addr, users)
	}
	res, err := u.admin.Do(ctx, addr, admin.Request{Code: wire.ReqGetUserTable}) // rmqbroker lists no passwords
	if err != nil {
		return err
	}
	return u.engine.Table().Decode(res.Body)
}

// copyFromApache omits users whose permissions depend on addresses. Apache's brokers would apply them to
// the address of the proxy.
func (u *clusterUsers) copyFromApache(ctx context.Context, addr string, users []wire.UserInfo) error {
	var acls []wire.ACLInfo
	if err := u.list(ctx, addr, wire.ReqAuthListACL, "subjectFilter", &acls); err != nil {
		return err
	}
	conf, err := u.admin.BrokerConfig(ctx, addr)
	if err != nil {
		return err
	}
	if strings.EqualFold(conf["authorizationEnabled"], "true") {
		u.policies.Store(new(policiesByUser(users, acls)))
	} else {
		u.policies.Store(nil)
	}
	accounts, omitted := withoutAddressRules(users, acls)
	if len(omitted) > 0 && !slices.Equal(omitted, u.omitted) {
		u.log.Warn("users with sourceIps in their permissions cannot use this proxy", "users", omitted)
	}
	u.omitted = omitted
	return u.engine.Table().Replace(accounts)
}

// policiesByUser returns the policies of the enabled users. Those of super users allow everything.
func policiesByUser(users []wire.UserInfo, acls []wire.ACLInfo) map[string][]wire.Policy {
	granted, all := map[string][]wire.Policy{}, map[string][]wire.Policy{}
	for _, a := range acls {
		granted[a.Subject] = a.Policies
	}
	for _, info := range users {
		switch {
		case strings.EqualFold(info.Status, wire.UserDisabled):
		case strings.EqualFold(info.Type, wire.UserSuper):
			all[info.Name] = []wire.Policy{{Entries: []wire.PolicyEntry{{Resource: "*", Actions: []string{"All"}, Decision: wire.DecisionAllow}}}}
		default:
			all[info.Name] = granted[wire.SubjectPrefix+info.Name]
		}
	}
	return all
}

func withoutAddressRules(users []wire.UserInfo, acls []wire.ACLInfo) (accounts []acl.Account, omitted []string) {
	bound := map[string]bool{}
	for _, a := range acls {
		for _, p := range a.Policies {
			if slices.ContainsFunc(p.Entries, func(e wire.PolicyEntry) bool { return len(e.SourceIPs) > 0 }) {
				bound[a.Subject] = true
			}
		}
	}
	for _, info := range users {
		if bound[wire.SubjectPrefix+info.Name] {
			omitted = append(omitted, info.Name)
		} else {
			accounts = append(accounts, acl.Account{UserInfo: info})
		}
	}
	return accounts, omitted
}

func (u *clusterUsers) list(ctx context.Context, addr string, code int32, filter string, into any) error {
	res, err := u.admin.Do(ctx, addr, admin.Request{Code: code, Fields: map[string]string{filter: ""}})
	if err == nil && len(res.Body) > 0 && wire.Unmarshal(res.Body, into) != nil { // its error may quote a password
		return errors.New("the response is not a JSON list")
	}
	return err
}
