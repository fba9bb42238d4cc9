package console

import (
	"strconv"
	"strings"
)

// pageSize is the number of rows of a table.
const pageSize = 50

// list is one page of a table.
type list[T any] struct {
	Rows               []T
	First, Last, Total int    // rows, counted from 1
	Previous, Next     string // links, or ""
}

// pageOf returns the page of rows that the request asks for, or the nearest one.
func pageOf[T any](v *visit, rows []T) list[T] {
	pages := (len(rows) + pageSize - 1) / pageSize
	n, _ := strconv.Atoi(v.Param("page"))
	n = max(1, min(n, pages))
	l := list[T]{First: (n-1)*pageSize + 1, Last: min(n*pageSize, len(rows)), Total: len(rows)}
	l.Rows = rows[l.First-1 : l.Last]
	if n > 1 {
		l.Previous = v.With("page", strconv.Itoa(n-1))
	}
	if n < pages {
		l.Next = v.With("page", strconv.Itoa(n+1))
	}
	return l
}

// keep returns a new slice with the items that are wanted.
func keep[T any](items []T, wanted func(T) bool) (kept []T) {
	for _, item := range items {
		if wanted(item) {
			kept = append(kept, item)
		}
	}
	return kept
}

// matches reports whether text contains filter, in any case.
func matches(text, filter string) bool {
	return strings.Contains(strings.ToLower(text), strings.ToLower(filter))
}
