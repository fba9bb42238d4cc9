// Package console is the web console. It reaches the cluster only through package admin, so it
// works the same with this module's brokers and with Apache's. See docs/reference/CONSOLE.md.
//
// A page is a row in routes.go. Each login has its own client, so brokers decide about permissions.
// A list takes one request for each broker, and details are fetched only for visible rows. Refreshes
// and the live tail transfer HTML, so html/template does all escaping. static/uplot has unchanged
// files of the npm package uplot.
package console
