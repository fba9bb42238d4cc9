package sql92

import (
	"bytes"
	"maps"
	"slices"
)

// coverSteps limits the comparisons of nodes, because nested ANDs and ORs can take exponential time.
const coverSteps = 100_000

// Covers reports whether the expression is known to match all properties that another one matches. It recognizes the
// usual ways to widen a filter: a further operand of OR, one less of AND, and further strings for = or IN.
func (e *Expr) Covers(other *Expr) bool {
	c := covering{wide: e.names, narrow: other.names, steps: coverSteps}
	return c.covers(e.root, other.root)
}

// covering compares the nodes of two expressions, which number their properties differently.
type covering struct {
	wide, narrow []string // names of properties by slot
	steps        int      // that are left
}

func (c *covering) covers(wide, narrow *node) bool {
	if c.steps--; c.steps < 0 {
		return false
	}
	switch {
	case c.same(wide, narrow):
		return true
	case wide.op == opOr && narrow.op == opOr && slices.EqualFunc(wide.kids[:min(len(wide.kids), len(narrow.kids))], narrow.kids, c.same):
		return true // Operands were appended.
	case narrow.op == opOr:
		return !slices.ContainsFunc(narrow.kids, func(kid *node) bool { return !c.covers(wide, kid) })
	case wide.op == opAnd:
		return !slices.ContainsFunc(wide.kids, func(kid *node) bool { return !c.covers(kid, narrow) })
	case narrow.op == opAnd && slices.ContainsFunc(narrow.kids, func(kid *node) bool { return c.covers(wide, kid) }):
		return true
	case wide.op == opOr:
		for _, kid := range wide.kids {
			if c.covers(kid, narrow) {
				return true
			}
			if _, values := kid.stringTest(); values == nil {
				return false // This operand may fail with a type error, and then the later ones are not evaluated.
			}
		}
		return false
	}
	wideSlot, wideValues := wide.stringTest()
	narrowSlot, narrowValues := narrow.stringTest()
	if wideValues == nil || narrowValues == nil || c.wide[wideSlot] != c.narrow[narrowSlot] {
		return false
	}
	for value := range narrowValues {
		if _, ok := wideValues[value]; !ok {
			return false
		}
	}
	return true
}

// same reports whether two nodes are the same operation on the same operands.
func (c *covering) same(wide, narrow *node) bool {
	if wide.op != narrow.op {
		return false
	}
	if wide.op == opProperty {
		return c.wide[wide.slot] == c.narrow[narrow.slot]
	}
	a, b := wide.val, narrow.val
	sameValue := a.kind == b.kind && a.n == b.n && a.f == b.f && bytes.Equal(a.s, b.s)
	return sameValue && maps.Equal(wide.set, narrow.set) && slices.EqualFunc(wide.kids, narrow.kids, c.same)
}

// stringTest returns the property and the strings of a node such as a = 'x' or a IN ('x', 'y'). For other nodes, values is nil.
func (n *node) stringTest() (slot int32, values map[string]struct{}) {
	switch {
	case len(n.kids) == 0 || n.kids[0].op != opProperty:
	case n.op == opIn:
		return n.kids[0].slot, n.set
	case n.op == opEqual && n.kids[1].op == opConst && n.kids[1].val.kind == str:
		return n.kids[0].slot, map[string]struct{}{string(n.kids[1].val.s): {}}
	}
	return 0, nil
}
