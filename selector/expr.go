package selector

import (
	"errors"
	"fmt"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/filter/sql92"
)

// Expr selects messages of a topic. The zero value is the same as [All]. An Expr is
// immutable. The members of a consumer group have the same topics and expressions, except
// during a deployment; see consumer.Subscribe.
type Expr struct {
	kind exprKind
	text string
}

type exprKind uint8

const (
	kindAll exprKind = iota
	kindTags
	kindSQL
)

// All selects every message, with or without a tag.
func All() Expr { return Expr{} }

// Tags selects messages with one of the given tags. Tags are case-sensitive. An
// argument can also be an expression of Java's clients, for example from a
// configuration file: Tags("a || b") is the same as Tags("a", "b"), and Tags("*") is
// the same as [All]. Spaces around tags are ignored.
//
// Consumers skip messages with other tags, and the group does not receive them later.
// Invalid tags are reported by [Expr.Validate] and by the constructor of the consumer.
func Tags(tags ...string) Expr {
	var names []string
	for _, arg := range tags {
		for name := range strings.SplitSeq(arg, "||") {
			names = append(names, strings.Trim(name, " \t\r\n"))
		}
	}
	if len(names) == 1 && names[0] == filter.All {
		return All()
	}
	return Expr{kind: kindTags, text: strings.Join(names, " || ")}
}

// SQL selects messages by their properties, with an expression in the SQL92 dialect of
// RocketMQ:
//
//	price BETWEEN 10 AND 99.5 AND (region IN ('eu', 'us') OR vip = TRUE) AND note IS NULL
//
// An expression consists of names of properties (letters, digits, _ and $; TAGS and
// KEYS are properties, too), numbers, 'strings', TRUE, FALSE and parentheses. The
// operators are, from lowest to highest precedence:
//
//	OR
//	AND
//	=  <>  IS NULL  IS NOT NULL
//	>  >=  <  <=  BETWEEN  IN  CONTAINS  STARTSWITH  ENDSWITH (these words also after NOT)
//	NOT  +  -
//
// NOT binds tighter than comparisons, so write NOT (a = 1). CONTAINS, STARTSWITH and
// ENDSWITH need brokers of version 5.0 or later.
//
// A message is selected only if the expression is true, not if it is unknown because a
// property is missing. Properties are strings. In a comparison with a number, the
// property must be a number of the same type, or the message is not selected: with an
// integer, "1.5" and "5 " do not match. So write amount > 1.0 if the property may have
// a fraction.
//
// The syntax is checked by [Expr.Validate] and by the constructor of the consumer. When
// the consumer starts, it also asks a broker, which accepts SQL92 only with
// enablePropertyFilter=true. consumer.Simple and consumers at a gRPC port do not ask, and work without that key.
func SQL(expr string) Expr { return Expr{kind: kindSQL, text: expr} }

// Validate returns an error if the expression is invalid.
func (e Expr) Validate() error {
	switch e.kind {
	case kindAll:
		return nil
	case kindSQL:
		return sql92.Check(e.text)
	}
	if e.text == "" {
		return errors.New("a tag expression needs at least one tag; use selector.All for all messages")
	}
	for tag := range strings.SplitSeq(e.text, " || ") {
		switch {
		case strings.TrimSpace(tag) == "":
			return fmt.Errorf("tag expression %.300q has an empty tag", e.text)
		case tag == filter.All:
			return fmt.Errorf("tag expression %.300q: * is no tag; use selector.All for all messages", e.text)
		case strings.ContainsAny(tag, "|\x01\x02"):
			return fmt.Errorf("tag %.300q: the characters | 0x01 0x02 cannot be part of a tag", tag)
		case strings.TrimSpace(tag) != tag:
			return fmt.Errorf("tag %.300q: blanks around a tag are lost on the way, leave them out", tag)
		}
	}
	return nil
}

// String returns the expression in the format of the protocol: "*", "a || b" or SQL.
func (e Expr) String() string {
	if e.kind == kindAll {
		return filter.All
	}
	return e.text
}

// Type returns the type of the expression in the protocol: "TAG" or "SQL92".
func (e Expr) Type() string {
	if e.kind == kindSQL {
		return filter.TypeSQL
	}
	return filter.TypeTag
}
