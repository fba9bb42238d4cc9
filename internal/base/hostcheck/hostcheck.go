// Package hostcheck prevents DNS rebinding, in which a hostile web site points its own name at a
// private HTTP server, and then reads that server through a visitor's browser.
package hostcheck

import (
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
)

// Names are the host names under which a server may be reached.
type Names []string

// Local returns localhost, the name of this machine, and more.
func Local(more ...string) Names {
	machine, _ := os.Hostname() // without it, the other names still work
	return append(Names{"localhost", machine}, more...)
}

// Allow reports whether the Host header of a request has one of the names. It also allows
// IP addresses, which cannot be rebound.
func (n Names) Allow(hostPort string) bool {
	host := (&url.URL{Host: hostPort}).Hostname()
	_, err := netip.ParseAddr(host)
	return err == nil || slices.ContainsFunc(n, func(name string) bool { return strings.EqualFold(name, host) })
}
