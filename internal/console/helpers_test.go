package console

import (
	"cmp"
	"context"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const patience = 30 * time.Second

// visitor is a browser without JavaScript.
type visitor struct {
	t      *testing.T
	server *Server
	http   *http.Client
}

func start(t *testing.T, c *testbroker.Cluster, cfg Config) *visitor {
	cfg.Addr, cfg.ClientOptions = cmp.Or(cfg.Addr, "127.0.0.1:0"), append(c.ClientOptions(), cfg.ClientOptions...)
	s, err := Start(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close(context.Background())) })
	return newVisitor(t, s)
}

func newVisitor(t *testing.T, s *Server) *visitor {
	jar, err := cookiejar.New(nil)
	require.NoError(t, err)
	return &visitor{t, s, &http.Client{Jar: jar, Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}}
}

type response struct {
	*http.Response
	t    *testing.T
	html string
}

func (v *visitor) do(method, path, form string, changes ...func(*http.Request)) response {
	v.t.Helper()
	req, err := http.NewRequest(method, v.server.URL()+path, strings.NewReader(form))
	require.NoError(v.t, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for _, change := range changes {
		change(req)
	}
	resp, err := v.http.Do(req)
	require.NoError(v.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(v.t, err)
	return response{resp, v.t, string(text)}
}

func (v *visitor) get(path string) response        { return v.do(http.MethodGet, path, "") }
func (v *visitor) post(path, form string) response { return v.do(http.MethodPost, path, form) }

func (v *visitor) login(u testbroker.User) response {
	return v.post("/login", url.Values{"user": {u.Name}, "password": {u.Password}}.Encode())
}

// await reloads a page until it has a text.
func (v *visitor) await(path, text string) response {
	v.t.Helper()
	var r response
	eventually.Within(patience, eventually.Every(10*time.Millisecond), func() bool {
		r = v.get(path)
		return strings.Contains(r.text(), text)
	})
	return r.shows(text)
}

var markup = regexp.MustCompile(`(?s)^.*<main|</main>.*$|<[^>]*>`)

func (r response) text() string {
	return strings.Join(strings.Fields(html.UnescapeString(markup.ReplaceAllString(r.html, " "))), " ")
}

func (r response) has(status int, texts ...string) response {
	r.t.Helper()
	require.Equal(r.t, status, r.StatusCode, "%s: %s", r.Request.URL, r.text())
	for _, text := range texts {
		require.Contains(r.t, r.text(), text, r.Request.URL.String())
	}
	return r
}

// shows expects a page without problems.
func (r response) shows(texts ...string) response {
	r.t.Helper()
	require.False(r.t, strings.Contains(r.html, `"notice bad" role="alert"`), "%s: %s", r.Request.URL, r.text())
	return r.has(http.StatusOK, texts...)
}

// all returns the first group of each match in the HTML.
func (r response) all(pattern string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(r.html, -1) {
		found = append(found, html.UnescapeString(m[1]))
	}
	return found
}

func send(t *testing.T, c *rocketmq.Client, m rocketmq.Message) rocketmq.SendResult {
	t.Helper()
	sent, err := admin.New(c).Send(t.Context(), &m)
	require.NoError(t, err)
	return sent
}

func order(body string) rocketmq.Message {
	return rocketmq.Message{Topic: "orders", Body: []byte(body)}
}

// pathOf fills in the path of a page.
func pathOf(p page, topic, group, id string) string {
	return strings.NewReplacer("/topics/{name}", link("topics", topic), "/groups/{name}", link("groups", group), "/{id}", link(id), "{$}", "").Replace(p.path)
}
