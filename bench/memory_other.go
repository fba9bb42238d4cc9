//go:build !linux

package main

// warmMemory does nothing, because its effect has only been measured on Linux.
func warmMemory(int64) (release func(), err error) { return func() {}, nil }
