package elect

import "golang.org/x/sys/unix"

// BootID returns a value for [Config.BootID], or "" if the system has none.
func BootID() string {
	id, _ := unix.Sysctl("kern.bootsessionuuid")
	return id
}
