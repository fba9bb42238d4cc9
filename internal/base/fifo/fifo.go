// Package fifo provides a first-in-first-out queue for elements of any type.
package fifo

import "slices"

// Queue is a first-in-first-out queue. The zero value is empty and ready for use. It is not
// safe for concurrent use.
type Queue[T any] struct {
	items []T
	head  int // elements before it have been removed
}

// Len returns the number of elements.
func (q *Queue[T]) Len() int { return len(q.items) - q.head }

// Push adds an element at the end.
func (q *Queue[T]) Push(x T) {
	if len(q.items) == cap(q.items) && q.head > 0 && 2*q.head >= len(q.items) {
		// Moving few elements is cheaper than a larger slice.
		n := copy(q.items, q.items[q.head:])
		clear(q.items[n:])
		q.items, q.head = q.items[:n], 0
	}
	q.items = append(q.items, x)
}

// First returns the first element, or the zero value if the queue is empty.
func (q *Queue[T]) First() (x T) {
	if q.Len() > 0 {
		x = q.items[q.head]
	}
	return x
}

// Pop removes the first element and returns it, or the zero value if the queue is empty.
func (q *Queue[T]) Pop() (x T) {
	if q.Len() == 0 {
		return x
	}
	x, q.items[q.head] = q.items[q.head], x
	if q.head++; q.Len() == 0 {
		q.items, q.head = q.items[:0], 0
	}
	return x
}

// All returns the elements in order. The slice is valid until the queue is changed.
func (q *Queue[T]) All() []T { return q.items[q.head:] }

// DeleteFunc removes the elements for which del returns true.
func (q *Queue[T]) DeleteFunc(del func(x T) bool) {
	left := slices.DeleteFunc(q.items[q.head:], del)
	q.items = q.items[:q.head+len(left)]
}
