//go:build cgo

package process

/*
#include <malloc.h>
#include <stdlib.h>
#include <string.h>

// With cgo, Pebble allocates blocks and memtables with malloc. glibc retains freed memory in up to eight arenas per
// core, and raises its mmap threshold after each large free, so the process would outgrow its budget on many cores.
// With 64 emulated processors, 4 MB values and a budget of 512 MiB, these limits lowered the peak from 780 to 429 MiB.
// Settings in the environment take precedence.
//
// This runs before the Go runtime starts its threads, because glibc keeps the arenas that it has given them, and reads
// its limit only once.
__attribute__((constructor)) static void limit_malloc(void) {
#ifdef __GLIBC__
	const char *tunables = getenv("GLIBC_TUNABLES");
	if (tunables != NULL && strstr(tunables, "glibc.malloc.") != NULL) {
		return;
	}
	if (getenv("MALLOC_ARENA_MAX") == NULL) {
		mallopt(M_ARENA_MAX, 2);
	}
	if (getenv("MALLOC_MMAP_THRESHOLD_") == NULL) {
		mallopt(M_MMAP_THRESHOLD, 256 << 10);
	}
#endif
}
*/
import "C"
