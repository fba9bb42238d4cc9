// Package outboxhttp lets a person on call inspect and repair the outbox of package [sqlmq] with curl.
//
//	GET  /                     the topics that have messages, and why they wait
//	GET  /messages?SELECTION   the oldest 100 messages, or limit=N up to 10,000, without their bodies
//	GET  /parked               likewise the parked ones of all topics
//	POST /retry?SELECTION      try those now that are parked or have failed
//	POST /discard?SELECTION    delete them
//	POST /redirect?SELECTION&to=TOPIC
//	GET  /timers               the topics that have timers
//	GET  /timers?SELECTION     the next 100 timers, or limit=N up to 10,000, without their bodies
//	POST /cancel?SELECTION     delete those timers
//
// A selection is id=ID, topic=TOPIC, or topic=TOPIC&shardingKey=KEY. For timers, which need a store with [sqlmq.WithTimers],
// it may also be topic=TOPIC&key=KEY. Parameters may also be in the body
// of a form. Empty, repeated and unknown ones are refused, so a mistake does not select more.
//
// Answers are JSON. A failure has the key "error", and the status 400 for a wrong request, 404 if
// a repair finds no message, and otherwise 500. A repair reports the number of messages that it has
// changed as "changed", also after a failure.
package outboxhttp

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/base/hostcheck"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

// Handler returns the handler for the outbox of s. It looks only at the last element of the path, so it
// can be mounted below any prefix that ends with a slash.
//
// It does not authenticate: serve it on a private port, or behind your own middleware. It refuses
// repairs that a browser sends from another origin.
//
// To prevent DNS rebinding, it responds with the status 421 unless the request's host is an IP address,
// localhost, the name of this machine, or one of hosts. Pass those without a port.
func Handler(s *sqlmq.Store, hosts ...string) http.Handler {
	return http.NewCrossOriginProtection().Handler(handler{s, hostcheck.Local(hosts...)})
}

const usage = "use GET /, /messages, /parked or /timers, or POST /retry, /discard, /redirect or /cancel, without a slash after the name"

type handler struct {
	store *sqlmq.Store
	hosts hostcheck.Names
}

// object is a JSON object.
type object = map[string]any

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !h.hosts.Allow(r.Host) {
		reply(w, http.StatusMisdirectedRequest, object{"error": "this host name is not known; use the IP address, or pass the name to outboxhttp.Handler"})
		return
	}
	action, method := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:], http.MethodGet
	var serve func(r *http.Request, answer object) error
	switch action {
	case "":
		serve = h.topics
	case "messages", "parked":
		serve = func(r *http.Request, answer object) error { return h.messages(r, action == "parked", answer) }
	case "retry", "discard", "redirect":
		method, serve = http.MethodPost, func(r *http.Request, answer object) error { return h.repair(r, action, answer) }
	case "timers":
		serve = h.timers
	case "cancel":
		method, serve = http.MethodPost, h.cancel
	default:
		reply(w, http.StatusNotFound, object{"error": usage})
		return
	}
	if r.Method != method {
		w.Header().Set("Allow", method)
		reply(w, http.StatusMethodNotAllowed, object{"error": usage})
		return
	}
	answer, status := object{}, http.StatusOK
	if err := serve(r, answer); err != nil {
		answer["error"], status = errtext.Redact(err.Error()), http.StatusInternalServerError
		if _, ok := errors.AsType[badRequest](err); ok || errors.Is(err, rocketmq.ErrInvalidOption) || errors.Is(err, rocketmq.ErrInvalidMessage) {
			status = http.StatusBadRequest
		} else if errors.Is(err, rocketmq.ErrNotFound) {
			status = http.StatusNotFound
		}
	}
	reply(w, status, answer)
}

func reply(w http.ResponseWriter, status int, answer object) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	_ = e.Encode(answer) // the client is gone
}

type badRequest string

func (e badRequest) Error() string { return string(e) }

func parameters(r *http.Request, allowed ...string) (url.Values, error) {
	if err := r.ParseForm(); err != nil {
		return nil, badRequest(err.Error())
	}
	if r.Body != nil {
		if n, _ := io.CopyN(io.Discard, r.Body, 1); n > 0 {
			return nil, badRequest("the body must be empty, or the form of a POST")
		}
	}
	for name, values := range r.Form {
		if !slices.Contains(allowed, name) {
			return nil, badRequest(fmt.Sprintf("the parameter %q is not one of %v", name, allowed))
		} else if len(values) != 1 || values[0] == "" {
			return nil, badRequest("the parameter " + name + " is empty or repeated")
		}
	}
	return r.Form, nil
}

func selection(r *http.Request, also ...string) (sqlmq.Selection, error) {
	p, err := parameters(r, append([]string{"id", "topic", "shardingKey"}, also...)...)
	switch {
	case err != nil:
		return sqlmq.Selection{}, err
	case p.Has("key") && (!p.Has("topic") || p.Has("id") || p.Has("shardingKey")):
		return sqlmq.Selection{}, badRequest("select timers by id, by topic, by topic and key, or by topic and shardingKey")
	case p.Has("id") == p.Has("topic"), p.Has("id") && p.Has("shardingKey"):
		return sqlmq.Selection{}, badRequest("select messages by id, by topic, or by topic and shardingKey")
	case p.Has("key"): // only if the caller allows it
		return sqlmq.ByTimerKey(p.Get("topic"), p.Get("key")), nil
	case p.Has("id"):
		return sqlmq.ByID(p.Get("id")), nil
	case p.Has("shardingKey"):
		return sqlmq.ByShardingKey(p.Get("topic"), p.Get("shardingKey")), nil
	}
	return sqlmq.ByTopic(p.Get("topic")), nil
}

func limitOf(r *http.Request) (int, error) {
	if !r.Form.Has("limit") {
		return 100, nil
	}
	limit, err := strconv.Atoi(r.Form.Get("limit"))
	if err != nil || limit < 1 || limit > 10_000 {
		return 0, badRequest("limit must be between 1 and 10000")
	}
	return limit, nil
}

type topic struct {
	Topic      string  `json:"topic"`
	Backlog    int64   `json:"backlog"`
	AgeSeconds float64 `json:"ageSeconds"`
	Failing    int64   `json:"failing"`
	Parked     int64   `json:"parked"`
	Reason     string  `json:"reason,omitempty"`
}

func (h handler) topics(r *http.Request, answer object) error {
	if _, err := parameters(r); err != nil {
		return badRequest("the list of topics takes no parameters; " + usage)
	}
	found, err := h.store.Topics(r.Context())
	if err != nil {
		return err
	}
	list := []topic{}
	for _, t := range found {
		list = append(list, topic{t.Topic, t.Backlog, float64(t.Age.Milliseconds()) / 1000, t.Failing, t.Parked, t.Reason})
	}
	answer["topics"] = list
	return nil
}

type message struct {
	ID          string    `json:"id"`
	Topic       string    `json:"topic"`
	ShardingKey string    `json:"shardingKey,omitempty"`
	LiteTopic   string    `json:"liteTopic,omitempty"`
	Tag         string    `json:"tag,omitempty"`
	Keys        []string  `json:"keys,omitempty"`
	BodyBytes   int       `json:"bodyBytes,omitempty"`
	Unreadable  bool      `json:"unreadable,omitempty"` // damaged, or from a newer version
	AddedAt     time.Time `json:"addedAt"`
	Failures    int       `json:"failures"`
	Parked      bool      `json:"parked"`
	Reason      string    `json:"reason,omitempty"`
}

func (h handler) messages(r *http.Request, parked bool, answer object) (err error) {
	sel := sqlmq.AllParked()
	if parked {
		_, err = parameters(r, "limit")
	} else {
		sel, err = selection(r, "limit")
	}
	if err != nil {
		return err
	}
	limit, err := limitOf(r)
	if err != nil {
		return err
	}
	list, more := []message{}, false
	for e, err := range h.store.Entries(r.Context(), sel) {
		if err != nil {
			return err
		} else if more = len(list) == limit; more {
			break
		}
		out := message{ID: e.ID, Topic: e.Topic, Unreadable: e.Message == nil, AddedAt: e.AddedAt.UTC(), Failures: e.Failures, Parked: e.Parked, Reason: e.Reason}
		if m := e.Message; m != nil {
			out.ShardingKey, out.LiteTopic, out.Tag, out.Keys, out.BodyBytes = m.ShardingKey, m.LiteTopic, m.Tag, m.Keys, len(m.Body)
		}
		list = append(list, out)
	}
	answer["messages"], answer["more"] = list, more
	return nil
}

func (h handler) repair(r *http.Request, action string, answer object) error {
	var also []string
	if action == "redirect" {
		also = []string{"to"}
	}
	sel, err := selection(r, also...)
	switch {
	case err != nil:
	case action == "retry":
		answer["changed"], err = h.store.RetryAll(r.Context(), sel)
	case action == "discard":
		answer["changed"], err = h.store.DiscardAll(r.Context(), sel)
	case !r.Form.Has("to"):
		err = badRequest("name the new topic with the parameter to")
	default:
		answer["changed"], err = h.store.Redirect(r.Context(), sel, r.Form.Get("to"))
	}
	return err
}
