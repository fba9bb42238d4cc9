package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ErrUserExists is returned by [Client.CreateUser] if the name is taken.
var ErrUserExists = errors.New("rocketmq: the user exists")

// User is a user of ACL 2.0, which Apache's brokers have since 5.3.0. Older ones
// return [rocketmq.ErrUnsupported]. Each broker has its own users, so changes go to
// all masters.
type User struct {
	// Name is the access key of the user's credentials. The password is the secret key.
	Name string
	// Super users may do everything. Other users need a [Permission].
	Super bool
	// Disabled users keep their permissions, but all their requests are rejected.
	Disabled bool
	// MissingOn lists the brokers that lack the user, or have it with other settings. Either
	// these brokers or the others have missed a change. Only [Client.Users] sets it.
	MissingOn []string
}

func (u User) info() wire.UserInfo {
	info := wire.UserInfo{Name: u.Name, Type: wire.UserNormal, Status: wire.UserEnabled}
	if u.Super {
		info.Type = wire.UserSuper
	}
	if u.Disabled {
		info.Status = wire.UserDisabled
	}
	return info
}

func userOf(info wire.UserInfo) User {
	return User{Name: info.Name, Super: strings.EqualFold(info.Type, wire.UserSuper), Disabled: strings.EqualFold(info.Status, wire.UserDisabled)}
}

// Users returns the users of all masters, sorted by name. A user about whom the brokers
// disagree is listed once for each variant. If some brokers fail, it returns the users
// of the others with a [PartialError]. It corresponds to DefaultMQAdminExt.listUser.
func (a *Client) Users(ctx context.Context) ([]User, error) {
	const op = "listing users"
	type variant struct {
		name            string
		super, disabled bool
	}
	type brokerUsers struct {
		broker string
		infos  []wire.UserInfo
	}
	rt, brokers, err := a.allBrokers(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", op, err)
	}
	cmd := &wire.Command{Code: wire.ReqAuthListUser, Ext: wire.ExtFields{"filter": ""}}
	lists, err := onMasters(ctx, rt, op, brokers, func(ctx context.Context, broker, addr string) ([]brokerUsers, error) {
		bodies, err := askAuthAt[[]wire.UserInfo](ctx, rt, addr, cmd)
		if err != nil {
			return nil, err
		}
		return []brokerUsers{{broker, slices.Concat(bodies...)}}, nil
	})
	var users []User
	holders := map[variant][]string{}
	for _, l := range lists {
		for _, info := range l.infos {
			u := userOf(info)
			v := variant{u.Name, u.Super, u.Disabled}
			if holders[v] = append(holders[v], l.broker); len(holders[v]) == 1 {
				users = append(users, u)
			}
		}
	}
	for i, u := range users {
		for _, l := range lists {
			if !slices.Contains(holders[variant{u.Name, u.Super, u.Disabled}], l.broker) {
				users[i].MissingOn = append(users[i].MissingOn, l.broker)
			}
		}
	}
	slices.SortStableFunc(users, func(a, b User) int { return cmp.Compare(a.Name, b.Name) })
	return users, err
}

// User returns a user, or [rocketmq.ErrNotFound] if no master has it. The bundled broker
// lets every user ask for itself, which is a way to check a password.
func (a *Client) User(ctx context.Context, name string) (User, error) {
	infos, err := askAuth[wire.UserInfo](ctx, a, "looking up user "+name, &wire.Command{Code: wire.ReqAuthGetUser, Ext: wire.ExtFields{"username": name}})
	if len(infos) > 0 {
		return userOf(infos[0]), err
	}
	return User{}, cmp.Or(flatten(err), notFound("user %s does not exist", name))
}

// CreateUser creates a user on all masters. Those that have it already leave it
// unchanged, and the error matches [ErrUserExists]. Without TLS, the password crosses the
// network in clear text.
func (a *Client) CreateUser(ctx context.Context, u User, password string) error {
	if password == "" {
		return errNoPassword
	}
	info := u.info()
	info.Password = password
	return a.changeUser(ctx, "creating", wire.ReqAuthCreateUser, info)
}

var errNoPassword = invalid("the password is empty")

// UpdateUser sets whether a user is a super user, and whether it is disabled. An unknown
// user is [rocketmq.ErrNotFound].
func (a *Client) UpdateUser(ctx context.Context, u User) error {
	return a.changeUser(ctx, "changing", wire.ReqAuthUpdateUser, u.info())
}

// SetPassword changes the password of a user. The old one stops working, also on open
// connections. An unknown user is [rocketmq.ErrNotFound].
func (a *Client) SetPassword(ctx context.Context, name, password string) error {
	if password == "" {
		return errNoPassword
	}
	return a.changeUser(ctx, "changing the password of", wire.ReqAuthUpdateUser, wire.UserInfo{Name: name, Password: password})
}

// DeleteUser deletes a user and its permissions. An unknown user is
// [rocketmq.ErrNotFound]. A broker that is not registered at the time still has the user
// when it returns, so repeat the call then. [User.MissingOn] shows such users.
func (a *Client) DeleteUser(ctx context.Context, name string) error {
	if u, err := a.User(ctx, name); u.Name == "" { // brokers report success for any name
		return err
	}
	return a.changeUser(ctx, "deleting", wire.ReqAuthDeleteUser, wire.UserInfo{Name: name})
}

func (a *Client) changeUser(ctx context.Context, verb string, code int32, info wire.UserInfo) error {
	if info.Name == "" {
		return invalid("the user has no name")
	}
	return a.changeAuth(ctx, verb+" user "+info.Name, code, wire.ExtFields{"username": info.Name}, info)
}

// changeAuth sends a change of users or permissions to all masters.
func (a *Client) changeAuth(ctx context.Context, op string, code int32, ext wire.ExtFields, body any) error {
	ext["onlyMaster"] = "true" // a server that has just become a slave would lose the change
	doc, err := json.Marshal(body)
	if err == nil {
		_, err = askAuth[struct{}](ctx, a, op, &wire.Command{Code: code, Ext: ext, Body: doc})
	}
	return err
}

// askAuth sends a request of ACL 2.0 to all masters and returns the bodies of their
// responses, if they have one.
func askAuth[T any](ctx context.Context, a *Client, op string, cmd *wire.Command) ([]T, error) {
	rt, brokers, err := a.allBrokers(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", op, err)
	}
	return onMasters(ctx, rt, op, brokers, func(ctx context.Context, _, addr string) ([]T, error) {
		return askAuthAt[T](ctx, rt, addr, cmd)
	})
}

// askAuthAt is like askAuth, for one server.
func askAuthAt[T any](ctx context.Context, rt *client.Runtime, addr string, cmd *wire.Command) ([]T, error) {
	f, err := request(ctx, rt, addr, cmd)
	if err != nil || len(f.Body) == 0 {
		return nil, authError(err)
	}
	var body T
	err = wire.Unmarshal(f.Body, &body)
	return []T{body}, err
}

// authError translates responses that Apache's brokers send with the code NO_PERMISSION,
// although no permission is missing.
func authError(err error) error {
	var be *rocketmq.BrokerError
	switch {
	case !errors.As(err, &be) || errors.Is(be, rocketmq.ErrUnauthorized):
		return err
	case strings.Contains(be.Remark, "not exist"):
		return notFound("%s", be.Remark)
	case strings.Contains(be.Remark, "is existed"), strings.Contains(be.Remark, "already exists"):
		return ErrUserExists
	}
	return err
}
