package console

import (
	"context"
	"net/http"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/lograte"
)

// Limits of the work that pages cause in the cluster.
const (
	maxLoads     = 8 // pages at the same time; others wait. Each may decompress a body of 64 MiB.
	maxDownloads = 4 // they keep their body until the visitor has it
	loadTimeout  = 20 * time.Second
)

// page is served by Server.pageHandler.
type page struct {
	path     string
	template string
	section  string // of the navigation
	// load returns the data for the template.
	load func(context.Context, *visit) (any, error)
	// change handles the page's form, and says what it did. It is nil if there is no such form.
	change func(context.Context, *visit) (outcome, error)
}

// outcome describes a change, and links to its result.
type outcome struct{ Text, Link, Label string }

func pages() []page {
	return []page{
		{"/{$}", "overview", "overview", loadOverview, nil},
		{"/topics", "topics", "topics", loadTopics, nil},
		{"/new-topic", "topic-new", "topics", loadNothing, createTopic},
		{"/topics/{name}", "topic", "topics", loadTopic, nil},
		{"/topics/{name}/messages", "topic-messages", "topics", loadMessages, nil},
		{"/topics/{name}/tail", "topic-tail", "topics", loadRoute, nil},
		{"/topics/{name}/groups", "topic-groups", "topics", loadTopicGroups, nil},
		{"/topics/{name}/send", "topic-send", "topics", loadRoute, sendMessage},
		{"/topics/{name}/messages/{id}", "message", "topics", loadMessage, nil},
		{"/groups", "groups", "groups", loadGroups, nil},
		{"/groups/{name}", "group", "groups", loadGroup, skipMessage},
		{"/groups/{name}/members", "group-members", "groups", loadMembers, nil},
		{"/groups/{name}/dead-letters", "group-dead", "groups", loadDeadLetters, settleInGroup},
		{"/groups/{name}/reset", "group-reset", "groups", loadGroupTopics, resetOffsets},
		{"/dead-letters", "dead", "dead", loadReasons, settleByReason},
		{"/search", "search", "search", loadSearch, nil},
	}
}

// Pages returns the patterns of the paths of all pages.
func Pages() (patterns []string) {
	for _, p := range pages() {
		patterns = append(patterns, p.path)
	}
	return patterns
}

func loadNothing(context.Context, *visit) (any, error) { return nil, nil }

func (s *Server) routes() http.Handler {
	mux, failure := http.NewServeMux(), newView("error")
	handle := func(pattern string, h handler) { mux.Handle(pattern, s.visiting(h, failure)) }
	for _, p := range pages() {
		h := s.authenticated(s.pageHandler(p))
		handle("GET "+p.path, h)
		if p.change != nil {
			handle("POST "+p.path, h)
		}
	}
	handle("GET /topics/{name}/stream", s.authenticated(s.tailHandler()))
	handle("GET /topics/{name}/messages/{id}/body", s.authenticated(s.downloadBody))
	login := s.loginHandler()
	handle("GET /login", login)
	handle("POST /login", login)
	handle("POST /logout", s.logout)
	handle("GET /", func(context.Context, *visit) error { return errNoPage })
	mux.HandleFunc("GET /static/", serveStatic)
	return mux
}

// handler responds to a request, unless it returns an error.
type handler func(context.Context, *visit) error

func (s *Server) visiting(h handler, failure view) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !s.requests.Enter() {
			return // the connection is being closed
		}
		defer s.requests.Leave()
		v := &visit{w: w, r: r, log: s.cfg.Logger, session: s.sessionOf(r), status: http.StatusOK, Writable: s.cfg.Writable}
		err := r.ParseForm()
		if err != nil {
			err = badInput("cannot read the request: %v", err)
		} else {
			err = h(r.Context(), v)
		}
		if err != nil {
			p := explain(err)
			v.status, v.Problems = p.status, keep(v.Problems, func(o problem) bool { return o != p })
			v.render(failure, p)
		}
	}
}

func (s *Server) pageHandler(p page) handler {
	view := newView(p.template)
	return func(ctx context.Context, v *visit) error {
		v.Section = p.section
		data, err := s.load(ctx, p, v)
		if v.User() == "" && v.rejection != nil {
			return v.rejection // only some brokers have access control
		}
		if err == nil {
			v.render(view, data)
		}
		return err
	}
}

// load makes the change that a request asks for, and fetches the data of its page.
func (s *Server) load(ctx context.Context, p page, v *visit) (data any, err error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	if err := s.loads.Acquire(ctx, 1); err != nil {
		return nil, errBusy
	}
	defer s.loads.Release(1)
	if v.r.Method == http.MethodPost {
		if !s.cfg.Writable {
			return nil, errReadOnly
		}
		v.Done, err = p.change(ctx, v)
		v.checkups.discard()
		v.logChange(ctx, err)
		v.fail(err)
	}
	return p.load(ctx, v)
}

// logChange logs every change that had an effect. Repeated failures may be suppressed.
func (v *visit) logChange(ctx context.Context, err error) {
	if err == nil || partial(err) || v.Done.Text != "" {
		ctx = lograte.Exempt(ctx)
	}
	v.log.InfoContext(ctx, "change in the console", "user", v.User(), "from", v.r.RemoteAddr, "path", v.r.URL.Path, "done", v.Done.Text, "err", err)
}
