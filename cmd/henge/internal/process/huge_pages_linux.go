package process

import (
	"bytes"
	"os"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

const (
	// maxHugePageBytes bounds the part of the heap that gets huge pages, and with it the delay at startup.
	maxHugePageBytes = 1 << 30
	// hugePageChunkBytes is the size of the allocations that reserve that part. Go clears an allocation completely if any
	// of its pages was used before, so a single large one could become resident.
	hugePageChunkBytes = 8 * mib
)

// UseHugePages asks Linux to back the Go heap with transparent huge pages, if it provides them only on request. Requests
// access memtables, caches and new allocations all over the heap, and with 4 KiB pages the TLB misses cost about a tenth
// of their CPU in a virtual machine. The caller must have set Go's memory limit. GODEBUG=disablethp=1 turns it off.
func UseHugePages() {
	mode, err := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if err != nil || !bytes.Contains(mode, []byte("[madvise]")) || strings.Contains(os.Getenv("GODEBUG"), "disablethp=1") {
		return
	}

	// A huge page is resident as a whole even if Go has released part of it, so stay well below the limit.
	adviseHeap(int(min(debug.SetMemoryLimit(-1)/4*3, maxHugePageBytes)))
	collapseText()
}

// collapseText maps the program's code with huge pages, because a request runs functions on hundreds of small ones. That
// saves about 4% of a get's CPU in a virtual machine. It needs Linux 6.1 and a file system that supports it, and after any
// failure the code just keeps its small pages.
func collapseText() {
	self, err := procfs.Self()
	if err != nil {
		return
	}
	mappings, err := self.ProcMaps()
	if err != nil {
		return
	}

	address := reflect.ValueOf(UseHugePages).Pointer()
	for _, m := range mappings {
		if m.StartAddr <= address && address < m.EndAddr {
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, m.StartAddr, m.EndAddr-m.StartAddr, unix.MADV_COLLAPSE)
		}
	}
}

// adviseHeap grows the heap's address range by size bytes without touching them, marks them for huge pages and frees
// them. Go allocates from the lowest free address and never unmaps its heap, so later allocations reuse this range.
func adviseHeap(size int) {
	// Go would crash if the kernel refused to commit that much memory.
	probe, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil || unix.Munmap(probe) != nil {
		return
	}

	chunks := make([][]byte, size/hugePageChunkBytes)
	for i := range chunks {
		chunks[i] = make([]byte, hugePageChunkBytes)
		_ = unix.Madvise(chunks[i], unix.MADV_HUGEPAGE) // if it fails, the chunk keeps small pages
	}
	runtime.KeepAlive(chunks)
	debug.FreeOSMemory()
}
