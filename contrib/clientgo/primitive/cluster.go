package primitive

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

// Credentials authenticate requests. Package fmt, slog and encoders such as JSON show only the access key.
type Credentials struct {
	AccessKey     string
	SecretKey     string
	SecurityToken string
}

// IsEmpty reports whether a key is missing. Requests are then not signed.
func (c Credentials) IsEmpty() bool { return c.AccessKey == "" || c.SecretKey == "" }

// String returns the access key and hides the secrets.
func (c Credentials) String() string { return "credentials of " + c.AccessKey }

// GoString hides the secrets from the verb %#v.
func (c Credentials) GoString() string { return c.String() }

// MarshalText hides the secrets from JSON and other encoders.
func (c Credentials) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// AccessChannel says whose cluster it is.
type AccessChannel int

// With Cloud, the trace topic is rmq_sys_TRACE_DATA_ followed by the region of the brokers.
const (
	Local AccessChannel = iota
	Cloud
)

// TraceConfig turns on message traces. They go to the cluster of the messages, with its credentials, so
// only TraceTopic and Access have an effect. Other name servers or credentials are logged.
type TraceConfig struct {
	TraceTopic   string
	GroupName    string
	Access       AccessChannel
	NamesrvAddrs []string
	Resolver     NsResolver
	Credentials
}

// String shows the settings and hides the secrets. The method of the embedded Credentials would hide the settings, too.
func (t TraceConfig) String() string {
	return fmt.Sprintf("{TraceTopic:%s GroupName:%s Access:%d NamesrvAddrs:%v %s}", t.TraceTopic, t.GroupName, t.Access, t.NamesrvAddrs, t.Credentials)
}

// GoString is like String.
func (t TraceConfig) GoString() string { return t.String() }

// MarshalText is like String.
func (t TraceConfig) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// NamesrvAddr has addresses of name servers. They may be host names.
type NamesrvAddr []string

// NewNamesrvAddr checks addresses. A single argument may have several, separated by semicolons.
func NewNamesrvAddr(s ...string) (NamesrvAddr, error) {
	addrs := NamesrvAddr(slices.Clone(s))
	switch len(s) {
	case 0:
		return nil, errors.ErrNoNameserver
	case 1:
		addrs = strings.Split(s[0], ";")
	}
	if err := addrs.Check(); err != nil {
		return nil, err
	}
	return addrs, nil
}

// Check returns an error if an element is empty or has several addresses.
func (addr NamesrvAddr) Check() error {
	for _, a := range addr {
		if strings.TrimSpace(a) == "" {
			return errors.ErrIllegalIP
		} else if strings.Contains(a, ";") {
			return errors.ErrMultiIP
		}
	}
	return nil
}

// NsResolver finds the name servers. It is asked by constructors, every two minutes, and when none answers.
type NsResolver interface {
	Resolve() []string
	Description() string
}

// EnvResolver reads the environment variable NAMESRV_ADDR. It is the default.
type EnvResolver struct{}

// NewEnvResolver returns an EnvResolver.
func NewEnvResolver() *EnvResolver { return new(EnvResolver) }

// Resolve implements [NsResolver].
func (*EnvResolver) Resolve() []string { return splitAddrs(os.Getenv("NAMESRV_ADDR")) }

// Description implements [NsResolver].
func (*EnvResolver) Description() string { return "the environment variable NAMESRV_ADDR" }

func splitAddrs(list string) []string {
	return strings.Fields(strings.ReplaceAll(strings.TrimPrefix(list, "\ufeff"), ";", " "))
}

type passthroughResolver struct{ addrs []string }

// NewPassthroughResolver returns a resolver with fixed addresses. For nil it is like an [EnvResolver].
//
//revive:disable-next-line:unexported-return the official signature
func NewPassthroughResolver(addr []string) *passthroughResolver { return &passthroughResolver{addr} }

func (r *passthroughResolver) Resolve() []string {
	if r.addrs == nil {
		return NewEnvResolver().Resolve()
	}
	return r.addrs
}

func (r *passthroughResolver) Description() string { return fmt.Sprint("the addresses ", r.addrs) }

// HttpResolver downloads addresses, separated by semicolons. If that fails it returns those that it got
// last, or else is like an [EnvResolver].
type HttpResolver struct {
	url  string
	last atomic.Pointer[[]string]
}

// NewHttpResolver returns a resolver for the first URL. There is no default URL, and instance is not used.
func NewHttpResolver(instance string, domain ...string) *HttpResolver {
	if len(domain) == 0 {
		return new(HttpResolver)
	}
	return &HttpResolver{url: domain[0]}
}

// DomainWithUnit changes the URL to that of a unit, as Java's clients do.
func (h *HttpResolver) DomainWithUnit(unitName string) {
	if unitName == "" || h.url == "" || strings.Contains(h.url, "?nofix=1") {
		return
	}
	path, query, _ := strings.Cut(h.url, "?")
	h.url = strings.TrimSuffix(path+"-"+unitName+"?nofix=1&"+query, "&")
}

// Resolve implements [NsResolver].
func (h *HttpResolver) Resolve() []string {
	if h.url != "" {
		if addrs, err := h.download(); err != nil {
			rlog.Error("the address server has not named the name servers", map[string]any{"url": h.url, rlog.LogKeyUnderlayError: err})
		} else if len(addrs) > 0 {
			h.last.Store(&addrs)
		}
	}
	if addrs := h.last.Load(); addrs != nil {
		return slices.Clone(*addrs)
	}
	return NewEnvResolver().Resolve()
}

func (h *HttpResolver) download() ([]string, error) {
	resp, err := (&http.Client{Timeout: 10 * time.Second}).Get(h.url)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %s", resp.Status)
	}
	body, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, 1<<20))
	return splitAddrs(string(body)), err
}

// Description implements [NsResolver].
func (h *HttpResolver) Description() string { return fmt.Sprintf("the address server %q", h.url) }
