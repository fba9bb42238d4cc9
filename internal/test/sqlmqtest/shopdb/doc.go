// Package shopdb has the queries of the guide, as sqlc generates them for pgx.
package shopdb

//go:generate go run github.com/sqlc-dev/sqlc/cmd/sqlc@v1.31.1 generate
