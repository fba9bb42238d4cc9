package client

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// defaultPort is where name servers listen.
const defaultPort = "9876"

// SplitAddrs returns the addresses in a list that is separated by semicolons, commas or white space.
func SplitAddrs(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ';' || r == ',' || unicode.IsSpace(r) })
}

// WantsTLS reports whether an address in a list begins with https://.
func WantsTLS(list string) bool {
	return slices.ContainsFunc(SplitAddrs(list), func(a string) bool { return strings.HasPrefix(a, "https://") })
}

// ServerAddr completes and checks the address of a name server or proxy, and returns it as host:port.
// It removes a leading http:// or https://, so the caller must also ask [WantsTLS].
func ServerAddr(a string) (string, error) {
	for _, scheme := range [...]string{"http://", "https://"} {
		if rest, ok := strings.CutPrefix(a, scheme); ok {
			a = strings.TrimSuffix(rest, "/")
			break
		}
	}
	if strings.Contains(a, "/") {
		return "", errors.New("this is a URL; host:port is wanted, or a Resolver that asks the URL")
	}
	bare := a
	if strings.HasPrefix(a, "[") && strings.HasSuffix(a, "]") {
		bare = a[1 : len(a)-1]
	}
	if ip := net.ParseIP(bare); ip != nil { // an IPv6 address without a port has colons, too
		return net.JoinHostPort(bare, defaultPort), nil
	}
	if !strings.Contains(a, ":") {
		a += ":" + defaultPort
	}
	host, port, err := net.SplitHostPort(a)
	switch {
	case err != nil:
		return "", errors.New("not host:port")
	case host == "":
		return "", errors.New("the host is missing")
	}
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
		return "", fmt.Errorf("port %q is not a number from 1 to 65535", port)
	}
	return net.JoinHostPort(host, port), nil
}
