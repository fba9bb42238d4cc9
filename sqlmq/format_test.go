package sqlmq

import (
	"encoding/hex"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
)

func fullMessage() *rocketmq.Message {
	return &rocketmq.Message{
		Topic: "T", Body: []byte{0, 0xff}, Tag: "t", Keys: []string{"a", "b"}, ShardingKey: "s",
		Properties: map[string]string{"p": "v"}, Delay: rocketmq.DelayFor(time.Second), Priority: rocketmq.PriorityLevel(0),
		ReplyTo: &rocketmq.ReplyTo{Client: "c", CorrelationID: "i", TTL: 1},
	}
}

// A new field of Message fails this test until the outbox stores it. It refuses Verbatim.
func TestEveryFieldIsStored(t *testing.T) {
	m := fullMessage()
	m.LiteTopic = "l"
	for _, v := range []reflect.Value{reflect.ValueOf(*m), reflect.ValueOf(*m.ReplyTo)} {
		for field, value := range v.Fields() {
			require.Equal(t, field.Name == "Verbatim", value.IsZero(), "set %s in fullMessage, and give it a tag", field.Name)
		}
	}
	err := new(inserter).add(t.Context(), "id", &rocketmq.Message{Topic: "T", Body: []byte("m"), Verbatim: new(rocketmq.Verbatim)}, 0)
	require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	for _, m.Delay = range []rocketmq.Delay{{}, m.Delay, rocketmq.DelayLevel(3), rocketmq.DeliverAt(time.UnixMilli(1 << 42))} {
		back, err := decode(encode(m))
		require.NoError(t, err)
		require.Equal(t, m, back)
	}
}

// Tables outlive upgrades, so none of these values may change.
func TestStoredData(t *testing.T) {
	stored, err := hex.DecodeString("01010154030174040161040162050173060170070176090580a8d6b9070b01630c01690d01020e0100020200ff")
	require.NoError(t, err)
	m, err := decode(stored)
	require.NoError(t, err)
	require.Equal(t, fullMessage(), m)
	require.Equal(t, int64(1110960983808969659), laneOf(m))
	m, err = decode([]byte("\x01\x01\x01T\x0f\x01s"))
	require.NoError(t, err)
	require.Equal(t, "s", m.LiteTopic)
	require.Equal(t, int64(1110960983808969659), laneOf(m))

	empty := &rocketmq.Message{Topic: "T", Body: []byte{}}
	require.Equal(t, "\x01\x01\x01T\x10\x01\x02", string(encode(empty)))
	m, err = decode(encode(empty))
	require.NoError(t, err)
	require.Equal(t, empty, m)

	view := &rocketmq.MessageView{Topic: "T", ID: "1", Tag: "t", Keys: []string{"a", "b"}, Body: []byte("x")}
	for want, key := range map[string]func(*rocketmq.MessageView) string{
		"297b82116126f3ce293b33046204307012b293d4f60147157ab20567a1e1c5b6": nil,
		"0a13d40af4481906fe725b4a708a9bf3040732d0c9586c88a22414dbf3b0861f": func(*rocketmq.MessageView) string { return "k" },
	} {
		got, err := (&Inbox{store: new(Store), key: key}).recordOf(t.Context(), "g", view)
		require.NoError(t, err)
		require.Equal(t, want, hex.EncodeToString(got.key))
	}

	view.Properties = rocketmq.NewProperties(map[string]string{"tenant": "a", "region": "eu"})
	got, err := (&Inbox{store: new(Store)}).recordOf(t.Context(), "g", view)
	require.NoError(t, err)
	require.Equal(t, "297b82116126f3ce293b330462043070ad7ab86c38b2a868b55fe9a3ed2d6a26", hex.EncodeToString(got.variant))
	require.EqualValues(t, int64(0x62ee657900000000), got.source.mark)
	require.EqualValues(t, -1446839931, nameOnTopic{"g", "T"}.ownerRow())
}

func TestDecodeRefuses(t *testing.T) {
	for stored, want := range map[string]error{
		"": errDamaged, "\x01\x01": errDamaged, "\x01\x01\x05T": errDamaged, "\x01\x08\x01\x80": errDamaged, "\x01\x07\x01v": errDamaged,
		"\x02": errNewer, "\x01\x7f\x01x": errNewer,
	} {
		_, err := decode([]byte(stored))
		require.ErrorIs(t, err, want, "%q", stored)
	}
}

// A valid message that was decoded can be stored again.
func FuzzDecode(f *testing.F) {
	f.Add(encode(fullMessage()))
	f.Fuzz(func(t *testing.T, stored []byte) {
		m, err := decode(stored)
		if err != nil || m.Validate() != nil {
			return
		}
		back, err := decode(encode(m))
		require.NoError(t, err)
		require.Equal(t, m, back)
	})
}
