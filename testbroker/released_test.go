package testbroker_test

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// unpackSparse unpacks an archive into a new directory, without writing its zeros.
func unpackSparse(t *testing.T, archive string) string {
	dir := t.TempDir()
	f, err := os.Open(archive)
	require.NoError(t, err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	require.NoError(t, err)
	buf := make([]byte, 64<<10)
	for files := tar.NewReader(z); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		require.NoError(t, err)
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			require.NoError(t, os.MkdirAll(path, 0o755))
			continue
		}
		out, err := os.Create(path)
		require.NoError(t, err)
		for at := int64(0); at < h.Size && err == nil; at += int64(len(buf)) {
			part := buf[:min(int64(len(buf)), h.Size-at)]
			if _, err = io.ReadFull(files, part); err == nil && !mfile.AllZero(part) {
				_, err = out.WriteAt(part, at)
			}
		}
		require.NoError(t, errors.Join(err, out.Truncate(h.Size), out.Close()))
	}
}

// clockOf returns a clock that stands just after the time at which an archive was written.
func clockOf(t *testing.T, dir string) testbroker.Option {
	text, err := os.ReadFile(filepath.Join(dir, "written"))
	require.NoError(t, err)
	written, err := time.Parse(time.RFC3339, strings.TrimSpace(string(text)))
	require.NoError(t, err)
	return testbroker.ManualClock(written.Add(time.Second))
}

// releasedNames checks that messages are as testdata/released/write.go has sent them, and returns their names.
func releasedNames(t *testing.T, msgs []*rocketmq.MessageView) (names []string) {
	t.Helper()
	for _, m := range msgs {
		name := m.Keys[0]
		require.Equal(t, name+strings.Repeat(".", 5000*strings.Count(name, "compressed")), string(m.Body))
		require.Equal(t, "tag", m.Tag)
		require.Equal(t, name, m.Properties.Get("name"))
		names = append(names, name)
	}
	return names
}

// The stores that released commits have written open with all their content.
func TestStoresOfReleases(t *testing.T) {
	checkReleasedStores(t,
		"d754f46-stopped", "d754f46-killed", "d754f46-broadcast", "d754f46-dir",
		"ff79a79-stopped", "ff79a79-killed", "ff79a79-broadcast", "ff79a79-dir", "ff79a79-group",
		"9a398a79-stopped", "9a398a79-killed", "9a398a79-broadcast", "9a398a79-dir", "9a398a79-group")
}

// So do the stores of later releases.
func TestStoresOfLaterReleases(t *testing.T) {
	slow.Test(t)
	checkReleasedStores(t,
		"49aa1346-stopped", "49aa1346-killed", "49aa1346-broadcast", "49aa1346-dir", "49aa1346-group",
		"5a47fc25-stopped", "5a47fc25-killed", "5a47fc25-broadcast", "5a47fc25-dir", "5a47fc25-group",
		"61f2affa-stopped", "61f2affa-killed", "61f2affa-broadcast", "61f2affa-dir", "61f2affa-group")
}

// Zero bytes that a killed release has left in properties are the sender's, with a checksum and without.
func TestZerosInStoresOfReleases(t *testing.T) {
	slow.Test(t)
	for _, release := range []string{"49aa1346", "5a47fc25", "61f2affa"} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			dir := unpackSparse(t, filepath.Join("testdata", "released", release+"-zeros.tar.gz"))
			b := testbroker.New(t, testbroker.Dir(dir), clockOf(t, dir))
			zeros := 0
			for _, m := range b.Messages("zeros") {
				zeros += strings.Count(m.Properties.Get("name"), "\x00")
			}
			require.Equal(t, 1024+8192*8, zeros)
			require.Len(t, b.Messages("zeros"), 1+8192)
			require.Len(t, b.Messages("later"), 20)
		})
	}
}

func checkReleasedStores(t *testing.T, archives ...string) {
	for _, name := range archives {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, kind, _ := strings.Cut(name, "-")
			dir, ctx := unpackSparse(t, filepath.Join("testdata", "released", name+".tar.gz")), t.Context()
			opts := []testbroker.Option{testbroker.Dir(dir), clockOf(t, dir)}
			var login []rocketmq.Option
			if kind == "group" {
				opts = append(opts, testbroker.Elected(3), testbroker.Users(testbroker.User{Name: "root", Password: "root-password", Super: true}))
				login = append(login, testbroker.User{Name: "ann", Password: "ann-password"}.Credentials())
			}
			b := testbroker.New(t, opts...)
			cl := b.Client(t, login...)
			has := func(topic string, want ...string) {
				t.Helper()
				got := releasedNames(t, b.Messages(topic))
				if kind == "killed" { // progress was not saved, so deliveries repeat
					got = slices.Compact(slices.Sorted(slices.Values(got)))
				}
				require.ElementsMatch(t, want, got, topic)
			}
			found, err := admin.New(cl).MessagesByKey(ctx, "orders", "compressed", admin.Period{})
			require.NoError(t, err)
			require.Equal(t, []string{"compressed"}, releasedNames(t, found))
			orders := []string{"plain", "compressed", "dead", "retried", "retry-waiting"}
			if kind == "broadcast" {
				has("orders", orders...)
				return
			}
			orders = append(orders, "level-due", "timer-due", "committed")
			has("orders", orders...)
			has("%RETRY%billing", "retried")
			has("%DLQ%billing", "dead")
			require.Equal(t, 1, b.Undecided())
			if kind != "killed" {
				require.Equal(t, 3, b.Delayed())
				for _, m := range b.Messages("orders") {
					offset, _ := b.Offset("billing", m.Queue)
					require.Greater(t, offset, m.Offset)
				}
			}

			p, err := txn.NewProducer(cl, "shop", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil },
				txn.WithTopics("orders"))
			require.NoError(t, err)
			defer func() { require.NoError(t, p.Close(ctx)) }()
			require.Eventually(t, func() bool {
				b.CheckTransactions()
				return b.Undecided() == 0
			}, 20*time.Second, 10*time.Millisecond)
			b.Advance(3 * time.Hour)
			has("orders", append(orders, "undecided", "level-waiting", "timer-waiting")...)
			has("%RETRY%billing", "retried", "retry-waiting")
		})
	}
}

// Dead letters keep their reasons and marks, and a broadcast consumer its offsets.
func TestConsumersOfReleases(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"9a398a79", "49aa1346", "5a47fc25", "61f2affa"} {
		t.Run(release, func(t *testing.T) { checkReleasedConsumers(t, release) })
	}
}

func checkReleasedConsumers(t *testing.T, release string) {
	dir, ctx := unpackSparse(t, filepath.Join("testdata", "released", release+"-consumers.tar.gz")), t.Context()
	b := testbroker.New(t, testbroker.Dir(dir), clockOf(t, dir))
	type marks struct {
		reason            string
		resent, discarded bool
	}
	letters := map[string]marks{}
	for l, err := range admin.New(b.Client(t)).DeadLetters(ctx, "shipping", admin.Range{}) {
		require.NoError(t, err)
		require.False(t, l.ResentUnknown)
		letters[string(l.Body)] = marks{l.DeadLetterReason(), l.Resent, l.Discarded}
	}
	require.Equal(t, map[string]marks{
		"pending":   {reason: "dead letter: no address for pending"},
		"resent":    {reason: "dead letter: no address for resent", resent: true},
		"discarded": {reason: "dead letter: no address for discarded", discarded: true},
	}, letters)

	ends := map[rocketmq.Queue]int64{}
	for _, m := range b.Messages("parcels") {
		ends[m.Queue] = m.Offset + 1
	}
	require.Len(t, ends, 2)
	offsets, err := consumer.FileOffsets(filepath.Join(dir, "offsets")).Load(ctx, "cache|eu", slices.Collect(maps.Keys(ends)))
	require.NoError(t, err)
	require.Equal(t, ends, offsets)
}

// A group keeps the list of its finished messages, and the mark that shows whether its offset still counts.
func TestMarksAndFinishedMessagesOfReleases(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	dir := unpackSparse(t, filepath.Join("testdata", "released", "61f2affa-finished.tar.gz"))
	offsetFile := filepath.Join("broker-a", "config", "consumerOffset.json")
	offsets, err := os.ReadFile(filepath.Join(dir, offsetFile))
	require.NoError(t, err)
	handled := func(b *testbroker.Cluster) (all []int64) {
		var mu sync.Mutex
		member := newPush(t, b.Client(t), "packing", "boxes", func(_ context.Context, m *rocketmq.MessageView) error {
			mu.Lock()
			defer mu.Unlock()
			all = append(all, m.Offset)
			return nil
		})
		b.Run(t, member)
		require.NoError(t, b.WaitIdle(t.Context()))
		require.NoError(t, member.Close(t.Context()))
		return all
	}
	require.ElementsMatch(t, []int64{2, 4}, handled(testbroker.New(t, testbroker.Dir(dir), clockOf(t, dir))))

	// At a broker that has other messages at these offsets, the group skips none.
	other := t.TempDir()
	b := testbroker.New(t, testbroker.Dir(other), clockOf(t, dir), testbroker.Topic("boxes", 1))
	p := newProducer(t, b)
	for range 6 {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "boxes", Body: []byte("new")})
		require.NoError(t, err)
	}
	require.NoError(t, p.Close(t.Context()))
	require.NoError(t, b.Close(t.Context()))
	require.NoError(t, os.WriteFile(filepath.Join(other, offsetFile), offsets, 0o644))
	require.ElementsMatch(t, []int64{0, 1, 2, 3, 4, 5}, handled(testbroker.New(t, testbroker.Dir(other), clockOf(t, dir))))
}

// Lite topics keep their messages and offsets, and their group continues where it has stopped.
func TestLiteTopicsOfReleases(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for _, release := range []string{"49aa1346", "5a47fc25", "61f2affa"} {
		t.Run(release, func(t *testing.T) { checkReleasedLiteTopics(t, release) })
	}
}

func checkReleasedLiteTopics(t *testing.T, release string) {
	dir, ctx := unpackSparse(t, filepath.Join("testdata", "released", release+"-lite.tar.gz")), t.Context()
	b := testbroker.New(t, testbroker.Dir(dir), clockOf(t, dir))
	cl := b.Client(t)
	a := admin.New(cl)
	group, err := a.Group(ctx, "gateways")
	require.NoError(t, err)
	require.Equal(t, "chats", group.LiteParent)
	require.True(t, group.Exclusive)

	describe := func(m *rocketmq.MessageView) string { return fmt.Sprintf("%d %s", m.Offset, m.Body) }
	stored := map[string][]string{}
	names := []string{"begun", "done", "unread"}
	p, err := producer.New(cl)
	require.NoError(t, err)
	for _, name := range names {
		_, err := p.Send(ctx, &rocketmq.Message{Topic: "chats", LiteTopic: name, Body: []byte("new")})
		require.NoError(t, err)
		for m, err := range a.Read(ctx, "chats", admin.Range{LiteTopic: name}) {
			require.NoError(t, err)
			stored[name] = append(stored[name], describe(m))
		}
	}
	require.Equal(t, map[string][]string{
		"begun":  {"0 first", "1 second", "2 third", "3 new"},
		"done":   {"0 first", "1 new"},
		"unread": {"0 first", "1 new"},
	}, stored)

	received := make(chan *rocketmq.MessageView, 8) // all that is stored
	member, err := consumer.NewStreams(cl, "gateways",
		consumer.Subscribe("chats", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			received <- m
			return nil
		})))
	require.NoError(t, err)
	b.Run(t, member)
	require.NoError(t, member.Follow(ctx, names...))
	handled := map[string][]string{}
	for unfinished := len(names); unfinished > 0; {
		select {
		case m := <-received:
			handled[m.LiteTopic] = append(handled[m.LiteTopic], describe(m))
			if string(m.Body) == "new" {
				unfinished--
			}
		case <-time.After(20 * time.Second):
			t.Fatalf("the group has only handled %v", handled)
		}
	}
	require.Equal(t, map[string][]string{
		"begun":  {"2 third", "3 new"},
		"done":   {"1 new"},
		"unread": {"0 first", "1 new"},
	}, handled)
}
