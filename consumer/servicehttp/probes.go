// Package servicehttp gives a [consumer.Combined] an HTTP server and probes. It is separate from package consumer, so that
// programs without a server do not link net/http.
package servicehttp

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/errtext"
)

// readyWait is how long a probe waits for parts to say that they are ready.
const readyWait = 200 * time.Millisecond

// Probes returns a handler for three paths, which respond with 200 or 503, and with plain text:
//
//   - /livez fails if a part has ended with an error. An outage of the cluster or the database does not fail it, because
//     a restart would not help. Consumers need the cluster only to start.
//   - /readyz fails until all parts have started, and from the beginning of a shutdown.
//   - /healthz fails while a part has a problem, and has a line for each part. Use it for alerts. It shows errors, which may
//     have addresses and keys of messages, so do not expose it to the public.
//
// Other requests go to next, or get 404 if that is nil.
func Probes(service *consumer.Combined, next http.Handler) http.Handler {
	if next == nil {
		next = http.NotFoundHandler()
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/livez":
			respond(w, !slices.ContainsFunc(service.Health(), func(p consumer.PartHealth) bool { return p.Failed }))
		case "/readyz":
			ctx, cancel := context.WithTimeout(r.Context(), readyWait)
			defer cancel()
			respond(w, service.Ready(ctx) == nil)
		case "/healthz":
			describe(w, service.Health())
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// isProbe reports whether a URL path ends with the name of a probe. [Probes] may be mounted below a prefix.
func isProbe(urlPath string) bool {
	name := path.Base(urlPath)
	return name == "livez" || name == "readyz" || name == "healthz"
}

func describe(w http.ResponseWriter, parts []consumer.PartHealth) {
	respond(w, !slices.ContainsFunc(parts, func(p consumer.PartHealth) bool { return p.Problem != nil }))
	for _, p := range parts {
		if p.Problem == nil {
			fmt.Fprintf(w, "%s: ok\n", p.Name)
		} else {
			fmt.Fprintf(w, "%s: %q\n", p.Name, errtext.Redact(fmt.Sprint(p.Problem)))
		}
	}
}

func respond(w http.ResponseWriter, ok bool) {
	status := http.StatusServiceUnavailable
	if ok {
		status = http.StatusOK
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	fmt.Fprintln(w, http.StatusText(status))
}
