//go:build !darwin && !dragonfly && !freebsd && !linux && !netbsd && !openbsd

package arena

// OffHeap reports whether allocArena allocates outside the Go heap.
const OffHeap = false

func allocArena(size int) []byte { return make([]byte, size) }

func freeArena([]byte) {}
