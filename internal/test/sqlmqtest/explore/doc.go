// Package explore measures testbroker.Explore on twenty small services, each with a bug and its repair. Explore must find the
// bugs, and raise no alarm for the repairs.
//
// Each service runs with SQLite in virtual time and each kind of consumer, and with PostgreSQL, a manual clock and one kind. To run
// it with each kind at PostgreSQL, too, and to see the counts:
//
//	go test ./explore -v -exhaustive -run 'TestBugs|TestRepairs'
package explore
