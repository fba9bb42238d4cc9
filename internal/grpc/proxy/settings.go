package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// configure registers a client, and answers with its settings and those that the server decides.
func (st *stream) configure(ctx context.Context, settings *pb.Settings) (err error) {
	switch {
	case settings.GetPublishing() != nil:
		err = st.configureProducer(ctx, settings)
	case settings.GetSubscription() != nil:
		err = st.s.configureConsumer(ctx, settings)
	default:
		return connect.NewError(connect.CodeInvalidArgument, errors.New("the settings have neither publishing nor subscription"))
	}
	if codeOf(err) >= pb.Code_INTERNAL_ERROR || refused(err, wire.RespSystemBusy) {
		return connect.NewError(connect.CodeUnavailable, err) // the client connects again
	}
	switch {
	case err != nil && st.s.p.likeApache():
		return badSettings(err)
	case err != nil:
		return st.send(ctx, &pb.TelemetryCommand{Status: statusOf(err)})
	case st.s.p.likeApache():
		st.s.keepSettings(settings)
	}
	st.s.stream.Store(st)
	st.s.configured.Store(true)
	settings.Metric = &pb.Metric{}
	return st.send(ctx, &pb.TelemetryCommand{Status: statusOK, Command: &pb.TelemetryCommand_Settings{Settings: settings}})
}

func (st *stream) configureProducer(ctx context.Context, settings *pb.Settings) error {
	pub := settings.GetPublishing()
	for _, t := range pub.Topics {
		if err := checkTopic(t.Name); err != nil {
			return err
		}
		if _, err := st.s.routeToStart(ctx, t.Name); err != nil {
			continue // QueryRoute reports it
		}
		if err := st.publish(ctx, t.Name); err != nil {
			return err
		}
	}
	pub.MaxBodySize, pub.ValidateMessageType = maxBody, st.s.p.cfg.ValidateTypes
	settings.BackoffPolicy = exponential(cmp.Or(settings.BackoffPolicy.GetMaxAttempts(), 3), 10, 1000, 2)
	return nil
}

func (s *session) configureConsumer(ctx context.Context, settings *pb.Settings) error {
	sub := settings.GetSubscription()
	m, err := s.join(sub.GetGroup().GetName())
	if err != nil {
		return err
	}
	m.agent.Store(new(fmt.Sprintf("gRPC %v %.64s", settings.UserAgent.GetLanguage(), settings.UserAgent.GetVersion())))
	m.keepOnly(sub.Subscriptions)
	group := new(wire.NewSubscriptionGroup(m.group))
	for _, e := range sub.Subscriptions {
		g, err := m.start(ctx, e)
		if err == nil {
			if err := checkLiteGroup(g, settings.GetClientType() == pb.ClientType_LITE_PUSH_CONSUMER); err != nil {
				return err
			}
			group = g
		} else if codeOf(err) >= pb.Code_INTERNAL_ERROR || codeOf(err) == pb.Code_TOO_MANY_REQUESTS {
			return err // a guess could break the order of a FIFO group; other errors come with ReceiveMessage
		}
	}
	s.rt.Reannounce(ctx, s.p.tasks)
	sub.Fifo, sub.ReceiveBatchSize, sub.LongPollingTimeout = &group.ConsumeMessageOrderly, new(int32(maxBatch)), durationpb.New(s.p.cfg.LongPoll)
	if group.Attributes[wire.AttrLiteParent] != "" {
		sub.LiteSubscriptionQuota = new(int32(wire.IntAttribute(group.Attributes, wire.AttrLiteQuota, wire.DefaultLiteQuota)))
		sub.MaxLiteTopicSize = new(int32(wire.MaxLiteTopic))
	}
	settings.BackoffPolicy = s.p.retryPolicy(group)
	if settings.UserAgent.GetLanguage() == pb.Language_NODE_JS {
		settings.BackoffPolicy = asExponential(settings.BackoffPolicy)
	}
	return nil
}

func maxAttempts(g *wire.SubscriptionGroup) int32 {
	return min(max(g.RetryMaxTimes, 0), math.MaxInt32-1) + 1
}

func (p *Proxy) retryPolicy(g *wire.SubscriptionGroup) *pb.RetryPolicy {
	var next []*durationpb.Duration
	switch r := g.RetryPolicy; {
	case len(p.cfg.RetryDelays) > 0:
		for _, d := range p.cfg.RetryDelays {
			next = append(next, durationpb.New(d))
		}
	case r.Type == "EXPONENTIAL":
		return exponential(maxAttempts(g), cmp.Or(r.Initial, 5000), cmp.Or(r.Max, 7200_000), cmp.Or(r.Multiplier, 2))
	case len(r.Customized) > 0:
		for _, ms := range r.Customized {
			next = append(next, millis(ms))
		}
	default:
		for _, seconds := range []int64{1, 5, 10, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1200, 1800, 3600, 7200} {
			next = append(next, millis(1000*seconds))
		}
	}
	return &pb.RetryPolicy{MaxAttempts: maxAttempts(g), Strategy: &pb.RetryPolicy_CustomizedBackoff{CustomizedBackoff: &pb.CustomizedBackoff{Next: next}}}
}

// asExponential replaces a list of delays by doubling from the first to the last. The Node.js client
// ignores a policy with a list, and then makes a FIFO message a dead letter at its first failure.
func asExponential(p *pb.RetryPolicy) *pb.RetryPolicy {
	next := p.GetCustomizedBackoff().GetNext()
	if len(next) == 0 {
		return p
	}
	return exponential(p.MaxAttempts, next[0].AsDuration().Milliseconds(), next[len(next)-1].AsDuration().Milliseconds(), 2)
}

func exponential(attempts int32, initialMillis, maxMillis, multiplier int64) *pb.RetryPolicy {
	return &pb.RetryPolicy{MaxAttempts: attempts, Strategy: &pb.RetryPolicy_ExponentialBackoff{
		ExponentialBackoff: &pb.ExponentialBackoff{Initial: millis(initialMillis), Max: millis(maxMillis), Multiplier: float32(multiplier)},
	}}
}

func millis(ms int64) *durationpb.Duration {
	return durationpb.New(time.Duration(ms) * time.Millisecond)
}
