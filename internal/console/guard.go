package console

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
)

// policy allows nothing but the console's own files, and no inline script or style.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// maxForm is the size limit of a request's body.
const maxForm = 1 << 20

// guard protects next from other web sites that a visitor has open.
func guard(cfg Config, next http.Handler) http.Handler {
	machine, _ := os.Hostname() // without it, the other names still work
	listen, _, _ := net.SplitHostPort(cfg.Addr)
	hosts := append([]string{"localhost", machine, listen}, cfg.Hosts...)
	next = http.NewCrossOriginProtection().Handler(http.MaxBytesHandler(next, maxForm))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if !knownHost(hosts, r.Host) {
			http.Error(w, "The console does not know this host name. Use its IP address, or allow the name with "+
				"rmqbroker -console-host or rmq console --host.", http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// knownHost prevents DNS rebinding, in which a hostile site points its own name at the console.
// That is impossible with an IP address.
func knownHost(known []string, hostPort string) bool {
	host := (&url.URL{Host: hostPort}).Hostname()
	_, err := netip.ParseAddr(host)
	return err == nil || slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(k, host) })
}
