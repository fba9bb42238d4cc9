package broker

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Users and permissions of ACL 2.0: AUTH_CREATE_USER (3001) to AUTH_LIST_ACL (3010).
//
// Fields read: 3001 to 3004: username; 3005: filter; 3006 to 3009: subject; 3008: policyType,
// resource; 3010: subjectFilter, resourceFilter. Bodies are wire.UserInfo and wire.ACLInfo.
// Package admin adds onlyMaster=true to changes, so that a former master refuses them.
//
// Answers: 0, without a body if 3004 finds no user or 3009 no permissions; 3 access control is off; 14
// not confirmed by the elected group; 29 invalid change, or the user exists or does not.
//
// Unlike Apache: no answer has a password, invalid changes are not answered with 16, and replicas
// copy the table of their master.

func (b *Broker) userRoutes(class remoting.Class) []served {
	list := []served{
		{wire.ReqAuthCreateUser, class, b.changeUsers(putUser(acl.Table.Create))},
		{wire.ReqAuthUpdateUser, class, b.changeUsers(putUser(acl.Table.Update))},
		{wire.ReqAuthDeleteUser, class, b.changeUsers(deleteUser)},
		{wire.ReqAuthCreateACL, class, b.changeUsers(grant)},
		{wire.ReqAuthUpdateACL, class, b.changeUsers(grant)},
		{wire.ReqAuthDeleteACL, class, b.changeUsers(revoke)},
		{wire.ReqAuthGetUser, class, b.handleUser},
		{wire.ReqAuthListUser, class, b.handleUsers},
		{wire.ReqAuthGetACL, class, b.handleACL},
		{wire.ReqAuthListACL, class, b.handleACLs},
	}
	if b.cfg.Access == nil {
		switchOff(list, "access control is off; set authenticationEnabled=true and authorizationEnabled=true in broker.conf")
	}
	return list
}

// switchOff replaces the handlers with one that answers with code 3 and a reason.
func switchOff(list []served, why string) {
	for i := range list {
		list[i].serve = func(r *remoting.Request) { r.Reply(wire.RespRequestCodeNotSupported, why, nil, nil) }
	}
}

// userChange applies a request, and describes it for the audit log.
type userChange func(acl.Table, *wire.Frame) (what string, err error)

// changeUsers returns the handler of a change. Replicas accept it too, because mqadmin sends it to all
// servers and stops at the first error, and because Apache's masters do not share their users.
func (b *Broker) changeUsers(change userChange) remoting.Handler {
	apply := func(r *remoting.Request, replica bool) {
		table := b.cfg.Access.Table()
		what, err := change(table, r.Frame())
		switch {
		case replica && (errors.Is(err, acl.ErrExists) || errors.Is(err, acl.ErrNotFound)): // its copy is newer or older
		case err != nil:
			r.Reply(wire.RespInvalidParameter, err.Error(), nil, nil)
			return
		default:
			b.gate().Changed(r, what)
		}
		if replica {
			b.saver.Save(b.ctx, table)
			r.Reply(wire.RespSuccess, "", nil, nil)
		} else if !unconfirmed(r, b.saveNow(b.ctx, table)) {
			r.Reply(wire.RespSuccess, "", nil, nil)
		}
	}
	atMaster := b.asMaster(func(r *remoting.Request) { apply(r, false) })
	return func(r *remoting.Request) {
		if b.roleState.Role() == config.Slave && !r.Frame().Bool("onlyMaster") {
			apply(r, true)
		} else {
			atMaster(r)
		}
	}
}

func putUser(put func(acl.Table, wire.UserInfo) error) userChange {
	return func(t acl.Table, f *wire.Frame) (string, error) {
		var u wire.UserInfo
		if json.Unmarshal(f.Body, &u) != nil { // the error may quote a part of the password
			return "", errors.New("the body is not a user in JSON")
		}
		u.Name = f.Text("username")
		what := strings.Fields(u.Name + " " + u.Type + " " + u.Status)
		if u.Password != "" {
			what = append(what, "with a new password")
		}
		return strings.Join(what, " "), put(t, u)
	}
}

func deleteUser(t acl.Table, f *wire.Frame) (string, error) {
	return f.Text("username"), t.Delete(f.Text("username"))
}

func grant(t acl.Table, f *wire.Frame) (string, error) {
	var info wire.ACLInfo
	if err := wire.Unmarshal(f.Body, &info); err != nil {
		return "", err
	}
	name := subjectName(cmp.Or(info.Subject, f.Text("subject")))
	var change strings.Builder
	change.WriteString(name)
	for _, p := range info.Policies {
		for _, e := range p.Entries {
			change.WriteString(fmt.Sprintf("; %s %s on %s", e.Decision, strings.Join(e.Actions, ","), e.Resource))
			if len(e.SourceIPs) > 0 {
				change.WriteString(" from " + strings.Join(e.SourceIPs, ","))
			}
		}
	}
	return change.String(), t.Grant(name, info.Policies)
}

func revoke(t acl.Table, f *wire.Frame) (string, error) {
	name, resource := subjectName(f.Text("subject")), f.Text("resource")
	return name + " " + cmp.Or(resource, "all permissions"), t.Revoke(name, f.Text("policyType"), resource)
}

// subjectName removes "User:", in any case.
func subjectName(subject string) string {
	if n := len(wire.SubjectPrefix); len(subject) >= n && strings.EqualFold(subject[:n], wire.SubjectPrefix) {
		return subject[n:]
	}
	return subject
}

func (b *Broker) handleUser(r *remoting.Request) {
	if a, found := b.cfg.Access.Account(r.Frame().Text("username")); found {
		replyMarshaled(r, a.UserInfo)
	} else {
		r.Reply(wire.RespSuccess, "", nil, nil)
	}
}

func (b *Broker) handleUsers(r *remoting.Request) {
	list := []wire.UserInfo{}
	for _, a := range b.cfg.Access.Accounts() {
		if strings.Contains(a.Name, r.Frame().Text("filter")) {
			list = append(list, a.UserInfo)
		}
	}
	replyMarshaled(r, list)
}

func (b *Broker) handleACL(r *remoting.Request) {
	name := subjectName(r.Frame().Text("subject"))
	switch a, found := b.cfg.Access.Account(name); {
	case !found:
		r.Reply(wire.RespInvalidParameter, fmt.Sprintf("user %s %v", name, acl.ErrNotFound), nil, nil)
	case len(a.Policies) == 0:
		r.Reply(wire.RespSuccess, "", nil, nil)
	default:
		replyMarshaled(r, aclOf(a, ""))
	}
}

func (b *Broker) handleACLs(r *remoting.Request) {
	list := []wire.ACLInfo{}
	for _, a := range b.cfg.Access.Accounts() {
		info := aclOf(a, r.Frame().Text("resourceFilter"))
		if len(info.Policies) > 0 && strings.Contains(info.Subject, r.Frame().Text("subjectFilter")) {
			list = append(list, info)
		}
	}
	replyMarshaled(r, list)
}

// aclOf returns the permissions of a user whose resources contain filter.
func aclOf(a acl.Account, filter string) wire.ACLInfo {
	info := wire.ACLInfo{Subject: wire.SubjectPrefix + a.Name}
	for _, p := range a.Policies {
		p.Entries = slices.DeleteFunc(slices.Clone(p.Entries), func(e wire.PolicyEntry) bool { return !strings.Contains(e.Resource, filter) })
		for i, e := range p.Entries {
			if e.SourceIPs == nil { // Apache's dashboard fails if the list is absent
				p.Entries[i].SourceIPs = []string{}
			}
		}
		if len(p.Entries) > 0 {
			info.Policies = append(info.Policies, p)
		}
	}
	return info
}

// replyMarshaled answers with a body in standard JSON.
func replyMarshaled(r *remoting.Request, body any) {
	if doc, err := json.Marshal(body); !malformed(r, err) {
		r.Reply(wire.RespSuccess, "", nil, doc)
	}
}
