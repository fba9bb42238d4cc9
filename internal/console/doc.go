// Package console is the web console. It is a client of package admin and nothing else, so it
// works the same with this module's brokers and with Apache's. See docs/CONSOLE.md.
package console
