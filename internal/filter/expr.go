package filter

import (
	"slices"

	"github.com/gorocketmq/rocketmq/internal/filter/sql92"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// An Expr is the filter of a subscription, of either type, for a consumer that has to apply it in place of the broker.
// It is immutable, and safe for concurrent use.
type Expr struct {
	text string // see Normalize
	tags Tags
	sql  *sql92.Expr // nil for tags
}

// Compile returns the filter of a subscription. One that cannot be parsed selects all messages, so that none is skipped on a guess.
func Compile(exprType, expr string) Expr {
	e := Expr{text: Normalize(exprType, expr), tags: Tags{expr: All, all: true}}
	if exprType == TypeSQL {
		if sql, err := sql92.Compile(expr); err == nil {
			e.sql = sql
		}
	} else if tags, err := Parse(expr); err == nil {
		e.tags = tags
	}
	return e
}

// String returns the expression in the form of [Normalize].
func (e Expr) String() string { return e.text }

// All reports whether the filter selects every message.
func (e Expr) All() bool { return e.sql == nil && e.tags.All() }

// Match reports whether the filter selects a message.
func (e Expr) Match(tag, properties string) bool {
	if e.sql != nil {
		return e.sql.Match(wire.Properties(properties))
	}
	return e.tags.Match(tag)
}

// Covers reports whether the filter is known to select every message that another one does.
func (e Expr) Covers(other Expr) bool {
	switch {
	case e.All(), e.text == other.text:
		return true
	case e.sql != nil && other.sql != nil:
		return e.sql.Covers(other.sql)
	case e.sql != nil, other.sql != nil, other.All():
		return false
	}
	return !slices.ContainsFunc(other.tags.Names(), func(tag string) bool { return !e.tags.Match(tag) })
}
