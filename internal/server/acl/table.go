package acl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// TableFile is the file of a [Table] in the broker's config directory.
const TableFile = "users.json"

// Errors of changes. Package admin recognizes them by their text.
var (
	ErrExists   = errors.New("already exists")
	ErrNotFound = errors.New("does not exist")
)

// Table has the users of an engine that requests of ACL 2.0 can change. A change applies to the
// next request. All methods are safe for concurrent use.
type Table struct{ e *Engine }

type tableDoc struct {
	Users []Account `json:"users,omitempty"`
}

// Encode returns the content of [TableFile], with the passwords.
func (t Table) Encode() []byte {
	doc, _ := json.Marshal(tableDoc{t.e.state.Load().table.accounts()}) // cannot fail for these types
	return doc
}

// Decode replaces the table with the content of [TableFile].
func (t Table) Decode(data []byte) error {
	var doc tableDoc
	if json.Unmarshal(data, &doc) != nil { // the error may quote a part of a password
		return errors.New("it is not a JSON document with users")
	}
	return t.Replace(doc.Users)
}

// Revision grows with each change.
func (t Table) Revision() int64 { return t.e.state.Load().revision }

// Replace replaces all users.
func (t Table) Replace(accounts []Account) error {
	return t.edit(func(m users) error {
		clear(m)
		for _, a := range accounts {
			if err := t.put(m, a); err != nil {
				return err
			}
		}
		return nil
	})
}

func (t Table) edit(change func(users) error) error {
	return t.e.update(func(next *state) error {
		m := users{}
		maps.Copy(m, next.table)
		next.table = m
		next.revision++
		return change(m)
	})
}

func (t Table) put(m users, a Account) error {
	u, err := newUser(a)
	if err != nil {
		return err
	}
	if t.e.settings.unrestricted() {
		u.entries = entries{{prefix: true, actions: all}}
	}
	m[a.Name] = u
	return nil
}

// checkOwn returns an error if a user is defined in a file, where the table cannot override it.
func (t Table) checkOwn(name string) error {
	switch {
	case name == t.e.inner.Name:
		return fmt.Errorf("user %s is defined by %s in broker.conf; change it there", name, innerKey)
	case t.e.state.Load().plain.users[name] != nil:
		return fmt.Errorf("user %s is defined in %s; change it there", name, t.e.file.path)
	}
	return nil
}

// editAccount changes a user. change must not modify the slices of the account.
func (t Table) editAccount(name string, change func(*Account) error) error {
	return t.edit(func(m users) error {
		u := t.e.lookup([]byte(name))
		if u == nil {
			return fmt.Errorf("user %s %w", name, ErrNotFound)
		}
		a := u.Account
		if err := cmp.Or(t.checkOwn(name), change(&a)); err != nil {
			return err
		}
		return t.put(m, a)
	})
}

// Create adds a user without permissions.
func (t Table) Create(info wire.UserInfo) error {
	return t.edit(func(m users) error {
		if t.e.lookup([]byte(info.Name)) != nil {
			return fmt.Errorf("user %s %w", info.Name, ErrExists)
		}
		return t.put(m, Account{UserInfo: info})
	})
}

// Update sets those fields of a user that are not empty.
func (t Table) Update(info wire.UserInfo) error {
	return t.editAccount(info.Name, func(a *Account) error {
		a.Password, a.Type, a.Status = cmp.Or(info.Password, a.Password), cmp.Or(info.Type, a.Type), cmp.Or(info.Status, a.Status)
		return nil
	})
}

// Delete removes a user and its permissions, if it exists.
func (t Table) Delete(name string) error {
	if t.e.initial[name] != nil {
		return fmt.Errorf("user %s is defined by %s in broker.conf; remove it there first, or disable the user", name, initialKey)
	}
	return t.edit(func(m users) error {
		delete(m, name)
		return t.checkOwn(name)
	})
}

// maxGrant limits the permissions of one request, because each one copies the list of its user.
const maxGrant = 5000

// Grant adds permissions. They replace those with the same resource and type of policy.
func (t Table) Grant(name string, policies []wire.Policy) error {
	count := 0
	for _, p := range policies {
		count += len(p.Entries)
	}
	if count == 0 {
		return errors.New("the request has no permissions")
	}
	if count > maxGrant {
		return fmt.Errorf("the request has more than the limit of %d permissions", maxGrant)
	}
	return t.editAccount(name, func(a *Account) error {
		for _, p := range policies {
			for _, in := range p.Entries {
				_, entry, err := parseEntry(in)
				if err == nil {
					err = a.replaceEntry(p.Type, entry.Resource, entry)
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// Revoke removes the permission for a resource, or all permissions if resource is empty.
func (t Table) Revoke(name, policyType, resource string) error {
	return t.editAccount(name, func(a *Account) error {
		if resource == "" {
			a.Policies = nil
			return nil
		}
		p, err := parsePattern(resource)
		if err != nil {
			return err
		}
		return a.replaceEntry(policyType, p.String())
	})
}

// replaceEntry replaces the entry for a resource in a copy of the policies.
func (a *Account) replaceEntry(policyType, resource string, with ...wire.PolicyEntry) error {
	policyType, err := oneOf(cmp.Or(policyType, wire.PolicyCustom), wire.PolicyCustom, wire.PolicyDefault)
	if err != nil {
		return fmt.Errorf("type of the policy: %w", err)
	}
	policies := append(slices.Clone(a.Policies), wire.Policy{Type: policyType})
	p := &policies[slices.IndexFunc(policies, func(p wire.Policy) bool { return p.Type == policyType })]
	p.Entries = slices.DeleteFunc(slices.Clone(p.Entries), func(e wire.PolicyEntry) bool { return e.Resource == resource })
	p.Entries = append(p.Entries, with...)
	a.Policies = slices.DeleteFunc(policies, func(p wire.Policy) bool { return len(p.Entries) == 0 })
	return nil
}
