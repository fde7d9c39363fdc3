// Package process fits the henge process to its machine. It divides the memory budget, sets the limits of the Go runtime,
// and compares them with those of the cgroup.
package process

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/storage"
)

// The default and minimum of --memory-mib.
const (
	DefaultMemory = 512
	MinMemory     = 192
)

const mib = 1 << 20

// fixedMemory is the memory that a node needs regardless of its budget: the executable, request state and memtables.
const fixedMemory = 128 * mib

// nonHeapMemory is the part of fixedMemory outside the Go heap: code and C stacks.
const nonHeapMemory = 32 * mib

// CacheBudget returns the store's cache size for a node's memory budget. The cache gets only a quarter of the memory
// beyond fixedMemory, to leave room for what grows with it: the metadata cache, the memtables, the request buffers and
// the garbage collector's headroom. The buffers and memtables are capped, so on a large node the cache and the metadata
// cache together approach two thirds. The value cache also grows into whatever the others do not use.
func CacheBudget(memory int64) int64 {
	rest := memory - fixedMemory
	return max(rest/4, rest*4/9-400*mib)
}

// MemTableBudget returns the size of a memtable. It is larger than the store's default, at the expense of the value cache,
// because fewer and larger flushes need fewer compactions, and compactions cause most of the tail latency of a large store.
// The cap is the store's own, which bounds the time for WAL replay after a crash.
func MemTableBudget(memory int64) int64 { return min(memory/24, storage.MemTableBytes(math.MaxInt64)) }

// BodyBudget returns the memory for request bodies in flight. Responses have a separate budget of the same size. The
// result is capped, because more buffering does not increase disk throughput.
func BodyBudget(memory int64) int64 { return min((memory-fixedMemory)/4, api.DefaultMaxBodies) }

// LimitHeap sets Go's soft memory limit to the budget minus what is allocated off the heap. It returns false, and does
// nothing, if GOMEMLIMIT is set.
func LimitHeap(memory int64) bool {
	if isMemoryLimitSet() {
		return false
	}

	cache := CacheBudget(memory)
	memtables := 4 * MemTableBudget(memory)
	metaCache, offHeap := storage.MetaCacheBytes(cache)
	if !offHeap {
		metaCache = 0
	}
	debug.SetMemoryLimit(memory - nonHeapMemory - metaCache - cacheOffHeap*(cache+memtables))
	return true
}

// isMemoryLimitSet reports whether Go's soft memory limit has been chosen already. That includes GOMEMLIMIT=off, which
// the runtime reports like no setting.
func isMemoryLimitSet() bool {
	return os.Getenv("GOMEMLIMIT") != "" || debug.SetMemoryLimit(-1) != math.MaxInt64
}

const (
	// localNodes is the usual size of a cluster that runs on one machine.
	localNodes = 3
	// minProcs lets a node serve requests while one of its goroutines waits for the disk or compacts. With three nodes on two
	// cores and more data than memory, the second processor cut the p99 at a high load to a third. It cost 8% more CPU per
	// request, and up to 5% of the throughput in memory.
	minProcs = 2
)

// LimitProcs sets GOMAXPROCS to this node's share of a machine that runs a whole cluster, unless the environment sets it.
// Otherwise the nodes together would wake three times as many threads as there are cores.
func LimitProcs() {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(ProcsPerNode(runtime.GOMAXPROCS(0)))
	}
}

// ProcsPerNode returns one node's share of the processors, rounded up, and at least two.
func ProcsPerNode(processors int) int { return max(minProcs, (processors+localNodes-1)/localNodes) }
