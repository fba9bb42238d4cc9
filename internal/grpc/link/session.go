package link

import (
	"context"
	"errors"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// heartbeatEvery is that of the official clients.
	heartbeatEvery = 10 * time.Second
	// settingsKept is the age at which the next heartbeat replaces a stream. A consumer then learns of a change of
	// its group. Balancers end a stream that is idle for a minute.
	settingsKept = 40 * time.Second
	// renewPause is the least time between two rounds of heartbeats. A busy link gets GOAWAY more often.
	renewPause = time.Second
	// groupMissingFor is how long a group counts as one that may still be found. Apache's proxy also calls a
	// group missing whose broker has not answered, and remembers that for 20 s.
	groupMissingFor = 45 * time.Second
)

// A session is a producer or consumer that the proxy knows by its settings. The invariant is that they name all
// topics while stream is not nil. Whoever finds it nil sends them again, on a new stream.
type session struct {
	client.Session
	id   string
	turn run.Turn // for changes of the settings; guards the times

	announced, missingSince time.Time

	// link.mu guards these. They are changed with the turn, except that anybody may end the stream or make it stale.
	topics map[string]*pb.FilterExpression
	stream *stream
	group  client.GroupSettings
	stale  bool // the stream has to be replaced: a topic was removed, or its connection may be draining
	left   bool // it is not in link.sessions any more

	// joining has the topics whose Join waits for the turn, so that the next settings can name them all.
	// link.mu guards it, and it is changed without the turn.
	joining map[string]*pb.FilterExpression
}

// stream is a Telemetry call whose settings the proxy has answered.
type stream struct {
	*connect.BidiStreamForClient[pb.TelemetryCommand, pb.TelemetryCommand]
	cancel context.CancelFunc
	conns  []*conn // that took calls at its first response; they include its own, unless that was draining
}

func (l *link) idOf(s client.Session) string { return l.cfg.ClientID + "@" + s.Name }

// Join implements [client.Link].
func (l *link) Join(ctx context.Context, of client.Session, sub wire.Subscription) (client.GroupSettings, error) {
	filter := filterOf(sub)
	for {
		l.mu.Lock()
		s := l.sessions[of.Name]
		if s == nil {
			s = &session{Session: of, id: l.idOf(of), turn: run.NewTurn()}
			s.topics = make(map[string]*pb.FilterExpression)
			s.joining = make(map[string]*pb.FilterExpression)
			l.sessions[of.Name] = s
		}
		group, ok := s.group, s.has(sub.Topic, filter)
		if !ok {
			s.joining[sub.Topic] = filter
		}
		l.mu.Unlock()
		if ok {
			return group, nil
		}
		group, err := l.change(ctx, s, sub.Topic, filter)
		l.mu.Lock()
		if s.joining[sub.Topic] == filter {
			delete(s.joining, sub.Topic)
		}
		l.mu.Unlock()
		if err != errLeft {
			return group, err
		}
	}
}

// has reports whether the proxy knows of a topic with a filter. link.mu is held.
func (s *session) has(topic string, filter *pb.FilterExpression) bool {
	f := s.topics[topic]
	return s.stream != nil && f != nil && f.Type == filter.Type && f.Expression == filter.Expression
}

func filterOf(sub wire.Subscription) *pb.FilterExpression {
	if sub.ExprType == wire.ExprSQL {
		return &pb.FilterExpression{Type: pb.FilterType_SQL, Expression: sub.Expr}
	}
	return &pb.FilterExpression{Type: pb.FilterType_TAG, Expression: sub.Expr}
}

// RequestChecks implements [client.Link].
func (l *link) RequestChecks(ctx context.Context, s client.Session, topic string) error {
	ctx, cancel := l.limited(ctx)
	defer cancel()
	err := l.requireChecks(ctx, topic)
	if err == nil {
		_, err = l.Join(ctx, s, wire.Subscription{Topic: topic})
	}
	return err
}

// Leave implements [client.Link].
func (l *link) Leave(ctx context.Context, of client.Session, topic string) error {
	l.mu.Lock()
	s := l.sessions[of.Name]
	l.mu.Unlock()
	if s == nil {
		return nil
	}
	if _, err := l.change(ctx, s, topic, nil); err != errLeft {
		return err
	}
	return nil
}

// producerID returns the client id of the session that gets the checks of a producer group, or "".
func (l *link) producerID(group string) string {
	for _, s := range l.allSessions() {
		if s.Kind == client.ProducerSession && s.Group == group {
			return s.id
		}
	}
	return ""
}

func (l *link) allSessions() []*session {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.sessions))
}

var errLeft = errors.New("the session has ended")

// change sets the filter of a topic, and tells the proxy unless that knows already. A topic that the proxy refuses
// is not added, or it would spoil the settings of the others. Without a filter it removes the topic, which the
// proxy learns later. Without a topic it brings the proxy up to date.
func (l *link) change(ctx context.Context, s *session, topic string, filter *pb.FilterExpression) (group client.GroupSettings, err error) {
	ctx, cancel := l.limited(ctx)
	defer cancel()
	if began := time.Now(); s.turn.TakeContext(ctx) != nil {
		return group, l.failure(ctx, "Telemetry", began, ctx.Err())
	}
	defer s.turn.Release()

	l.mu.Lock()
	var told bool
	switch {
	case topic == "":
		told = s.stream != nil && !s.stale && time.Since(s.announced) < settingsKept
	case filter == nil:
		delete(s.topics, topic)
		told, s.stale = true, true
	default:
		told = s.has(topic, filter)
	}
	old, left, group := s.stream, s.left, s.group
	wasStale := s.stale
	s.stale = wasStale && told // cleared now, so that a GOAWAY during announce counts
	l.mu.Unlock()
	switch {
	case left:
		return group, errLeft
	case filter == nil && len(s.topics) == 0:
		return group, l.terminate(ctx, s, old)
	case told:
		return group, nil
	}

	needed := maps.Clone(s.topics)
	if filter != nil {
		needed[topic] = filter
	}
	topics := l.withJoining(s, needed)
	st, group, err := l.announce(ctx, s, topics)
	if _, isRefusal := errors.AsType[*refused](err); isRefusal && len(topics) > len(needed) {
		topics = needed // The refusal may be for another topic. The others now join one by one.
		st, group, err = l.announce(ctx, s, topics)
	}
	if err != nil {
		l.mu.Lock()
		s.stale = s.stale || wasStale
		l.mu.Unlock()
		return group, l.explainMissing(s, err)
	}
	s.announced, s.missingSince = time.Now(), time.Time{}
	l.mu.Lock()
	if group.Since = s.group.Since; s.stream == nil {
		group.Since = s.announced
	}
	s.topics, s.stream, s.group = topics, st, group
	l.mu.Unlock()
	old.close()
	if !l.cfg.Tasks.Go(func(context.Context) { l.handleCommands(s, st) }) {
		st.cancel()
	}
	if !l.checkedAffinity.Swap(true) {
		l.cfg.Tasks.Go(l.checkAffinity)
	}
	return group, nil
}

// withJoining returns topics together with those that wait to be added. Each of these is offered only once.
func (l *link) withJoining(s *session, topics map[string]*pb.FilterExpression) map[string]*pb.FilterExpression {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := maps.Clone(s.joining)
	clear(s.joining)
	maps.Copy(all, topics)
	return all
}

// explainMissing corrects the refusal of settings whose group the proxy has not found.
func (l *link) explainMissing(s *session, err error) error {
	r, ok := errors.AsType[*refused](err)
	if !ok || !strings.Contains(r.remark, "group not found") {
		return err
	}
	if s.missingSince.IsZero() {
		s.missingSince = time.Now()
	}
	if time.Since(s.missingSince) < groupMissingFor {
		return l.refuse("Telemetry", wire.RespSystemBusy, "the proxy could not look up the group, or it does not exist; in local mode, create it first: "+r.remark)
	}
	return l.refuse("Telemetry", wire.RespSubscriptionGroupNotExist, r.remark)
}

// terminate ends a session. The caller has its turn.
func (l *link) terminate(ctx context.Context, s *session, st *stream) error {
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		s.left, s.stream = true, nil
		delete(l.sessions, s.Name)
	}()
	st.close()
	req := new(pb.NotifyClientTerminationRequest)
	if s.Kind != client.ProducerSession {
		req.Group = l.resource(s.Group)
	}
	_, err := call(ctx, l, l.methods.terminate, s.id, req)
	if _, answered := errors.AsType[*refused](err); answered { // it does not know the session
		return nil
	}
	return err
}

// announce opens a stream, sends settings and waits for the answer.
func (l *link) announce(ctx context.Context, s *session, topics map[string]*pb.FilterExpression) (*stream, client.GroupSettings, error) {
	for n := 1; ; n++ { // Do cannot repeat a stream
		st, group, err := l.announceOnce(ctx, s, topics)
		if n >= maxRefusals || !errors.Is(err, remoting.ErrGoAway) || l.retired.Load() {
			return st, group, err
		}
	}
}

func (l *link) announceOnce(ctx context.Context, s *session, topics map[string]*pb.FilterExpression) (_ *stream, group client.GroupSettings, err error) {
	life, cancel := context.WithCancel(l.life)
	st := &stream{BidiStreamForClient: l.methods.telemetry.CallBidiStream(life), cancel: cancel}
	began := time.Now()
	l.describe(st.RequestHeader(), s.id)
	stop := context.AfterFunc(ctx, cancel)
	defer func() {
		if !stop() && err == nil {
			err = l.failure(ctx, "Telemetry", began, ctx.Err())
		}
		if err != nil {
			st.end()
		}
	}()
	_ = st.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: l.settings(s, topics)}}) // Receive has the reason
	for {
		cmd, err := st.Receive()
		if err != nil {
			return nil, group, l.failure(ctx, "Telemetry", began, err)
		}
		if status := cmd.GetStatus(); status != nil && status.Code != pb.Code_OK {
			return nil, group, l.refusal("Telemetry", status)
		}
		if st.conns == nil {
			st.conns = l.conns.all()
		}
		l.obey(s, st, cmd)
		if answer := cmd.GetSettings(); answer != nil {
			sub := answer.GetSubscription()
			return st, client.GroupSettings{FIFO: sub.GetFifo(), Attempts: int(answer.GetBackoffPolicy().GetMaxAttempts()), LiteQuota: int(sub.GetLiteSubscriptionQuota())}, nil
		}
	}
}

var clientTypes = [...]pb.ClientType{
	client.ProducerSession: pb.ClientType_PRODUCER, client.PushSession: pb.ClientType_PUSH_CONSUMER, client.SimpleSession: pb.ClientType_SIMPLE_CONSUMER,
	client.LiteSession: pb.ClientType_LITE_PUSH_CONSUMER,
}

func (l *link) settings(s *session, topics map[string]*pb.FilterExpression) *pb.Settings {
	host, _ := os.Hostname()
	settings := &pb.Settings{
		ClientType: new(clientTypes[s.Kind]), AccessPoint: l.endpoints(), RequestTimeout: durationpb.New(l.cfg.Timeout),
		UserAgent: &pb.UA{Language: pb.Language_GOLANG, Version: clientVersion, Platform: runtime.GOOS, Hostname: host},
	}
	pub := new(pb.Publishing)
	// The group decides about order. This only counts while the proxy cannot look it up.
	sub := &pb.Subscription{Group: l.resource(s.Group), Fifo: new(s.Ordered), LongPollingTimeout: durationpb.New(client.PollTime)}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		pub.Topics = append(pub.Topics, l.resource(name))
		sub.Subscriptions = append(sub.Subscriptions, &pb.SubscriptionEntry{Topic: l.resource(name), Expression: topics[name]})
	}
	if settings.PubSub = (&pb.Settings_Subscription{Subscription: sub}); s.Kind == client.ProducerSession {
		settings.PubSub = &pb.Settings_Publishing{Publishing: pub}
	}
	return settings
}

// handleCommands carries out the commands of the proxy until the stream ends.
func (l *link) handleCommands(s *session, st *stream) {
	defer st.end()
	defer l.forget(s, st)
	for {
		cmd, err := st.Receive()
		if err != nil {
			return
		}
		answer := &pb.TelemetryCommand{Status: &pb.Status{Code: pb.Code_NOT_IMPLEMENTED, Message: "this client answers no questions over gRPC"}}
		l.obey(s, st, cmd)
		switch c := cmd.Command.(type) {
		case *pb.TelemetryCommand_PrintThreadStackTraceCommand:
			answer.Command = &pb.TelemetryCommand_ThreadStackTrace{ThreadStackTrace: &pb.ThreadStackTrace{Nonce: c.PrintThreadStackTraceCommand.GetNonce()}}
		case *pb.TelemetryCommand_VerifyMessageCommand:
			answer.Command = &pb.TelemetryCommand_VerifyMessageResult{VerifyMessageResult: &pb.VerifyMessageResult{Nonce: c.VerifyMessageCommand.GetNonce()}}
		}
		if answer.Command != nil {
			_ = st.Send(answer) // Receive fails, too
		}
	}
}

// obey carries out a command that needs no response. If remoting has a request for it, the client gets that request.
func (l *link) obey(s *session, st *stream, cmd *pb.TelemetryCommand) {
	switch c := cmd.Command.(type) {
	case *pb.TelemetryCommand_ReconnectEndpointsCommand:
		l.reconnect(st.conns)
	case *pb.TelemetryCommand_RecoverOrphanedTransactionCommand:
		l.passCheck(c.RecoverOrphanedTransactionCommand)
	case *pb.TelemetryCommand_NotifyUnsubscribeLiteCommand:
		l.notify(wire.Command{Code: wire.ReqNotifyUnsubscribeLite, Ext: &wire.LiteLoss{ClientID: s.id, Group: s.Group, Name: c.NotifyUnsubscribeLiteCommand.GetLiteTopic()}})
	}
}

// forget notes that the proxy may not have the settings that were sent on st.
func (l *link) forget(s *session, st *stream) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.stream == st {
		s.stream = nil
	}
}

// lost is called when the proxy has shown that it does not know a session.
func (l *link) lost(name string) {
	l.mu.Lock()
	var st *stream
	if s := l.sessions[name]; s != nil {
		st, s.stream = s.stream, nil
	}
	l.mu.Unlock()
	st.close()
}

// close asks the proxy to end a stream, which may be nil. Apache's logs an error for one that is cancelled.
func (st *stream) close() {
	if st != nil {
		_ = st.CloseRequest()
	}
}

func (st *stream) end() {
	st.cancel()
	_ = errors.Join(st.CloseRequest(), st.CloseResponse())
}
