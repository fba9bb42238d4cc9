package main

import (
	"errors"
	"os"
	"slices"
	"syscall"
)

// warmMemory uses n bytes and frees most of them again, so that the measurement gets this memory.
//
// Virtual machines return free blocks of 2 MiB to their host. Using such a block again costs ten times as
// much, and returning many of them stalls the machine for up to 0.4 s. So one page in 128 is kept until
// release is called. That leaves no block to return.
func warmMemory(n int64) (release func(), err error) {
	if n == 0 {
		return func() {}, nil
	}
	b, err := syscall.Mmap(-1, 0, int(n), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err != nil {
		return nil, err
	}
	_ = syscall.Madvise(b, syscall.MADV_NOHUGEPAGE) // fails if the system has no huge pages
	page := os.Getpagesize()
	for i := 0; i < len(b); i += page {
		b[i] = 1
	}
	for part := range slices.Chunk(b, 128*page) {
		if err := syscall.Madvise(part[page:], syscall.MADV_DONTNEED); err != nil {
			return nil, errors.Join(err, syscall.Munmap(b))
		}
	}
	return func() { _ = syscall.Munmap(b) }, nil
}
