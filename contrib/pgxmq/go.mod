// This is a module of its own, so that pgx stays out of the dependencies of
// everyone who uses the SDK.
module github.com/gorocketmq/rocketmq/contrib/pgxmq

go 1.27.0

replace github.com/gorocketmq/rocketmq => ../..

require (
	github.com/gorocketmq/rocketmq v0.0.0-20270109051411-f633996a5d5b
	github.com/jackc/pgx/v5 v5.14.1
)

require (
	github.com/cenkalti/backoff/v4 v4.3.0 // indirect
	github.com/jackc/pgpassfile v1.0.0 // indirect
	github.com/jackc/pgservicefile v0.0.0-20240606120523-5a60cdf6a761 // indirect
	github.com/jackc/puddle/v2 v2.2.4 // indirect
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/panjf2000/ants/v2 v2.12.1 // indirect
	github.com/pierrec/lz4/v4 v4.2.1 // indirect
	golang.org/x/sync v0.25.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)
