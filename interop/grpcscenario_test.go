//go:build interop

package interop

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
)

// grpcAttempts is the number of deliveries before a message becomes a dead letter.
const grpcAttempts = 3

// A scenario tests one feature with one driver. It has its own topic and group.
type scenario struct {
	*grpcTarget
	t      *testing.T
	driver *driver
	lacks  []string      // features that the client does not have
	name   string        // of the topic and the group
	config driverRequest // for new clients
}

func newScenario(t *testing.T, g *grpcTarget, d *driver, l grpcLanguage, name string) *scenario {
	return &scenario{g, t, d, l.lacks, name, driverRequest{Endpoints: g.endpoints, Topic: name, Group: name, Filter: "*"}}
}

// create creates the topic and the group for a type of messages.
func (s *scenario) create(messageType string) {
	s.t.Helper()
	require.NoError(s.t, s.admin.CreateTopic(s.t.Context(), admin.TopicConfig{
		Name: s.name, Queues: queues, Cluster: clusterName, Attributes: map[string]string{"message.type": messageType},
	}))
	require.NoError(s.t, s.admin.SetGroup(s.t.Context(), admin.GroupConfig{
		Name: s.name, Ordered: new(messageType == "FIFO"), MaxRetries: new(grpcAttempts - 1),
	}))
	s.waitTopic(s.t, s.name)
}

// open starts a client: "producer", "push" or "simple".
func (s *scenario) open(kind string) *grpcClient {
	s.t.Helper()
	c, err := s.tryOpen(kind)
	require.NoError(s.t, err)
	return c
}

func (s *scenario) tryOpen(kind string) (*grpcClient, error) {
	s.t.Helper()
	r := s.config
	r.Op = kind
	return s.driver.open(s.t, r)
}

// message returns a message with a binary body, and with more properties given as name and value.
func (s *scenario) message(i int, properties ...string) grpcMessage {
	m := grpcMessage{
		Topic: s.name, Body: noise(100 + i), Tag: fmt.Sprint("t", i%3), Keys: []string{fmt.Sprint("key", i), "order"},
		Properties: map[string]string{"gr\u00fc\u00dfe": "\u4f60\u597d \U0001F680"},
	}
	for pair := range slices.Chunk(properties, 2) {
		m.Properties[pair[0]] = pair[1]
	}
	return m
}

// sendSome sends a few normal messages from a new producer. The first is large.
func (s *scenario) sendSome() []grpcMessage {
	s.t.Helper()
	p, large := s.open("producer"), s.message(0)
	large.Body = noise(300_000)
	sent := []grpcMessage{p.send(large)}
	for i := 1; i < 10; i++ {
		sent = append(sent, p.send(s.message(i)))
	}
	return sent
}

// same checks that the messages have arrived once and unchanged, in any order.
func (s *scenario) same(sent, got []grpcMessage) {
	s.t.Helper()
	require.Equal(s.t, contents(grpcRecords(sent)), contents(grpcRecords(got)))
}

// deadLetter checks that a message becomes the only dead letter of the group.
func (s *scenario) deadLetter(m grpcMessage) {
	s.t.Helper()
	topic := "%DLQ%" + s.name
	s.waitRoute(s.t, topic)
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		var bodies [][]byte
		for letter, err := range s.admin.Read(s.t.Context(), topic, admin.Range{}) {
			require.NoError(t, err)
			assert.Equal(t, m.ID, letter.ID)
			bodies = append(bodies, letter.Body)
		}
		assert.Equal(t, [][]byte{m.Body}, bodies)
	}, patience, grpcTick)
}

func grpcRecords(messages []grpcMessage) (records []record) {
	for _, m := range messages {
		r := record{"id": m.ID, "topic": m.Topic, "tag": m.Tag, "keys": strings.Join(m.Keys, " "), "sharding": m.Group}
		r.body(m.Body)
		for name, value := range m.Properties {
			r["p."+name] = value
		}
		records = append(records, r)
	}
	return records
}

// contents returns what applications of both protocols see of messages, sorted by ID.
func contents(records []record) (out []record) {
	for _, r := range records {
		keys := strings.Fields(r["keys"])
		slices.Sort(keys) // some clients keep them in a set
		c := record{"keys": strings.Join(keys, " ")}
		for _, name := range []string{"id", "topic", "tag", "sharding", "size", "sha"} {
			c[name] = r[name]
		}
		maps.Copy(c, r.user())
		out = append(out, c)
	}
	slices.SortFunc(out, func(a, b record) int { return cmp.Compare(a["id"], b["id"]) })
	return out
}

// idsByGroup returns the order of messages within each message group.
func idsByGroup(messages []grpcMessage) map[string][]string {
	ids := make(map[string][]string)
	for _, m := range messages {
		ids[m.Group] = append(ids[m.Group], m.ID)
	}
	return ids
}

func attemptsByID(messages []grpcMessage) map[string][]int {
	attempts := make(map[string][]int)
	for _, m := range messages {
		attempts[m.ID] = append(attempts[m.ID], m.Attempt)
	}
	return attempts
}
