package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ServerHealth is the state of one server.
type ServerHealth struct {
	Addr                     string
	NameServer               bool
	Connected                bool
	LastSuccess, LastFailure time.Time // of background requests and route queries; zero: none
	LastError                error     // of LastFailure
	LateResponses            int64     // responses that arrived after the timeout
}

// Health returns the state of all name servers, and then of all brokers in the known
// routes, both sorted by address.
func (r *Runtime) Health() []ServerHealth {
	known := make(map[string]ServerHealth)
	for _, a := range r.servers.list() {
		known[a] = ServerHealth{Addr: a, NameServer: true}
	}
	for a := range r.brokerAddrs(false) {
		known[a] = ServerHealth{Addr: a}
	}
	live := r.connected()
	out := make([]ServerHealth, 0, len(known))
	for a, h := range known {
		s := r.server(a)
		s.mu.Lock()
		h.LastSuccess, h.LastFailure, h.LastError = s.lastSuccess, s.lastFailure, s.lastError
		s.mu.Unlock()
		if h.Connected = live[a]; r.began.Load() {
			h.LateResponses = r.pool.Late(a)
		}
		out = append(out, h)
	}
	slices.SortFunc(out, func(a, b ServerHealth) int {
		if a.NameServer != b.NameServer {
			if a.NameServer {
				return -1
			}
			return 1
		}
		return strings.Compare(a.Addr, b.Addr)
	})
	return out
}

// connected returns the addresses with a live connection.
func (r *Runtime) connected() map[string]bool {
	live := make(map[string]bool)
	if r.began.Load() {
		for _, a := range r.pool.Addrs() {
			live[a] = true
		}
	}
	return live
}

// Ping checks that a name server and all masters in the known routes respond.
func (r *Runtime) Ping(ctx context.Context) error {
	if r.Closed() {
		return ErrClosed
	}
	r.start()
	f, asked := r.askNameServers(ctx, routeRequest(wire.TopicDefault), func(_ string, f *wire.Frame) (bool, error) {
		if f.Code == wire.RespRequestCodeNotSupported {
			return false, errors.New(NotNameServer)
		}
		return true, nil // any other response will do
	})
	if f == nil {
		return &PingError{asked}
	}
	return forEach(ctx, r.brokerAddrs(true), func(ctx context.Context, addr, _ string) error {
		_, err := r.Exchange(ctx, addr, &wire.Command{Code: wire.ReqGetConsumerListByGroup, Ext: &wire.GroupRequest{Group: wire.GroupPing}})
		r.server(addr).note(err)
		return err
	})
}

// NameServerOutage returns an [ErrNameServer] if the last request to every name server has failed,
// and otherwise nil. It does not wrap the causes, which callers would take for those of a broker.
func (r *Runtime) NameServerOutage() error {
	addrs := r.servers.list()
	for _, addr := range addrs {
		if !r.server(addr).failedSince(time.Time{}) {
			return nil
		}
	}
	return fmt.Errorf("%w (%s)", ErrNameServer, strings.Join(addrs, ", "))
}

// PingError is the error if no name server responded.
type PingError struct{ Asked []Answer }

// Error implements error.
func (e *PingError) Error() string {
	var s strings.Builder
	s.WriteString(ErrNameServer.Error())
	for _, a := range e.Asked {
		s.WriteString(fmt.Sprintf("; %s: %s", a.Addr, remoting.Reason(a.Err, a.Addr)))
	}
	return s.String()
}

// Unwrap returns ErrNameServer and the causes.
func (e *PingError) Unwrap() []error {
	errs := []error{ErrNameServer}
	for _, a := range e.Asked {
		errs = append(errs, a.Err)
	}
	return errs
}
