package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Apache makes a [Proxy] imitate Apache's in cluster mode, including its faults. It is for testbroker.
//
// Calls then behave as follows:
//
//   - Routes list replicas, and repeat the client's host with the proxy's own port. A missing topic is 40402.
//   - A message must have the type of its topic (40014). A delay is at most a day (40012).
//   - Sends of one client id that begin within a millisecond are stored in reverse. Apache reorders only some.
//   - The messages of a call are one batch that ignores message_group, and get one entry with all ids. The first sets
//     type and encoding. A delay, a transaction or more than 4 MiB is 50001.
//   - Compressed bodies are passed through, and called GZIP whatever their format.
//   - A client id has one set of settings, whose group decides about order and attempts. It ends 120 s after the last
//     heartbeat. Without it, a receive is 50001, and a heartbeat or termination 40015. Bad settings end the stream.
//   - A receive needs a deadline (50001) of more than 5 s (40018), and an invisible time of at least 10 s (40011). It
//     reads all queues of the broker. A new group gets its offsets with the first one.
//   - A poll waits at its broker after its client has left. It skips what its filter rejects, and gives back the rest.
//   - Handles have Apache's format. An expired one is 40013, a malformed one 50001, and a used or replaced one
//     succeeds.
//   - A decision is passed on one-way, once for each send or check, and within 30 s of it. Otherwise, and after a
//     restart, it is 50001.
//   - Only topics of the type TRANSACTION get checks, which go to any client whose settings name the topic.
//   - A missing permission is 40100.
//
// These things are not imitated:
//
//   - An empty poll lasts [Config.LongPoll] whatever the client asks for, while Apache's lasts 5 to 20 s. Retries
//     follow [Config.RetryDelays].
//   - Routes and settings need no permissions, and an acknowledgement without permission has 40300 in its entries.
//   - Apache needs a known x-mq-language, and answers 40000 for 40018 unless x-mq-client-version sorts as 5.0.3 or
//     later.
//   - Settings without a subscription get the defaults of a group.
type Apache struct {
	// Release is the one to imitate. With release.Bundled it is 5.5.0, but other topics ignore a priority.
	Release release.Release
	// Port replaces the client's port in routes, unless it is 0.
	Port int32
	// TypeOf returns the message.type of a topic: NORMAL if it has none, UNSPECIFIED if it does not exist.
	TypeOf func(ctx context.Context, topic string) string
}

// Limits of Apache's proxy.
const (
	apacheMinPoll      = 5 * time.Second
	apacheMinInvisible = 10 * time.Second
	apacheMaxDelay     = 24 * time.Hour
	apacheAttempts     = 3 // of a producer
	settingsLifetime   = 2 * time.Minute
	halfLifetime       = 30 * time.Second
)

var errNoSettings = failf(pb.Code_UNRECOGNIZED_CLIENT_TYPE, "cannot find client settings for this client")

func (p *Proxy) likeApache() bool { return p.cfg.Apache != nil }

// checkMethod returns an error if the imitated release lacks a method.
func (p *Proxy) checkMethod(name string) error {
	switch a := p.cfg.Apache; {
	case a == nil:
	case name == "RecallMessage" && !a.Release.Has(release.Recall), name == "SyncLiteSubscription" && !a.Release.Has(release.LiteTopics):
		return connect.NewError(connect.CodeUnimplemented, fmt.Errorf("RocketMQ %s has no method %s", a.Release, name))
	}
	return nil
}

// status is like statusOf, but Apache has one code for wrong passwords and missing permissions.
func (p *Proxy) status(err error) *pb.Status {
	if p.likeApache() && refused(err, wire.RespNoPermission) && strings.Contains(err.Error(), wire.SubjectPrefix) {
		err = failf(pb.Code_UNAUTHORIZED, "%v", err)
	}
	return statusOf(err)
}

// ownEndpoints returns the client's hosts with the proxy's port.
func (p *Proxy) ownEndpoints(e *pb.Endpoints) *pb.Endpoints {
	if p.likeApache() {
		e = proto.CloneOf(e)
		for _, a := range e.Addresses {
			a.Port = cmp.Or(p.cfg.Apache.Port, a.Port)
		}
	}
	return e
}

// listedServers returns the ids of a broker's servers that routes name.
func (p *Proxy) listedServers(b client.Broker) []int64 {
	if p.likeApache() {
		return slices.Sorted(maps.Keys(b.Addrs))
	}
	return []int64{client.MasterID}
}

func (a *Apache) acceptedTypes(ctx context.Context, topic string) []pb.MessageType {
	if t := a.TypeOf(ctx, topic); t != wire.TypeMixed {
		return []pb.MessageType{pb.MessageType(pb.MessageType_value[t])}
	}
	return []pb.MessageType{pb.MessageType_NORMAL, pb.MessageType_FIFO, pb.MessageType_DELAY, pb.MessageType_TRANSACTION}
}

// lastSettings are the only settings of a client id. They outlive their stream.
type lastSettings struct {
	group   string   // of a consumer
	topics  []string // of a producer
	expires time.Time
}

func (s *session) keepSettings(settings *pb.Settings) {
	last := &lastSettings{group: settings.GetSubscription().GetGroup().GetName(), expires: time.Now().Add(settingsLifetime)}
	if pub := settings.GetPublishing(); pub != nil {
		pub.ValidateMessageType, settings.BackoffPolicy.MaxAttempts = true, apacheAttempts
		for _, t := range pub.Topics {
			last.topics = append(last.topics, t.Name)
		}
	}
	s.last.Store(last)
}

// settings returns nil if the client has sent none, or no heartbeats since.
func (s *session) settings() *lastSettings {
	if last := s.last.Load(); last != nil && time.Now().Before(last.expires) {
		return last
	}
	return nil
}

// badSettings ends the stream. Only the text tells why.
func badSettings(err error) error {
	text := errors.New(wire.CutRemark(err.Error()))
	if codeOf(err) < pb.Code_UNAUTHORIZED {
		return connect.NewError(connect.CodeInvalidArgument, text)
	}
	return connect.NewError(connect.CodeInternal, text)
}

// heartbeatLikeApache also notices topics that have got the type TRANSACTION since the settings.
func (s *session) heartbeatLikeApache(ctx context.Context) error {
	last := s.settings()
	if last == nil {
		return errNoSettings
	}
	s.last.CompareAndSwap(last, &lastSettings{last.group, last.topics, time.Now().Add(settingsLifetime)})
	if st := s.stream.Load(); st != nil {
		for _, topic := range last.topics {
			if _, err := s.route(ctx, topic); err == nil {
				_ = st.publish(ctx, topic) // the next heartbeat tries again
			}
		}
	}
	return nil
}

// checkLikeApache refuses the receives that only Apache's proxy refuses.
func (r *reception) checkLikeApache(ctx context.Context) error {
	const null = "java.lang.NullPointerException: Cannot invoke %q because %q is null"
	switch deadline, limited := ctx.Deadline(); {
	case r.s.settings() == nil:
		return failf(pb.Code_INTERNAL_SERVER_ERROR, null, "apache.rocketmq.v2.Settings.getSubscription()", "settings")
	case !limited:
		return failf(pb.Code_INTERNAL_SERVER_ERROR, null, "java.lang.Long.longValue()", "timeRemaining")
	case time.Until(deadline) <= apacheMinPoll: // some of it has always passed, except in virtual time
		return failf(pb.Code_ILLEGAL_POLLING_TIME, "the deadline must leave %v for polling", apacheMinPoll)
	case r.invisible < apacheMinInvisible:
		return failf(pb.Code_ILLEGAL_INVISIBLE_TIME, "the invisible time must be at least %v", apacheMinInvisible)
	}
	return nil
}

// serveAbandonedPolls leaves the session's groups, calls left, and keeps its connections until its polls have ended.
func (s *session) serveAbandonedPolls(ctx context.Context, left func()) {
	ctx, cancel := s.rt.Limited(ctx)
	defer cancel()
	for _, m := range s.allMembers() {
		_ = s.rt.UnregisterConsumer(ctx, m.group) // brokers also notice the end of the connection
	}
	left()
	_ = s.receptions.Wait(s.p.tasks.Context()) // or the proxy goes down
}

// groupOfSettings returns what decides about order and attempts: the group in the client's last
// settings, whichever group the call names.
func (r *reception) groupOfSettings(ctx context.Context) (*wire.SubscriptionGroup, error) {
	last := r.s.settings()
	if last == nil || last.group == "" {
		return &wire.SubscriptionGroup{RetryMaxTimes: apacheAttempts - 1}, nil
	}
	m, err := r.s.join(last.group)
	if err != nil {
		return nil, err
	}
	return m.config(ctx, r.sub.Topic)
}

// encodeLikeApache returns the broker's handle, followed by the offset in the commit log.
func (r *receipt) encodeLikeApache() string {
	return r.pop.String() + " " + strconv.FormatInt(r.logOffset, 10)
}

// parseApacheReceipt undoes encodeLikeApache. Such a handle does not show whether it is leased.
func parseApacheReceipt(group, topic, handle string) (receipt, error) {
	inner, last, _ := strings.CutLast(handle, " ")
	pop, errPop := wire.ParsePopHandle(inner)
	offset, errOffset := strconv.ParseInt(last, 10, 64)
	if errors.Join(errPop, errOffset) != nil {
		return receipt{}, failf(pb.Code_INTERNAL_SERVER_ERROR, "java.lang.IllegalArgumentException: cannot parse the handle %.64q", handle)
	}
	return receipt{group: group, topic: topic, logOffset: offset, expires: pop.PopTime + pop.InvisibleMillis - 1, pop: pop, apache: true}, nil
}

// labelBody calls a body GZIP that was passed through, whatever has compressed it.
func (p *Proxy) labelBody(m *pb.Message, r *wire.Record) *pb.Message {
	if p.likeApache() && r.SysFlag&wire.SysCompressed != 0 {
		m.SystemProperties.BodyEncoding = pb.Encoding_GZIP
	}
	return m
}
