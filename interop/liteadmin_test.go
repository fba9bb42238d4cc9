//go:build interop

package interop

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/selector"
)

// TestLiteAdmin sets up lite topics with rmq at Apache's broker, first without its index.
func TestLiteAdmin(t *testing.T) {
	const version = "5.5.0"
	dir := javaHome(t, "lite-admin")
	c := &cluster{name: "apache " + version, apache: true, namesrv: startNamesrv(t, version), broker: freeport.Addr(t)}
	r := &rmqRunner{t: t, bin: goBuild(t, "..", "./cmd/rmq")}
	r.env = []string{"PATH=" + os.Getenv("PATH"), "NAMESRV_ADDR=" + c.namesrv, "RMQ_CONFIG=" + filepath.Join(t.TempDir(), "none")}
	start := func(store string, settings ...string) *server {
		s := startApacheBroker(t, version, dir, c, filepath.Join(dir, store), append(settings, "mappedFileSizeCommitLog=67108864")...)
		r.see("topic create Chats --type lite -q 2", "has 2 queues")
		r.do("group create gw --lite-topics-of Chats --exclusive --attribute lite.sub.client.quota=50", "Saved")
		r.do("send Chats other --lite-topic b", "Sent")
		r.do("send Chats 0 1 2 --lite-topic a", "Sent")
		return s
	}
	finds := func(line, pattern string) { r.see(line+" 2>&1 | cat", pattern) }

	plain := start("plain")
	finds("doctor gw", "lite-disabled: .* enableLmq=false and enableMultiDispatch=false")
	finds("msg list Chats --lite-topic a", "restart it with enableLmq=true")
	plain.kill(t)

	start("indexed", "enableLmq=true", "enableMultiDispatch=true").killAtEnd(t)
	r.see("msg list Chats --lite-topic a --raw", "^0\n1\n2\n$")
	r.do("tail Chats --lite-topic a --from 2 -c 1 -o json", `"offset":2,.*"liteTopic":"a".*"body":"2"`)
	r.do("group describe gw", `(?s)Chats, exclusive.*quota=50.*Online: +\?`)

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	member, err := consumer.NewStreams(c.clientAs(t, "", ""), "gw", consumer.Subscribe("Chats", selector.All(),
		consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })))
	require.NoError(t, err)
	go func() { _ = member.Run(ctx) }()
	require.NoError(t, member.Follow(ctx, "a"))
	r.see("cluster request "+c.called()+" --code 14 --field consumerGroup=gw --field 'topic=%LMQ%$Chats$a' --field queueId=0 -o json", `"offset":"3"`)
	require.NoError(t, member.Close(ctx))
	r.do("send Chats 3 4 --lite-topic a", "Sent")
	r.see("lag", `\ngw +2\+ .* Chats `)
	r.do("doctor gw --stuck-after 1ms", "No problems")
	for _, line := range []string{"group members gw", "group reset gw Chats --to latest --yes", "group delete gw --yes"} {
		finds(line, "group gw follows lite topics of Chats")
	}
	r.do("group update gw --lite-topics-of ''", "Saved")
	r.do("group delete gw --yes", "Deleted")
}
