package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/admin"
)

// Limits of live tails. A forgotten tab must not read a busy topic for days.
const (
	maxTails        = 32
	maxTailTime     = 30 * time.Minute
	maxTailMessages = 2000
	tailBacklog     = 10 // messages from before the start
)

// tailHandler streams rows of a table as server-sent events; see tail in static/console.js.
func (s *Server) tailHandler() handler {
	view := newView("topic-tail")
	return func(ctx context.Context, v *visit) error {
		// Once the stream has begun, it is too late to ask for a login.
		if _, err := v.admin.Topic(ctx, v.Name()); unauthenticated(err) && !partial(err) {
			return err
		}
		v.w.Header().Set("Content-Type", "text/event-stream")
		v.w.Header().Set("X-Accel-Buffering", "no") // for nginx
		end := "Too many live tails are open. Close one and start again."
		if s.tails.TryAcquire(1) {
			defer s.tails.Release(1)
			end = tail(ctx, v, view)
		}
		v.emit("end", escapeMarks(end))
		return nil
	}
}

// tail returns why it has ended.
func tail(ctx context.Context, v *visit, rows view) (why string) {
	ctx, cancel := context.WithTimeout(ctx, maxTailTime)
	defer cancel()
	stop := context.AfterFunc(v.ctx, cancel)
	defer stop()
	v.emit("live", "")
	shown := 0
	for m, err := range v.admin.Tail(ctx, v.Name(), admin.Range{Last: tailBacklog}) {
		if err != nil {
			why = err.Error()
			v.emit("problem", escapeMarks(why))
			continue
		}
		if !contains(m, v.Param("q")) {
			continue
		}
		var row strings.Builder
		if err := rows().ExecuteTemplate(&row, "message-row", rowOf(m)); err != nil {
			return err.Error()
		}
		v.emit("row", escapeMarksInHTML(row.String()))
		if shown++; shown == maxTailMessages {
			return "Stopped after " + plural(shown, "message")
		}
	}
	switch {
	case v.ctx.Err() != nil:
		return "The session has ended"
	case ctx.Err() != nil:
		return "Stopped after " + formatDuration(maxTailTime)
	}
	return why
}

// emit sends an event. If that fails or takes too long, net/http cancels the request.
func (v *visit) emit(event, text string) {
	data, _ := json.Marshal(text) // which has no line breaks that could start another event
	out := http.NewResponseController(v.w)
	_ = out.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, _ = fmt.Fprintf(v.w, "event: %s\ndata: %s\n\n", event, data)
	_ = out.Flush()
}
