// Package explore measures testbroker.Explore on small services, each with a bug and its repair. Explore must find the
// bugs, and raise no alarm for the repairs.
//
// Each service runs with SQLite in virtual time and two kinds of consumer, and with PostgreSQL, a manual clock and a third kind. To
// run it with each kind at both databases, and to repeat its findings 20 times:
//
//	go test ./explore -timeout 2h -v -exhaustive
package explore
