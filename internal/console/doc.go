// Package console is the web console. It reaches the cluster only through package admin, so it
// works the same with this module's brokers and with Apache's. See docs/reference/CONSOLE.md.
package console
