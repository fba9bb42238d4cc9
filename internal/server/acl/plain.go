package acl

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// PlainFormat reads and writes a [PlainConfig] as YAML. Package plainyaml implements it, so that programs
// without the file, such as tests with testbroker, do not link the library.
type PlainFormat interface {
	Decode(data []byte, config any) error
	Encode(config any) ([]byte, error)
}

// PlainConfig is the content of plain_acl.yml. As JSON it has no secrets, and is the response to
// GET_BROKER_CLUSTER_ACL_CONFIG.
type PlainConfig struct {
	Trusted  []string       `yaml:"globalWhiteRemoteAddresses,omitempty" json:"globalWhiteAddrs"`
	Accounts []PlainAccount `yaml:"accounts" json:"plainAccessConfigs"`
	Versions []plainVersion `yaml:"dataVersion,omitempty" json:"-"` // at most one
}

type plainVersion struct{ Counter, Timestamp int64 }

// Version counts the changes that requests have made.
func (c *PlainConfig) Version() wire.DataVersion {
	if len(c.Versions) == 0 {
		return wire.DataVersion{}
	}
	return wire.DataVersion{Counter: c.Versions[0].Counter, Timestamp: c.Versions[0].Timestamp}
}

// PlainAccount is a user of ACL 1.0.
type PlainAccount struct {
	Name         string   `yaml:"accessKey" json:"accessKey"`
	Password     string   `yaml:"secretKey" json:"-"`
	Trusted      string   `yaml:"whiteRemoteAddress,omitempty" json:"whiteRemoteAddress"`
	Admin        bool     `yaml:"admin" json:"admin"`
	DefaultTopic string   `yaml:"defaultTopicPerm,omitempty" json:"defaultTopicPerm"`
	DefaultGroup string   `yaml:"defaultGroupPerm,omitempty" json:"defaultGroupPerm"`
	Topics       []string `yaml:"topicPerms,omitempty" json:"topicPerms"`
	Groups       []string `yaml:"groupPerms,omitempty" json:"groupPerms"`
}

// plainUsers is a parsed file. It is immutable.
type plainUsers struct {
	config  PlainConfig
	users   users
	trusted []netip.Prefix
}

// Errors about the file give positions and no values. A line with the wrong indentation can make
// a secret a part of any other value.

const addressForms = "use forms such as 10.0.0.1, 10.0.0.0/8, 10.0.*.*, 10.0.0.1-9 or 10.0.0.{1,5}"

func parsePlain(format PlainFormat, data []byte) (p plainUsers, err error) {
	if err = format.Decode(data, &p.config); err != nil {
		return p, err
	}
	for i, text := range p.config.Trusted {
		networks, ok := parseAddresses(text)
		if !ok {
			return p, fmt.Errorf("entry %d of globalWhiteRemoteAddresses: %s", i+1, addressForms)
		}
		p.trusted = append(p.trusted, networks...)
	}
	p.users = users{}
	for i, a := range p.config.Accounts {
		if p.users[a.Name] != nil {
			return p, fmt.Errorf("account %d has the name of an earlier one", i+1)
		}
		if p.users[a.Name], err = a.user(); err != nil {
			return p, fmt.Errorf("account %d: %w", i+1, err)
		}
	}
	return p, nil
}

// user translates an account to ACL 2.0.
func (a *PlainAccount) user() (*user, error) {
	if a.Name == "" || a.Password == "" {
		return nil, errors.New("it needs a name and a secretKey")
	}
	trusted, ok := parseAddresses(a.Trusted)
	if !ok {
		return nil, errors.New("whiteRemoteAddress: " + addressForms)
	}
	topics, errTopics := plainEntries(Topic, a.DefaultTopic, a.Topics)
	groups, errGroups := plainEntries(Group, a.DefaultGroup, a.Groups)
	if err := errors.Join(errTopics, errGroups); err != nil {
		return nil, err
	}
	account := Account{Name: a.Name, Password: a.Password}
	if a.Admin {
		account.Type = wire.UserSuper
	} else { // ACL 1.0 lets every account look at the cluster
		list := appendEntry(append(topics, groups...), Cluster, "*", Get, wire.DecisionAllow)
		account.Policies = []wire.Policy{{Type: wire.PolicyCustom, Entries: list}}
	}
	u, err := newUser(account)
	if err == nil {
		u.trusted = trusted
	}
	return u, err
}

var plainActions = map[string]Action{"DENY": 0, "PUB": Pub, "SUB": Sub, "PUB|SUB": Pub | Sub, "SUB|PUB": Pub | Sub}

func plainEntries(kind Kind, byDefault string, perms []string) ([]wire.PolicyEntry, error) {
	const choices = "DENY, PUB, SUB or PUB|SUB"
	others, ok := plainActions[byDefault]
	if !ok && byDefault != "" {
		return nil, fmt.Errorf("default%sPerm must be %s", kind, choices)
	}
	list := appendEntry(nil, kind, "*", others, wire.DecisionAllow)
	for i, text := range perms {
		name, perm, _ := strings.Cut(text, "=")
		name = strings.TrimSpace(name)
		allowed, ok := plainActions[strings.TrimSpace(perm)]
		if !ok || name == "" || strings.ContainsAny(name, "*, ") {
			return nil, fmt.Errorf("entry %d of %sPerms must be a name without wildcards, =, and %s", i+1, strings.ToLower(string(kind)), choices)
		}
		list = appendEntry(list, kind, name, allowed, wire.DecisionAllow)
		list = appendEntry(list, kind, name, (Pub|Sub)&^allowed, wire.DecisionDeny)
	}
	return list, nil
}

// appendEntry appends an entry unless there are no actions.
func appendEntry(list []wire.PolicyEntry, kind Kind, name string, actions Action, decision string) []wire.PolicyEntry {
	if actions == 0 {
		return list
	}
	e := wire.PolicyEntry{Resource: string(kind) + ":" + name, Decision: decision}
	for a := Pub; a < Super; a <<= 1 {
		if actions&a != 0 {
			e.Actions = append(e.Actions, a.String())
		}
	}
	return append(list, e)
}
