// Package cgroup reads the memory limit of a container or service on Linux.
package cgroup

import (
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// NoLimit is the result of [MemoryLimit] if no limit is set, or none can be read.
const NoLimit = math.MaxInt64

// MemoryLimit returns the lowest limit, in bytes, of the process's cgroup and its parents. root is the root of the file
// system. Cgroups of version 1 or 2 must be mounted at their usual place.
func MemoryLimit(root fs.FS) int64 {
	memberships, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return NoLimit
	}
	limit := int64(NoLimit)
	for line := range strings.Lines(string(memberships)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) != 3 {
			continue
		}
		controllers, group := fields[1], fields[2]
		switch {
		case controllers == "":
			limit = min(limit, lowestLimit(root, "sys/fs/cgroup", group, "memory.max"))
		case slices.Contains(strings.Split(controllers, ","), "memory"):
			limit = min(limit, lowestLimit(root, "sys/fs/cgroup/memory", group, "memory.limit_in_bytes"))
		}
	}
	return limit
}

// lowestLimit reads a file in each directory from a group up to the mount point. Directories may be missing: a container
// can see the host's name of its group, while that group is mounted as the root.
func lowestLimit(root fs.FS, mount, group, file string) int64 {
	limit := int64(NoLimit)
	for dir := path.Join("/", group); ; dir = path.Dir(dir) {
		limit = min(limit, readLimit(root, path.Join(mount, dir, file)))
		if dir == "/" {
			return limit
		}
	}
}

func readLimit(root fs.FS, name string) int64 {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return NoLimit
	}
	limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil || limit <= 0 { // version 2 writes "max"
		return NoLimit
	}
	return limit
}
