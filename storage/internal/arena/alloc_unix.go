//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package arena

import "syscall"

// OffHeap reports whether allocArena allocates outside the Go heap.
const OffHeap = true

// allocArena returns zeroed memory from an anonymous mapping, whose pages become resident on first use.
func allocArena(size int) []byte {
	memory, err := syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil { // a resource limit was hit; fall back to the heap
		return make([]byte, size)
	}
	return memory
}

// freeArena unmaps memory returned by allocArena.
func freeArena(memory []byte) { _ = syscall.Munmap(memory) } // Munmap fails harmlessly if the memory came from the Go heap
