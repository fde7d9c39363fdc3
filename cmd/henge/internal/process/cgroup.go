package process

import (
	"io/fs"
	"log/slog"
	"math"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// PeakMemory returns the most memory that a node with the given budget is expected to use.
func PeakMemory(memory int64) int64 { return memory + memory/4 }

// FitMemoryToCgroup returns the given memory budget or, if its peak would exceed the cgroup's limit, a lower one. The
// remaining quarter of the limit covers that peak and some page cache, without which the node would thrash.
func FitMemoryToCgroup(root fs.FS, memory int64, logger *slog.Logger) int64 {
	limit := cgroupMemoryLimit(root)
	if limit >= PeakMemory(memory) {
		return memory
	}

	fitted := min(memory, max(limit/4*3, MinMemory*mib))
	logger.Info("lowered the memory budget to fit the cgroup's limit", slog.Int64("limit_mib", limit/mib), slog.Int64("memory_mib", fitted/mib))
	return fitted
}

// CheckCgroupMemory warns if the kernel could kill or throttle the process for using its memory budget. root is the root
// of the file system.
func CheckCgroupMemory(root fs.FS, memory int64, logger *slog.Logger) {
	if limit := cgroupMemoryLimit(root); limit < PeakMemory(memory) {
		logger.Warn("cgroup memory limit is too low and the node may be OOM-killed or throttled; raise the limit or lower --memory-mib",
			slog.Int64("limit_mib", limit/mib), slog.Int64("memory_mib", memory/mib), slog.Int64("needed_mib", PeakMemory(memory)/mib))
	}
}

// FitHeapToCgroup sets Go's soft memory limit below that of the cgroup, unless GOMEMLIMIT is set. Otherwise the garbage
// from decoding one very long record can get the process killed.
func FitHeapToCgroup(root fs.FS) {
	if limit := cgroupMemoryLimit(root); limit != math.MaxInt64 && !isMemoryLimitSet() {
		debug.SetMemoryLimit(limit / 4 * 3)
	}
}

// cgroupMemoryLimit returns the lowest memory limit of the process's cgroup and its ancestors, under cgroup v1 or v2, or
// math.MaxInt64 if there is none. Files that cannot be read are skipped, because a container sees only a subtree of the
// hierarchy, and other operating systems have none.
func cgroupMemoryLimit(root fs.FS) int64 {
	lowest := int64(math.MaxInt64)
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return lowest
	}

	for line := range strings.Lines(string(groups)) { // hierarchy ID:controllers:path
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")

		// The v2 hierarchy lists no controllers. Of the v1 hierarchies, only the memory controller's matters.
		mount := "sys/fs/cgroup"
		files := []string{"memory.max", "memory.high"} // above memory.high, the kernel throttles the process
		if slices.Contains(strings.Split(controllers, ","), "memory") {
			mount = "sys/fs/cgroup/memory"
			files = []string{"memory.limit_in_bytes"}
		} else if controllers != "" {
			continue
		}

		for dir := path.Join(mount, group); strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
			for _, file := range files {
				lowest = min(lowest, readCgroupLimit(root, path.Join(dir, file)))
			}
		}
	}
	return lowest
}

// readCgroupLimit returns the number in a file, or math.MaxInt64 if the file is missing or contains "max".
func readCgroupLimit(root fs.FS, file string) int64 {
	text, err := fs.ReadFile(root, file)
	if err != nil {
		return math.MaxInt64
	}
	limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return math.MaxInt64
	}
	return limit
}
