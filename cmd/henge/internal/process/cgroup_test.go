package process

import (
	"fmt"
	"log/slog"
	"math"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"
)

// A node with a budget of 512 MiB warns about a limit below 640 MiB, wherever in the hierarchy it is set.
func TestCgroup_WarnsAboutLowMemoryLimit(t *testing.T) {
	const v1, v2, low, enough = "5:cpu:/other\n4:memory:/pod/app\n0::/\n", "0::/pod/app\n", "536870912\n", "671088640\n"
	for name, test := range map[string]struct {
		groups string
		limits map[string]string
		warns  bool
	}{
		"v2":                 {v2, map[string]string{"pod/app/memory.max": low}, true},
		"v2, enough":         {v2, map[string]string{"pod/app/memory.max": enough}, false},
		"v2, unlimited":      {v2, map[string]string{"pod/app/memory.max": "max\n"}, false},
		"v2, on the parent":  {v2, map[string]string{"pod/app/memory.max": enough, "pod/memory.max": low}, true},
		"v2, memory.high":    {v2, map[string]string{"pod/app/memory.max": enough, "pod/app/memory.high": low}, true},
		"v2, in a namespace": {"0::/\n", map[string]string{"memory.max": low}, true},
		"v1":                 {v1, map[string]string{"memory/pod/app/memory.limit_in_bytes": low}, true},
		"v1, in a container": {v1, map[string]string{"memory/memory.limit_in_bytes": low}, true},
		"v1, unlimited":      {v1, map[string]string{"memory/pod/app/memory.limit_in_bytes": "9223372036854771712\n"}, false},
		"v1, another group":  {v1, map[string]string{"memory/other/memory.limit_in_bytes": low, "other/memory.max": low}, false},
		"malformed":          {"\n:\n0::/../..\n", map[string]string{"memory.max": "?"}, false},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(test.groups)}}
		for file, limit := range test.limits {
			root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(limit)}
		}
		var log strings.Builder
		CheckCgroupMemory(root, 512*mib, slog.New(slog.NewTextHandler(&log, nil)))
		if warned := strings.Contains(log.String(), "limit_mib=512 memory_mib=512 needed_mib=640"); warned != test.warns || !warned && log.Len() > 0 {
			t.Errorf("%s: logged %q, want a warning: %v", name, log.String(), test.warns)
		}
	}
}

// The default budget shrinks with the limit, down to the minimum, and never grows.
func TestCgroup_LowersBudget(t *testing.T) {
	for limit, want := range map[int64]int64{8192: 512, 640: 512, 512: 384, 256: 192, 64: MinMemory} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": {Data: fmt.Append(nil, limit*mib)}}
		var log strings.Builder

		got := FitMemoryToCgroup(root, DefaultMemory*mib, slog.New(slog.NewTextHandler(&log, nil))) / mib
		if got != want || (log.Len() > 0) != (want < DefaultMemory) {
			t.Errorf("limit of %d MiB: budget of %d MiB, want %d; logged %q", limit, got, want, &log)
		}
	}
}

// Imports and restores keep their heap below the cgroup's limit, but never override GOMEMLIMIT.
func TestCgroup_LimitsHeap(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": {Data: []byte("8589934592\n")}}
	for before, want := range map[int64]int64{math.MaxInt64: 6 << 30, 7 << 30: 7 << 30} {
		debug.SetMemoryLimit(before)
		FitHeapToCgroup(root)
		if got := debug.SetMemoryLimit(-1); got != want {
			t.Errorf("the limit changed from %d to %d, want %d", before, got, want)
		}
	}

	t.Setenv("GOMEMLIMIT", "off")
	debug.SetMemoryLimit(math.MaxInt64)
	FitHeapToCgroup(root)
	LimitHeap(1 << 30)
	if got := debug.SetMemoryLimit(-1); got != math.MaxInt64 {
		t.Errorf("the limit is %d with GOMEMLIMIT=off", got)
	}
}
