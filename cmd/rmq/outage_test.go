package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/console"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// outageScene is a cluster of two brokers. The topic orders is on both. The topic refunds, the dead letters of
// billing and the message with the id are only on broker-b.
type outageScene struct {
	shell
	cluster *testbroker.Cluster
	admin   *admin.Client
	id      string
	console string
	browser *http.Client
	killed  bool
}

// outageTimeout is the request timeout.
const outageTimeout = time.Second

func newOutageScene(t *testing.T) *outageScene {
	root := testbroker.User{Name: "root", Password: "secret", Super: true}
	c := testbroker.New(t, testbroker.Brokers(2), testbroker.Topic("orders", 1), testbroker.Topic("copies", 1), testbroker.Topic("old", 1), testbroker.Users(root))
	s := &outageScene{shell: newShell(t), cluster: c}
	s.env["NAMESRV_ADDR"], s.env["RMQ_ACCESS_KEY"], s.env["RMQ_SECRET_KEY"] = c.NameServers()[0], root.Name, root.Password
	cl := c.Client(t, root.Credentials(), rocketmq.WithRequestTimeout(outageTimeout))
	s.admin = admin.New(cl)
	p, err := producer.New(cl)
	require.NoError(t, err)
	send := func(topic, broker string) {
		sent, err := p.Send(t.Context(), &rocketmq.Message{Topic: topic, Keys: []string{"k"}, ShardingKey: broker, Body: []byte("x")},
			producer.To(rocketmq.Queue{Topic: topic, Broker: broker}))
		require.NoError(t, err)
		if topic == "orders" {
			s.id = sent.MessageID
		}
	}
	send("orders", "broker-a")
	send("orders", "broker-b")
	s.ok(fmt.Sprint("cluster request broker-b --field topic=refunds --field defaultTopic=TBW102 --field readQueueNums=1 --field writeQueueNums=1 ",
		"--field perm=6 --field topicFilterType=SINGLE_TAG --field order=false --code ", wire.ReqUpdateAndCreateTopic))
	s.until("topic route refunds", exitOK)
	send("refunds", "broker-b")
	s.ok("group create billing")
	s.ok("group create old")
	s.ok("group reset billing orders --to earliest --yes")
	s.ok("msg skip billing orders --broker broker-b --queue 0 --offset 0 --yes")
	s.until("dlq list billing", exitOK)
	c.Run(t, newBillingOf(t, c.Client(t, root.Credentials()), "orders", selector.All()))
	require.NoError(t, c.WaitIdle(t.Context()))
	t.Cleanup(func() { // for the consumer to close
		if s.killed {
			c.Restart("broker-b")
		} else {
			c.Thaw("broker-b")
		}
	})
	s.ok("acl grant root Topic:orders Pub")

	server, err := console.Start(t.Context(), console.Config{
		Addr: "127.0.0.1:0", Writable: true, ClientOptions: append(c.ClientOptions(), rocketmq.WithRequestTimeout(outageTimeout)),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, server.Close(context.Background())) })
	jar, _ := cookiejar.New(nil)
	s.console, s.browser = server.URL(), &http.Client{Jar: jar, Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := s.browser.PostForm(s.console+"/login", url.Values{"user": {root.Name}, "password": {root.Password}})
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	return s
}

// until repeats a command until it has an exit code.
func (s shell) until(line string, want int) {
	s.t.Helper()
	var code int
	var stderr string
	eventually.Within(patience, eventually.Every(20*time.Millisecond), func() bool {
		code, stderr = s.exec(s.t.Context(), rootCommand(), line, io.Discard)
		return code == want
	})
	require.Equal(s.t, want, code, "rmq %s\n%s", line, stderr)
}

// answer is how something has presented its result.
type answer struct {
	complete bool   // as a success, or as "there is none"
	text     string // what the user or the program gets to see
}

// question is a row of the table.
type question struct {
	name string // "rmq lag", "page /groups" or "admin.Lag"; there may be several of one name
	ask  func(context.Context, *outageScene) answer
	// routeOnly is set for what only repeats the name servers. That is complete as long as they list the broker.
	routeOnly bool
}

// askUntil repeats a question, because on a busy machine the servers that are well may miss the timeout, too.
func (s *outageScene) askUntil(q question, enough func(answer) bool) (a answer) {
	eventually.Within(patience, eventually.Every(time.Millisecond), func() bool {
		a = q.ask(s.t.Context(), s)
		return enough(a)
	})
	return a
}

func commandQuestion(name, rest string) question {
	return question{name: "rmq " + name, ask: func(ctx context.Context, s *outageScene) answer {
		var out strings.Builder
		line := strings.NewReplacer("ID", s.id, "FILE", filepath.Join(s.t.TempDir(), "out.jsonl")).Replace(name + " " + rest)
		code, stderr := s.exec(ctx, rootCommand(), fmt.Sprint(line, " --timeout ", outageTimeout), &out)
		complete := code == exitOK || code == exitNotFound
		if name == "tail" { // it has no end, and reports problems as they come
			complete = stderr == ""
		}
		var doc []struct{ Partial bool }
		if json.Unmarshal([]byte(out.String()), &doc) == nil && len(doc) > 0 && !doc[0].Partial { // a pipe hides the exit code
			complete = true
		}
		return answer{complete, fmt.Sprintf("%s%s(exit code %d of rmq %s)", &out, stderr, code, strings.ReplaceAll(line, "broker-b", "B"))}
	}}
}

func pageQuestion(pattern, path string) question {
	return question{name: "page " + pattern, ask: func(_ context.Context, s *outageScene) answer {
		resp, err := s.browser.Get(s.console + strings.ReplaceAll(path, "ID", s.id))
		if err != nil {
			return answer{false, err.Error()}
		}
		defer resp.Body.Close()
		html, _ := io.ReadAll(resp.Body)
		_, text, _ := strings.Cut(string(html), "<main")
		text, _, _ = strings.Cut(text, "</main>")
		_, problems, noted := strings.Cut(text, `"notice bad" role="alert"`)
		if noted {
			text, _, _ = strings.Cut(problems, `data-live`)
		}
		return answer{resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusOK && !noted, path + ": " + text}
	}}
}

func methodQuestion(name string, call func(ctx context.Context, a *admin.Client, id string) error) question {
	return question{name: "admin." + name, ask: func(ctx context.Context, s *outageScene) answer {
		err := call(ctx, s.admin, s.id)
		none := errors.Is(err, rocketmq.ErrNotFound) || errors.Is(err, rocketmq.ErrTopicNotFound)
		if name == "Route" { // it says both, for programs that then create the topic
			none = none && !errors.Is(err, admin.ErrBrokerMissing)
		}
		return answer{err == nil || none, fmt.Sprint(err)}
	}}
}

func routeOnly(q question) question {
	q.routeOnly = true
	return q
}

func failureOf[T any](_ T, err error) error { return err }

// firstFailure returns the first error among n items.
func firstFailure[T any](n int, items iter.Seq2[T, error]) error {
	for _, err := range items {
		if n--; err != nil || n == 0 {
			return err
		}
	}
	return nil
}

func outageQuestions() (all []question) {
	for _, topic := range []string{"orders", "refunds"} {
		all = append(all,
			commandQuestion("topic describe", topic),
			routeOnly(commandQuestion("topic route", topic+" -o json")),
			commandQuestion("topic selector", topic),
			commandQuestion("topic export", topic),
			commandQuestion("topic export", topic+" FILE"),
			commandQuestion("topic export", topic+" --count 1"),
			commandQuestion("msg find", topic+" k"),
			commandQuestion("msg list", topic),
			commandQuestion("msg list", topic+" --count 1"),
			commandQuestion("msg list", topic+" --last 1"),
			commandQuestion("msg list", topic+" --broker broker-b"),
			commandQuestion("msg list", topic+" --queue 0 --broker broker-b"),
			commandQuestion("tail", topic+" --from earliest --count 1"),
			commandQuestion("top", topic+" --once"),
			pageQuestion("/topics/{name}", "/topics/"+topic),
			pageQuestion("/topics/{name}/messages", "/topics/"+topic+"/messages"),
			pageQuestion("/topics/{name}/messages", "/topics/"+topic+"/messages?queue=broker-b/0"),
			routeOnly(pageQuestion("/topics/{name}/tail", "/topics/"+topic+"/tail")),
			routeOnly(pageQuestion("/topics/{name}/send", "/topics/"+topic+"/send")),
			pageQuestion("/topics/{name}/groups", "/topics/"+topic+"/groups"),
			pageQuestion("/search", "/search?q=k&topic="+topic),
			methodQuestion("Arrivals", func(ctx context.Context, a *admin.Client, _ string) error {
				return failureOf(a.Arrivals(ctx, topic, []time.Time{time.Now().Add(-time.Hour)}))
			}),
			methodQuestion("MessagesByKey", func(ctx context.Context, a *admin.Client, _ string) error {
				return failureOf(a.MessagesByKey(ctx, topic, "k", admin.Period{}))
			}),
			methodQuestion("Read", func(ctx context.Context, a *admin.Client, _ string) error {
				return firstFailure(-1, a.Read(ctx, topic, admin.Range{}))
			}),
			methodQuestion("Tail", func(ctx context.Context, a *admin.Client, _ string) error {
				return firstFailure(1, a.Tail(ctx, topic, admin.Range{From: rocketmq.Earliest()}))
			}),
			routeOnly(methodQuestion("Route", func(ctx context.Context, a *admin.Client, _ string) error {
				r, err := a.Route(ctx, topic)
				return errors.Join(err, missingFrom(r, "Missing"))
			})),
			methodQuestion("Topic", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.Topic(ctx, topic)) }),
			methodQuestion("TopicGroups", func(ctx context.Context, a *admin.Client, _ string) error {
				return failureOf(a.TopicGroups(ctx, topic))
			}),
			methodQuestion("TopicStats", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.TopicStats(ctx, topic)) }),
		)
	}
	return append(all,
		commandQuestion("lag", "-o json"),
		commandQuestion("lag", "billing"),
		commandQuestion("doctor", ""),
		commandQuestion("doctor", "billing"),
		commandQuestion("top", "--once"),
		commandQuestion("topic list", "-o json"),
		commandQuestion("group list", "-o json"),
		commandQuestion("group describe", "billing"),
		commandQuestion("group members", "billing -o json"),
		commandQuestion("group reset", "billing orders --to earliest --dry-run -o json"),
		commandQuestion("group reset", "billing orders --to earliest --queue 0 --broker broker-b --dry-run"),
		commandQuestion("group skip", "billing orders --dry-run"),
		commandQuestion("group clone", "billing orders --to other --dry-run"),
		commandQuestion("group move-retries", "billing"),
		commandQuestion("msg get", "ID"),
		commandQuestion("msg get", "ID --topic orders"),
		commandQuestion("msg history", "ID"),
		commandQuestion("dlq reasons", ""),
		commandQuestion("dlq reasons", "billing"),
		commandQuestion("dlq list", "billing"),
		commandQuestion("dlq list", "billing --count 1"),
		commandQuestion("dlq resend", "billing --all --dry-run"),
		commandQuestion("dlq discard", "billing --all --dry-run"),
		commandQuestion("cluster list", "-o json"),
		commandQuestion("cluster status", ""),
		commandQuestion("cluster status", "broker-b"),
		commandQuestion("cluster config get", "broker-b"),
		commandQuestion("cluster replicas", "broker-b"),
		commandQuestion("acl user list", "-o json"),
		commandQuestion("acl list", ""),

		pageQuestion("/{$}", "/"),
		pageQuestion("/topics", "/topics"),
		pageQuestion("/topics/{name}/messages/{id}", "/topics/orders/messages/ID"),
		pageQuestion("/groups", "/groups"),
		pageQuestion("/groups/{name}", "/groups/billing"),
		pageQuestion("/groups/{name}/members", "/groups/billing/members"),
		pageQuestion("/groups/{name}/dead-letters", "/groups/billing/dead-letters"),
		pageQuestion("/groups/{name}/reset", "/groups/billing/reset"),
		pageQuestion("/dead-letters", "/dead-letters"),
		pageQuestion("/dead-letters", "/dead-letters?group=billing"),
		pageQuestion("/search", "/search"),
		pageQuestion("/search", "/search?q=ID"),

		methodQuestion("BrokerConfig", func(ctx context.Context, a *admin.Client, _ string) error {
			return failureOf(a.BrokerConfig(ctx, "broker-b"))
		}),
		methodQuestion("Cluster", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.Cluster(ctx)) }),
		methodQuestion("StrandedRetries", func(ctx context.Context, a *admin.Client, _ string) error {
			return failureOf(a.StrandedRetries(ctx, "billing"))
		}),
		methodQuestion("MoveRetries", func(ctx context.Context, a *admin.Client, _ string) error {
			return failureOf(a.MoveRetries(ctx, "billing"))
		}),
		methodQuestion("Connections", func(ctx context.Context, a *admin.Client, _ string) error {
			return failureOf(a.Connections(ctx, "billing"))
		}),
		methodQuestion("DeadLetterReasons", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.DeadLetterReasons(ctx)) }),
		methodQuestion("DeadLetterReasons", func(ctx context.Context, a *admin.Client, _ string) error {
			return failureOf(a.DeadLetterReasons(ctx, "billing"))
		}),
		methodQuestion("DeadLetters", func(ctx context.Context, a *admin.Client, _ string) error {
			return firstFailure(-1, a.DeadLetters(ctx, "billing", admin.Range{}))
		}),
		methodQuestion("Diagnose", func(ctx context.Context, a *admin.Client, _ string) error {
			return failureOf(a.Diagnose(ctx, "billing", admin.DiagnoseOptions{}))
		}),
		methodQuestion("Diagnoses", func(ctx context.Context, a *admin.Client, _ string) error {
			return failureOf(a.Diagnoses(ctx, admin.DiagnoseOptions{}))
		}),
		methodQuestion("GivenUpTransactions", func(ctx context.Context, a *admin.Client, _ string) error {
			return failureOf(a.GivenUpTransactions(ctx, "", admin.Period{}, 0))
		}),
		methodQuestion("Group", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.Group(ctx, "billing")) }),
		methodQuestion("Groups", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.Groups(ctx)) }),
		methodQuestion("GroupSummaries", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.GroupSummaries(ctx)) }),
		methodQuestion("History", func(ctx context.Context, a *admin.Client, id string) error {
			return failureOf(a.History(ctx, "orders", id))
		}),
		methodQuestion("Lag", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.Lag(ctx, "billing")) }),
		methodQuestion("Lags", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.Lags(ctx)) }),
		methodQuestion("Members", func(ctx context.Context, a *admin.Client, _ string) error {
			return failureOf(a.Members(ctx, "billing"))
		}),
		methodQuestion("MessageByID", func(ctx context.Context, a *admin.Client, id string) error {
			return failureOf(a.MessageByID(ctx, "", id))
		}),
		methodQuestion("Permissions", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.Permissions(ctx, "")) }),
		methodQuestion("Replicas", func(ctx context.Context, a *admin.Client, _ string) error {
			all, err := a.Replicas(ctx, "broker-b")
			if err == nil && all[0].Err != nil {
				return fmt.Errorf("broker-b: %w", all[0].Err)
			}
			return err
		}),
		methodQuestion("Topics", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.Topics(ctx)) }),
		methodQuestion("User", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.User(ctx, "root")) }),
		methodQuestion("Users", func(ctx context.Context, a *admin.Client, _ string) error { return failureOf(a.Users(ctx)) }),
	)
}

// outageChanges must not claim to be done. They only run during the outage.
func outageChanges() []question {
	return []question{
		commandQuestion("topic create", "fresh"),
		commandQuestion("topic update", "copies --queues 1"),
		commandQuestion("topic copy", "orders copies"),
		commandQuestion("topic delete", "refunds --yes"),
		commandQuestion("topic delete", "old --yes"),
		commandQuestion("group create", "fresh"),
		commandQuestion("group update", "billing --max-retries 3"),
		commandQuestion("group change-protocol", "old --to grpc"),
		commandQuestion("group delete", "old --yes"),
		commandQuestion("msg recheck", "orders --yes"),
		commandQuestion("msg recall", "ID --yes"),
		commandQuestion("msg skip", "billing orders --queue 0 --offset 0 --broker broker-b --yes"),
		commandQuestion("cluster config set", "broker-b brokerPermission=6"),
		commandQuestion("acl revoke", "root Topic:orders --yes"),
	}
}

// notQuestions has what the table leaves out: it is about no broker or about one that the caller names,
// it produces or consumes, or it makes a change on the same path as one in outageChanges.
var notQuestions = strings.Split("rmq send,rmq request,rmq consume,rmq bench,rmq proxy,rmq topic import,rmq cluster promote,rmq cluster handover,"+
	"rmq cluster members,rmq cluster forget,rmq cluster request,rmq acl user create,rmq acl user update,rmq acl user password,rmq acl user delete,rmq acl grant,page /new-topic,"+
	"admin.AddMember,admin.RemoveMember,admin.Promote,admin.Handover,admin.ElectionStatus,admin.Do,admin.Send,admin.ExpectBrokers,admin.ForgetBroker,"+
	"admin.CreateTopic,admin.UpdateTopic,admin.DeleteTopic,admin.SetGroup,admin.SetGroupAttributes,admin.StartGroup,admin.DeleteGroup,admin.ResetOffset,admin.SkipBacklog,admin.CloneOffset,"+
	"admin.ChangeProtocol,admin.SkipMessage,admin.SkipAhead,admin.RecheckTransaction,admin.Resend,admin.ResendSelected,admin.Discard,admin.SetBrokerConfig,admin.CreateUser,admin.UpdateUser,admin.SetPassword,"+
	"admin.DeleteUser,admin.Grant,admin.Revoke,admin.DryRun", ",")

func TestOutageTableIsWhole(t *testing.T) {
	var names []string
	var walk func(prefix string, commands []command)
	walk = func(prefix string, commands []command) {
		for _, c := range commands {
			name := prefix + " " + strings.Fields(c.use)[0]
			if walk(name, c.sub); c.run != nil {
				names = append(names, name)
			}
		}
	}
	walk("rmq", rootCommand().sub)
	for _, pattern := range console.Pages() {
		names = append(names, "page "+pattern)
	}
	for m := range reflect.TypeFor[*admin.Client]().Methods() {
		names = append(names, "admin."+m.Name)
	}
	asked := rows(append(outageQuestions(), outageChanges()...), func(q question) string { return q.name })
	for _, name := range names {
		leftOut := slices.ContainsFunc(notQuestions, func(not string) bool { return strings.HasPrefix(name+" ", not+" ") })
		assert.True(t, leftOut || slices.Contains(asked, name), "add %s to outageQuestions", name)
	}
}

// Nothing presents its answer as complete while one of two brokers is out, and everything names that broker.
func TestOutage(t *testing.T) {
	slow.Test(t)
	for name, outage := range map[string]func(s *outageScene){
		"hangs": func(s *outageScene) { s.cluster.Freeze("broker-b") },
		"is dead": func(s *outageScene) {
			s.cluster.Partition("broker-b") // so that the name servers do not notice
			s.cluster.Kill("broker-b")
			s.killed = true
			s.t.Cleanup(func() { s.cluster.Heal("broker-b") })
		},
		"has left": func(s *outageScene) {
			s.cluster.Kill("broker-b")
			s.killed = true
			s.until("topic route orders", exitPartial)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, left := newOutageScene(t), name == "has left"
			for _, q := range outageQuestions() {
				a := s.askUntil(q, func(a answer) bool { return a.complete })
				require.True(t, a.complete, "%s before the outage: %s", q.name, a.text)
			}
			outage(s)
			check := func(q question) {
				a := s.askUntil(q, func(a answer) bool {
					return a.complete || (!q.routeOnly || left) && strings.Contains(a.text, "broker-b")
				})
				if q.routeOnly && !left {
					assert.True(t, a.complete, "%s: %s", q.name, a.text)
				} else if assert.False(t, a.complete, "%s: %s", q.name, a.text) {
					assert.Contains(t, a.text, "broker-b", q.name)
				}
			}
			var others sync.WaitGroup
			turns := make(chan struct{}, 32)
			for _, q := range append(outageQuestions(), outageChanges()...) {
				others.Go(func() {
					turns <- struct{}{}
					defer func() { <-turns }()
					check(q)
				})
			}
			others.Wait()
		})
	}
}
