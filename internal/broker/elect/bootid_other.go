//go:build !darwin

package elect

import (
	"os"
	"strings"
)

// BootID returns a value for [Config.BootID], or "" if the system has none.
func BootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}
