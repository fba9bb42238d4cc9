package engine

import "sync"

// A Registry has values that several users share. The zero value is empty.
type Registry[K comparable, V any] struct {
	mu      sync.Mutex // guards entries and their users
	entries map[K]*entry[V]
}

type entry[V any] struct {
	value V
	users int
}

// Acquire returns the value of a key. For the first user it calls create, which must not block.
func (r *Registry[K, V]) Acquire(key K, create func() (V, error)) (V, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[key]
	if e == nil {
		value, err := create()
		if err != nil {
			return value, err
		}
		if r.entries == nil {
			r.entries = map[K]*entry[V]{}
		}
		e = &entry[V]{value: value}
		r.entries[key] = e
	}
	e.users++
	return e.value, nil
}

// Release undoes a successful Acquire. The last user has to close the value.
func (r *Registry[K, V]) Release(key K) (last bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[key]
	e.users--
	if e.users == 0 {
		delete(r.entries, key)
	}
	return e.users == 0
}
