package console

import (
	"net"
	"net/http"

	"github.com/gorocketmq/rocketmq/internal/base/hostcheck"
)

// policy allows nothing but the console's own files, and no inline script or style.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// maxForm is the size limit of a request's body.
const maxForm = 1 << 20

// guard protects next from other web sites that a visitor has open.
func guard(cfg Config, next http.Handler) http.Handler {
	listen, _, _ := net.SplitHostPort(cfg.Addr)
	hosts := append(hostcheck.Local(cfg.Hosts...), listen)
	next = http.NewCrossOriginProtection().Handler(http.MaxBytesHandler(next, maxForm))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if !hosts.Allow(r.Host) {
			http.Error(w, "The console does not know this host name. Use its IP address, or allow the name with "+
				"rmqbroker -console-host or rmq console --host.", http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}
