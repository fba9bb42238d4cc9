// Package filter implements the tag expressions of subscriptions. The broker
// selects messages by the hash codes of their tags. The consumer then compares the
// tags themselves, because different tags can have the same code.
package filter

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// All is the expression that matches every message.
const All = "*"

// Expression types of a subscription.
const (
	TypeTag = "TAG"
	TypeSQL = "SQL92"
)

// Tags is a parsed tag expression: tags separated by "||", or "*" for all messages.
// The zero value matches nothing. A Tags is immutable, cheap to copy, and safe for
// concurrent use.
type Tags struct {
	expr  string
	all   bool
	names []string
	codes []int32 // sorted, distinct
}

// Parse parses an expression like FilterAPI.buildSubscriptionData of Apache's
// client. "" and "*" match everything. Otherwise the expression is split at "||",
// and tags are trimmed; empty ones are ignored. An expression that consists only of
// separators is an error. Both sides of a subscription must agree, so Apache's
// special cases are preserved: " " and "a || *" are lists of tags and do not match
// everything.
func Parse(expr string) (Tags, error) {
	if expr == "" || expr == All {
		return Tags{expr: All, all: true}, nil
	}
	if strings.Trim(expr, "|") == "" && len(expr)%2 == 0 {
		return Tags{}, fmt.Errorf("tag expression %.300q contains no tag; write \"*\" for all messages or tags separated by \"||\"", expr)
	}
	const maxTags = 10_000 // removing repeated ones takes quadratic time
	if strings.Count(expr, "||") >= maxTags {
		return Tags{}, fmt.Errorf("the expression has too many tags, the limit is %d", maxTags)
	}
	t := Tags{expr: expr}
	for part := range strings.SplitSeq(expr, "||") {
		if name := trim(part); name != "" && !slices.Contains(t.names, name) {
			t.names = append(t.names, name)
			t.codes = append(t.codes, wire.JavaHash(name))
		}
	}
	slices.Sort(t.codes)
	t.codes = slices.Compact(t.codes)
	return t, nil
}

// ParseFor returns what a consumer checks for an expression of the given type. With SQL92
// that is nothing: only the broker filters.
func ParseFor(exprType, expr string) (Tags, error) {
	if exprType == TypeSQL {
		expr = All
	}
	return Parse(expr)
}

// trim works like Java's String.trim: it removes all characters up to the space.
func trim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' })
}

// FromCodes returns the expression from a client's heartbeat, which contains tags
// and codes. The codes may be in any order.
func FromCodes(expr string, names []string, codes []int32) Tags {
	if expr == "" || expr == All {
		return Tags{expr: All, all: true}
	}
	c := slices.Clone(codes)
	slices.Sort(c)
	return Tags{expr: expr, names: slices.Clone(names), codes: slices.Compact(c)}
}

// Expr returns the expression as written, or "*" if it was empty.
func (t Tags) Expr() string { return t.expr }

// All reports whether t matches every message.
func (t Tags) All() bool { return t.all }

// Names returns the tags in the order of the expression. The slice must not be
// changed.
func (t Tags) Names() []string { return t.names }

// Codes returns the hash codes of the tags, sorted and without duplicates. The
// slice must not be changed.
func (t Tags) Codes() []int32 { return t.codes }

// MatchCode is the broker's check. It reports whether a message with this tags
// code, from its consume queue unit, may match. Like Apache it only uses the low 32
// bits. It may return true for other tags with the same code.
func (t Tags) MatchCode(code int64) bool {
	if t.all {
		return true
	}
	c := int32(code)
	if len(t.codes) <= 8 {
		return slices.Contains(t.codes, c)
	}
	_, ok := slices.BinarySearch(t.codes, c)
	return ok
}

// Match is the consumer's exact check of a message's tag, "" if it has none.
func (t Tags) Match(tag string) bool { return t.all || slices.Contains(t.names, tag) }

// Normalize returns the same string for all tag expressions that match the same
// messages: the tags are sorted and without duplicates. SQL expressions only get a
// prefix.
func Normalize(exprType, expr string) string {
	if exprType == TypeSQL {
		return "SQL " + expr
	}
	t, err := Parse(expr)
	switch {
	case err != nil:
		return expr
	case t.All():
		return All
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(t.Names()))), " || ")
}
