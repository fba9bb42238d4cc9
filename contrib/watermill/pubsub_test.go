package watermillrmq

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestMessagesAreUnchanged(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic(TopicName("a.b"), 1))
	pub, sub := pubSub(t, c, "g")
	msgs, err := sub.Subscribe(t.Context(), "a.b")
	require.NoError(t, err)
	for _, s := range []string{"", "\x00", "a b&c"} {
		want := message.NewMessage(s, []byte(s))
		want.Metadata = message.Metadata{"": "x", "empty": "", "DELAY": "9", "TAGS": "t", "WATERMILL": "%", "__transactionId__": "1", "bin\x01": "\x02\xff", "plain": "v"}
		require.NoError(t, pub.Publish("a.b", want))
		first := <-msgs
		clear(first.Payload)
		clear(first.Metadata)
		first.Nack()
		got := <-msgs
		require.True(t, want.Equals(got), "%+v", got)
		require.Equal(t, want.Metadata, got.Metadata)
		got.Ack()
	}
	require.NoError(t, sub.Close())
	require.Zero(t, c.Lag(GroupName("g", "a.b"), TopicName("a.b")), "an Ack just before Close counts")
}

func TestRestart(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("t", 1))
	pub, sub := pubSub(t, c, "g")
	msgs, err := sub.Subscribe(t.Context(), "t")
	require.NoError(t, err)
	require.NoError(t, pub.Publish("t", message.NewMessage("before", nil)))
	c.Restart(c.Brokers()[0])
	require.NoError(t, pub.Publish("t", message.NewMessage("after", nil)))
	for seen := map[string]bool{}; !seen["before"] || !seen["after"]; {
		msg := <-msgs
		seen[msg.UUID] = true
		msg.Ack()
	}
}

// Subscribers keep an order, so they give up on a malformed message only when it has no attempt left.
func TestMalformedEnvelope(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("t", 1))
	pub, sub := pubSub(t, c, "g")
	sub.cfg.Consumer = func(string) []consumer.OrderedOption {
		return []consumer.OrderedOption{consumer.WithMaxAttempts(3), consumer.WithBackoff(time.Millisecond, time.Millisecond)}
	}
	_, err := pub.producer.Send(t.Context(), &rocketmq.Message{Topic: "t", Body: []byte("x"), Properties: map[string]string{envelopeProperty: "%"}})
	require.NoError(t, err)
	_, err = sub.Subscribe(t.Context(), "t")
	require.NoError(t, err)
	require.NoError(t, c.WaitConsumed(t.Context(), GroupName("g", "t"), "t", 1))
	dead := c.DeadLetters(GroupName("g", "t"))
	require.Len(t, dead, 1)
	require.Equal(t, 3+1, dead[0].Attempt, "a reader of the letter would make the next attempt")
	require.Contains(t, dead[0].DecodeFailure(), envelopeProperty)
}

func TestErrors(t *testing.T) {
	pub, sub := pubSub(t, testbroker.New(t), "g")
	require.ErrorContains(t, pub.Publish("missing", message.NewMessage("1", nil)), "SubscribeInitialize")
	_, err := sub.Subscribe(t.Context(), "missing")
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
	require.ErrorContains(t, err, "SubscribeInitialize")
	require.NoError(t, sub.Close())
	_, err = sub.Subscribe(t.Context(), "missing")
	require.ErrorIs(t, err, rocketmq.ErrClosed)
}

// Stored messages and offsets depend on these names.
func TestNames(t *testing.T) {
	require.Equal(t, "a_b", TopicName("a_b"))
	require.Equal(t, "a_b-2e7336dc8eba", TopicName("a.b"))
	require.Equal(t, "g_t-65082ed23996", GroupName("g", "t"))
	require.Less(t, len(TopicName(strings.Repeat("a", 200))), maxTopic)
}

func FuzzMarshal(f *testing.F) {
	f.Add("id", "KEYS", "%", []byte{})
	f.Fuzz(func(t *testing.T, uuid, k, v string, payload []byte) {
		_, _ = unmarshal(&rocketmq.MessageView{Properties: rocketmq.NewProperties(map[string]string{envelopeProperty: v})})
		want := message.NewMessage(uuid, payload)
		want.Metadata[k] = v
		m := marshal("t", want)
		if err := m.Validate(); err != nil {
			require.ErrorIs(t, err, rocketmq.ErrTooLarge)
		}
		got, err := unmarshal(&rocketmq.MessageView{Body: m.Body, Properties: rocketmq.NewProperties(m.Properties)})
		require.NoError(t, err)
		require.True(t, want.Equals(got))
	})
}

func TestReadme(t *testing.T) {
	text, err := os.ReadFile("README.md")
	require.NoError(t, err)
	_, program, _ := strings.Cut(string(text), "```go")
	program, _, _ = strings.Cut(program, "```")
	file := filepath.Join(t.TempDir(), "main.go")
	require.NoError(t, os.WriteFile(file, []byte(program), 0o600))
	out, err := exec.CommandContext(t.Context(), "go", "run", file).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "received order 42")
}
