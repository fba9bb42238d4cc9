package grpcmq_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// fromEmptyTopics creates topics, and returns the options that read them.
func fromEmptyTopics(b *testbroker.Cluster, names ...string) (opts []consumer.SimpleOption) {
	for _, name := range names {
		b.CreateTypedTopic(name, 1, testbroker.TypeNormal)
		opts = append(opts, consumer.FromTopic(name, selector.All()))
	}
	return opts
}

// Topics that join a session at the same time share their settings.
func TestTopicsJoinTogether(t *testing.T) {
	slow.Test(t)
	const topics = 60
	b := newProxy(t)
	var settings atomic.Int32
	addr := balance(t, b.Endpoints(), 256, func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/Telemetry") {
			settings.Add(1)
		}
		return true
	})
	var opts []consumer.SimpleOption
	for i := range topics {
		opts = append(opts, fromEmptyTopics(b, fmt.Sprint("empty", i))...)
	}
	send(t, newProducer(t, connect(t, b.Endpoints())), "plain", "", "first")
	receive(t, newSimple(t, connect(t, addr, grpcmq.Only()), "g", "plain", opts...), 1)
	require.Less(t, int(settings.Load()), topics/3)
}

// A topic that the proxy refuses does not keep out the topics that join with it.
func TestRefusedTopicSpoilsNoOther(t *testing.T) {
	b := newProxy(t)
	addr := balance(t, b.Endpoints(), 256, func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/Telemetry") {
			return true
		}
		var head [5]byte // of the first message, which has the settings
		var first bytes.Buffer
		body := io.TeeReader(r.Body, &first)
		_, _ = io.ReadFull(body, head[:])
		_, _ = io.CopyN(io.Discard, body, int64(binary.BigEndian.Uint32(head[1:])))
		if bytes.Contains(first.Bytes(), []byte("secret")) {
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set("Grpc-Status", "7") // PERMISSION_DENIED
			return false
		}
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(&first, r.Body), r.Body}
		return true
	})
	p := newProducer(t, connect(t, b.Endpoints()))
	allowed := []string{"a", "b", "c", "d", "e"}
	opts := fromEmptyTopics(b, append(allowed, "secret")...)
	for _, topic := range allowed {
		send(t, p, topic, "", topic)
	}
	s := newSimple(t, connect(t, addr, grpcmq.Only()), "g", "plain", opts...)
	receive(t, s, len(allowed))
}
