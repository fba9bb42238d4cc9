package testbroker

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// User is a user for the option [Users]. Package fmt, slog and encoders such as JSON show only its name.
type User struct {
	// Name and Password are the access key and the secret key.
	Name, Password string
	// Super users may do everything.
	Super bool
	// Allow maps resources to actions, which are separated by commas. See admin.Permission.
	//
	//	map[string]string{"Topic:orders": "Pub,Sub", "Group:billing-*": "Sub"}
	Allow map[string]string
}

// String returns the name and hides the password.
func (u User) String() string { return "user " + u.Name }

// GoString hides the password from the verb %#v.
func (u User) GoString() string { return u.String() }

// MarshalText hides the password from JSON and other encoders.
func (u User) MarshalText() ([]byte, error) { return []byte(u.String()), nil }

// Credentials returns the option for a client of this user.
func (u User) Credentials() rocketmq.Option {
	return rocketmq.WithCredentials(rocketmq.StaticCredentials(u.Name, u.Password))
}

// Users turns access control on (ACL 2.0), and creates users on all brokers. It can be given several
// times. [Cluster.ClientOptions] have no credentials, so add those of a user:
//
//	client := cluster.Client(t, ann.Credentials())
//
// The methods of the cluster need none. Brokers talk to each other as the super user "testbroker".
// Name servers know the users of the server broker-a.
func Users(users ...User) Option {
	return func(c *config) {
		c.access = acl.Settings{Authentication: true, Authorization: true, Inner: acl.Credentials{Name: "testbroker", Password: rand.Text()}}
		for _, u := range users {
			c.accounts = append(c.accounts, u.account())
		}
	}
}

func (u User) account() acl.Account {
	a := acl.Account{Name: u.Name, Password: u.Password}
	if u.Super {
		a.Type = wire.UserSuper
	}
	var entries []wire.PolicyEntry
	for _, resource := range slices.Sorted(maps.Keys(u.Allow)) {
		entries = append(entries, wire.PolicyEntry{Resource: resource, Actions: strings.Split(u.Allow[resource], ","), Decision: wire.DecisionAllow})
	}
	if entries != nil {
		a.Policies = []wire.Policy{{Type: wire.PolicyCustom, Entries: entries}}
	}
	return a
}

// accessFor returns the engine for a server that starts, or nil without the option Users. It has
// the users of that option, until the server loads those that it has saved.
func (c *config) accessFor(server string) (e *acl.Engine, err error) {
	if e = c.firstAccess; e == nil || server != firstServer {
		settings := c.access
		settings.LikeApache = c.apacheACL
		settings.Release = c.release
		e, err = acl.New(settings, c.clusterName())
	}
	if e != nil {
		err = e.Table().Replace(c.accounts)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: testbroker: Users: %w", rocketmq.ErrInvalidOption, err)
	}
	return e, nil
}

const firstServer = "broker-a"
