package process

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Memory that is allocated after adviseHeap lies in a mapping that is marked for huge pages.
func TestAdviseHeap_CoversLaterAllocations(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage/enabled"); err != nil {
		t.Skip("the kernel has no transparent huge pages")
	}

	adviseHeap(64 * mib)
	later := make([]byte, hugePageChunkBytes) // no more, because the runtime may have allocated between the chunks
	defer runtime.KeepAlive(later)
	address := uintptr(unsafe.Pointer(&later[len(later)/2]))

	// Each mapping begins with its address range, and ends with its flags.
	isInside := false
	for line := range strings.Lines(string(must.Get(os.ReadFile("/proc/self/smaps"))(t))) {
		var start, end uintptr
		if _, err := fmt.Sscanf(line, "%x-%x ", &start, &end); err == nil {
			isInside = start <= address && address < end
		}
		if isInside && strings.HasPrefix(line, "VmFlags:") && strings.Contains(line, " hg") {
			return
		}
	}
	t.Errorf("address %#x is in no mapping that is marked for huge pages", address)
}
