//go:build interop

package interop

import (
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/producer"
)

const (
	grpcTick = 100 * time.Millisecond
	// grpcLeeway is the time that a client has for its next call, before a timer fires.
	grpcLeeway = 10 * time.Second
)

func (s *scenario) normal() {
	s.create("NORMAL")
	s.roundTrip()
}

func (s *scenario) roundTrip() {
	sent := s.sendSome()
	s.same(sent, s.open("simple").take(len(sent)))
}

func (s *scenario) fifo() {
	s.create("FIFO")
	p := s.open("producer")
	var sent []grpcMessage
	for i := range 30 {
		m := s.message(i)
		m.Group = fmt.Sprint("account", i%3)
		sent = append(sent, p.send(m))
	}
	got := s.open("simple").take(len(sent))
	s.same(sent, got)
	require.Equal(s.t, idsByGroup(sent), idsByGroup(got))
}

func (s *scenario) delayed() {
	s.create("DELAY")
	p, c, m := s.open("producer"), s.open("simple"), s.message(0)
	due := time.Now().Add(5 * time.Second)
	m.DeliverAt = due.UnixMilli()
	s.same([]grpcMessage{p.send(m)}, c.take(1))
	if s.apache {
		due = due.Add(-time.Second) // it rounds down
	}
	require.LessOrEqual(s.t, time.Until(due), time.Millisecond, "delivered early")
}

func (s *scenario) recall() {
	s.create("DELAY")
	p, c := s.open("producer"), s.open("simple")
	recalled, later := s.message(0), s.message(1)
	recalled.DeliverAt = time.Now().Add(grpcLeeway).UnixMilli()
	later.DeliverAt = recalled.DeliverAt + 2000
	receipt := p.do(driverRequest{Op: "send", Message: &recalled})
	require.Equal(s.t, receipt.MessageID, p.do(driverRequest{Op: "recall", Topic: s.name, Handle: receipt.Handle}).MessageID)
	s.same([]grpcMessage{p.send(later)}, c.take(1))
}

// transactions ends transactions at once. The checker would decide the opposite.
func (s *scenario) transactions() {
	s.create("TRANSACTION")
	p := s.open("producer")
	p.transact(s.message(0, "check", "commit"), "rollback")
	committed := p.transact(s.message(1, "check", "rollback"), "commit")
	c := s.open("simple")
	s.same([]grpcMessage{committed}, c.take(1))
	// Checks go in order, so the first message would be checked before this one.
	last := p.transact(s.message(2, "check", "commit"), "open")
	s.same([]grpcMessage{last}, c.take(1))
}

func (s *scenario) checks() {
	s.create("TRANSACTION")
	p := s.open("producer")
	dropped := p.transact(s.message(0, "check", "rollback"), "open")
	s.same([]grpcMessage{dropped}, p.reported(1))
	kept := p.transact(s.message(1, "check", "commit"), "open")
	// A slow answer is asked for again, and then commits twice.
	got := slices.CompactFunc(s.open("simple").take(1), func(a, b grpcMessage) bool { return a.ID == b.ID })
	s.same([]grpcMessage{kept}, got)
}

func (s *scenario) priority() {
	s.create("PRIORITY")
	p := s.open("producer")
	var sent []grpcMessage
	for i, priority := range []int{3, 1, 7, 5, 2, 6} {
		m := s.message(i)
		m.Priority = priority
		sent = append(sent, p.send(m))
	}
	slices.SortFunc(sent, func(a, b grpcMessage) int { return b.Priority - a.Priority })
	got := s.open("simple").take(len(sent))
	s.same(sent, got)
	require.Equal(s.t, idsByGroup(sent), idsByGroup(got))
}

// simple checks that a message returns after its invisible time, and an acknowledged one does not.
func (s *scenario) simple() {
	s.create("NORMAL")
	p, c := s.open("producer"), s.open("simple")
	acked := p.send(s.message(0))
	s.same([]grpcMessage{acked}, c.receive(1, grpcLeeway))
	c.do(driverRequest{Op: "ack", MessageID: acked.ID})

	ignored := p.send(s.message(1))
	s.same([]grpcMessage{ignored}, c.receive(1, grpcLeeway+time.Second))
	s.returns(c, ignored)
}

func (s *scenario) changedInvisible() {
	s.create("NORMAL")
	changed, c := s.open("producer").send(s.message(0)), s.open("simple")
	s.same([]grpcMessage{changed}, c.receive(1, time.Hour))
	c.do(driverRequest{Op: "change", MessageID: changed.ID, Invisible: (grpcLeeway + time.Second).Milliseconds()})
	s.returns(c, changed)
}

// returns checks that the next delivery is the second one of m.
func (s *scenario) returns(c *grpcClient, m grpcMessage) {
	again := c.take(1)
	s.same([]grpcMessage{m}, again)
	require.Equal(s.t, 2, again[0].Attempt)
}

func (s *scenario) push() {
	s.create("NORMAL")
	s.config.Filter = "t0||t2"
	c := s.open("push")
	wanted := slices.DeleteFunc(s.sendSome(), func(m grpcMessage) bool { return m.Tag == "t1" })
	s.same(wanted, c.reported(len(wanted)))
}

func (s *scenario) retries() {
	s.create("NORMAL")
	p, c := s.open("producer"), s.open("push")
	once, always := p.send(s.message(0, "fail", "1")), p.send(s.message(1, "fail", "99"))
	got := c.reported(2 + grpcAttempts)
	s.same([]grpcMessage{once, once, always, always, always}, got)
	require.Equal(s.t, map[string][]int{once.ID: {1, 2}, always.ID: {1, 2, 3}}, attemptsByID(got))
	s.deadLetter(always)
	require.Empty(s.t, c.reports)
}

// fifoRetries checks that a failing message holds up its group until it is a dead letter.
func (s *scenario) fifoRetries() {
	s.create("FIFO")
	p, c := s.open("producer"), s.open("push")
	failing, next := s.message(0, "fail", "99"), s.message(1)
	failing.Group, next.Group = "account", "account"
	failing, next = p.send(failing), p.send(next)
	want := append(slices.Repeat([]grpcMessage{failing}, grpcAttempts), next)
	require.Equal(s.t, idsByGroup(want), idsByGroup(c.reported(len(want))))
	s.deadLetter(failing)
}

func (s *scenario) withSDK() {
	s.create("NORMAL")
	sent := grpcRecords(s.sendSome())
	require.Equal(s.t, contents(sent), contents(receiveOurs(s.t, s.cluster, s.name, len(sent))))

	ours := newSender(s.t, s.cluster, s.name)
	ours.compressed("zlib", producer.ZLIB, 5)
	ours.compressed("lz4", producer.LZ4, 5)
	ours.compressed("zstd", producer.ZSTD, 5)
	s.arrive(append(sent, ours.sent...))
}

// withOldJava includes messages that Java has sent in batches, and with each compression.
func (s *scenario) withOldJava() {
	const version = "4.9.7"
	s.create("NORMAL")
	sent := grpcRecords(s.sendSome())
	require.Equal(s.t, contents(sent), contents(receiveJava(s.t, version, s.cluster, "java_"+s.name, len(sent), s.name)))
	s.arrive(append(sent, sendJava(s.t, version, s.cluster, s.name)...))
}

// arrive checks that a new consumer receives the messages unchanged.
func (s *scenario) arrive(sent []record) {
	want, got := contents(sent), contents(grpcRecords(s.open("simple").receive(len(sent), patience)))
	require.Equal(s.t, len(want), len(got))
	for i := range want {
		require.Equal(s.t, want[i], got[i])
	}
}

// mappedPort checks that messages take the address that the client was given, and not the server's own.
func (s *scenario) mappedPort() {
	s.create("NORMAL")
	f := startForwarder(s.t, s.endpoints)
	s.config.Endpoints = f.Addr().String()
	sent := s.sendSome()
	if slices.Contains(s.lacks, "Push consumer") {
		s.same(sent, s.open("simple").take(len(sent)))
	} else {
		s.same(sent, s.open("push").reported(len(sent))) // assignments have addresses, too
	}
	size := int64(len(sent[0].Body))
	require.Greater(s.t, f.Up.Load(), size, "bytes from clients")
	require.Greater(s.t, f.Down.Load(), size, "bytes to clients")
}

func (s *scenario) tls() {
	f := startForwarder(s.t, s.endpoints)
	s.config.Endpoints, s.config.TLS = f.Addr().String(), true
	s.normal()
	require.False(s.t, f.Plaintext.Load(), "a connection did not use TLS")
}

func (s *scenario) credentials() {
	if s.secured == nil {
		s.t.Skip("TestAccessControl has the cluster for this")
	}
	s.grpcTarget = s.secured
	s.config.Endpoints, s.config.User, s.config.Password = s.endpoints, "operator", "operator-secret"
	s.normal()

	for user, password := range map[string]string{"operator": "wrong", "": ""} {
		s.config.User, s.config.Password = user, password
		p, err := s.tryOpen("producer")
		if err == nil {
			_, err = p.try(driverRequest{Op: "send", Message: new(s.message(0))})
		}
		require.Error(s.t, err, "user %q", user)
		require.Regexp(s.t, `(?i)40100|unauthorized|unauthenticated`, err.Error())
	}
}

// commands asks a consumer for its stack trace and has it verify messages, as mqadmin does.
func (s *scenario) commands() {
	const getConsumerRunningInfo, consumeMessageDirectly = 307, 309
	s.create("NORMAL")
	p, c := s.open("producer"), s.open("push")
	p.send(s.message(0))
	p.send(s.message(1, "fail", "1"))
	c.reported(3)
	members, err := s.admin.Connections(s.t.Context(), s.name)
	require.NoError(s.t, err)
	require.Len(s.t, members, 1)
	ask := func(request int, name, value string) string {
		code, body, err := call(s.broker, request, map[string]string{
			"consumerGroup": s.name, "clientId": members[0].ClientID, "topic": s.name, name: value,
		}, "")
		require.NoError(s.t, err)
		require.Zero(s.t, code, body)
		return body
	}
	require.Contains(s.t, ask(getConsumerRunningInfo, "jstackEnable", "true"), "Driver.main")
	for _, r := range receiveOurs(s.t, s.cluster, s.name, 2) {
		want := map[string]string{"": "CR_SUCCESS", "1": "CR_LATER"}[r["p.fail"]]
		require.Contains(s.t, ask(consumeMessageDirectly, "msgId", r["offsetId"]), want)
		require.Equal(s.t, contents([]record{r}), contents(grpcRecords(c.reported(1))))
	}
}
