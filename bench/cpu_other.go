//go:build !unix

package main

import "time"

// ownCPU returns 0 because the value is not available on this system.
func ownCPU() time.Duration { return 0 }
