// Package engine has what producers, consumers and the admin of this module share: the clients of the
// engine, the translation of messages, and the log.
package engine

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"

	mqerrors "github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// ShutdownWait is how long Shutdown waits for running work. The official client does not wait, so programs
// may call it from a callback, or while a handler waits for them.
const ShutdownWait = 5 * time.Second

// Settings are the options that producers, consumers and the admin have in common.
type Settings struct {
	Group, Instance, Unit, Namespace string
	Resolver                         primitive.NsResolver
	Credentials                      Credentials
	TLS                              bool
	Timeout                          time.Duration
	Trace                            *primitive.TraceConfig
	Interceptors                     []primitive.Interceptor
}

// GivenClient reports whether the client is the application's, and so may have a namespace.
func (u *User) GivenClient() bool { return u.shared == nil }

// Given is a resolver that stands for a client of the application.
type Given struct{ Client *rocketmq.Client }

// Resolve returns the name servers that the client knows.
func (g Given) Resolve() (addrs []string) {
	for _, s := range g.Client.Health().NameServers {
		addrs = append(addrs, s.Addr)
	}
	return addrs
}

// Description implements [primitive.NsResolver].
func (g Given) Description() string { return "the client " + g.Client.ID() }

// Namespace is put before names by this module, not by the client, because programs see it.
type Namespace string

// Wrap returns a topic or group with the namespace.
func (ns Namespace) Wrap(name string) string {
	if ns == "" || strings.HasPrefix(name, "%") || strings.HasPrefix(name, string(ns)+"%") {
		return name
	}
	return string(ns) + "%" + name
}

// User is a producer, consumer or admin with its share of a client.
type User struct {
	Client *rocketmq.Client
	NS     Namespace
	// Instance is the part of the official client's id after the address; "" for its default.
	Instance string

	shared  *shared // nil if the client is the application's
	release sync.Once
}

// As in the official client, those with the same instance name share connections and an id, unless their settings differ.
type clientKey struct {
	instance, servers string
	credentials       Credentials
	tls               bool
	timeout           time.Duration
	traceTopic        string // "" without traces
}

type shared struct {
	key    clientKey
	name   instanceName
	client *rocketmq.Client
	topics sync.Map // that its consumers have started with; see QueueOrder
}

var clients Registry[clientKey, *shared]

// instanceName is the name of a client at a cluster. An empty instance stands for a random one.
type instanceName struct{ instance, servers string }

// names has the instanceName of each client as a key.
var names sync.Map

// reserveName returns the name for a new client. It adds a number if the name is taken by a client with other settings,
// because brokers would take the two for one: they would confuse their replies, and give both the same queues.
func reserveName(key clientKey) instanceName {
	wanted := strings.NewReplacer("@", "_", " ", "_", ";", "_").Replace(key.instance)
	name := instanceName{wanted, key.servers}
	for n := 2; wanted != ""; n++ {
		if _, taken := names.LoadOrStore(name, nil); !taken {
			break
		}
		name.instance = fmt.Sprintf("%s#%d", wanted, n)
	}
	return name
}

// Open makes u a user of the client for the settings. It asks the resolver.
func (u *User) Open(s *Settings) error {
	u.NS, u.Instance = Namespace(s.Namespace), s.Instance
	if u.Instance == "DEFAULT" {
		u.Instance = ""
	} else if u.Instance != "" && s.Unit != "" {
		u.Instance += "@" + s.Unit
	}
	resolver := cmp.Or[primitive.NsResolver](s.Resolver, primitive.NewEnvResolver())
	if h, ok := resolver.(*primitive.HttpResolver); ok {
		h.DomainWithUnit(s.Unit)
	}
	addrs := slices.Sorted(slices.Values(resolver.Resolve()))
	if given, ok := resolver.(Given); ok {
		if u.Client = given.Client; !s.Credentials.IsEmpty() || s.TLS || s.Timeout != 0 || s.Trace != nil {
			NoEffect("an option for credentials, TLS, timeouts or traces", "with native.Resolver, those of the client apply")
		}
		return nil
	}
	if len(addrs) == 0 {
		return fmt.Errorf("no name server addr found with resolver: %s: %w", resolver.Description(), mqerrors.ErrNoNameserver)
	}
	key := clientKey{u.Instance, strings.Join(addrs, ";"), s.Credentials, s.TLS, s.Timeout, traceTopic(s, addrs)}
	acquired, err := clients.Acquire(key, func() (*shared, error) {
		name := reserveName(key)
		c, err := rocketmq.NewClient(append(key.options(resolver), rocketmq.WithInstanceName(name.instance))...)
		if err != nil {
			names.Delete(name)
		}
		return &shared{key: key, name: name, client: c}, err
	})
	if err != nil {
		return err
	}
	u.shared = acquired
	u.Client = u.shared.client
	return nil
}

func (k clientKey) options(r primitive.NsResolver) []rocketmq.Option {
	opts := []rocketmq.Option{
		rocketmq.WithLogger(Log), rocketmq.WithNameServers(k.servers), rocketmq.WithRelaxedValidation(),
		rocketmq.WithResolver(rocketmq.ResolverFunc(func(context.Context) ([]string, error) { return r.Resolve(), nil })),
		rocketmq.WithRequestTimeout(max(k.timeout, 3*time.Second)),
	}
	if !k.credentials.IsEmpty() {
		opts = append(opts, rocketmq.WithCredentials(k.credentials))
	}
	if k.traceTopic != "" {
		opts = append(opts, rocketmq.WithTrace(k.traceTopic))
	}
	if k.tls {
		opts = append(opts, rocketmq.WithTLS(new(tls.Config)))
	}
	return opts
}

func traceTopic(s *Settings, addrs []string) string {
	t := s.Trace
	if t == nil {
		return ""
	}
	theirs := t.NamesrvAddrs
	if len(theirs) == 0 && t.Resolver != nil {
		theirs = t.Resolver.Resolve()
	}
	if len(theirs) > 0 && !slices.Equal(slices.Sorted(slices.Values(theirs)), addrs) || !t.IsEmpty() && Hide(t.Credentials) != s.Credentials {
		NoEffect("a TraceConfig with its own name servers or credentials", "traces go to the cluster of the messages")
	}
	if t.Access == primitive.Cloud {
		if t.TraceTopic != "" {
			NoEffect("a TraceTopic with the access Cloud", "traces go to the topic of the region")
		}
		return "rmq_sys_TRACE_DATA_" // the engine adds the region
	}
	probe := rocketmq.Message{Topic: cmp.Or(t.TraceTopic, "RMQ_SYS_TRACE_TOPIC"), Body: []byte{0}}
	if err := probe.Validate(); err != nil {
		NoEffect("WithTrace", err.Error())
		return ""
	}
	return probe.Topic
}

// Release closes the client if u was its last user and it is not the application's.
func (u *User) Release(ctx context.Context) {
	u.release.Do(func() {
		if u.shared != nil && clients.Release(u.shared.key) {
			names.Delete(u.shared.name)
			Unfinished(u.Client.Close(ctx))
		}
	})
}

// Unfinished logs the error of a Shutdown. Programs do not expect one from the official client.
func Unfinished(err error) {
	if err != nil {
		Log.Warn("shutdown has not finished everything", "err", err)
	}
}

// Holder is embedded in the types that constructors return, so that package native finds their client.
type Holder struct{ user User }

func (h *Holder) engineUser() *User { return &h.user }

// UserOf returns the User of a value that embeds a Holder, or nil.
func UserOf(v any) *User {
	if h, ok := v.(interface{ engineUser() *User }); ok {
		return h.engineUser()
	}
	return nil
}

// Detached returns a context with only the values of ctx, which may be nil. It is for calls in which the
// official client ignores the end of the context.
func Detached(ctx context.Context) context.Context {
	if ctx == nil {
		return context.Background()
	}
	return context.WithoutCancel(ctx)
}
