package simulate

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// errUnsupportedToolchain means that the runtime of the installed Go toolchain cannot be patched.
var errUnsupportedToolchain = errors.New("cannot make the Go scheduler deterministic")

// runtimePatch replaces the only occurrence of old in a file of the standard library. A $ in new stands for old.
type runtimePatch struct{ file, old, new string }

// runtimePatches returns the changes that make the order of goroutines in a synctest bubble a function of the program
// alone, provided that GOMAXPROCS is 1. Virtual time already fixes the order of instants; these fix the order within one.
func runtimePatches() []runtimePatch {
	return []runtimePatch{
		// Hash functions are keyed at startup, and decide the iteration order of maps.
		{"runtime/rand.go", "globalRand.state.Init(*seed)", "clear(seed[:])\n$"},

		// Maps, math/rand, select and simultaneous timers all draw random numbers.
		{"runtime/synctest.go", "type synctestDeadlockError struct {", bubbleSource + "$"},
		{"runtime/rand.go", "func rand() uint64 {", "$\nif b := getg().bubble; b != nil { return bubbleRand(b, streamOther) }"},
		{"runtime/rand.go", "func maps_rand() uint64 {", "$\nif b := getg().bubble; b != nil { return splitMix(uint64(b.now)) }"},
		{"runtime/select.go", "j := cheaprandn(uint32(norder + 1))", "$\nif b := gp.bubble; b != nil { j = uint32(bubbleRand(b, streamOrder) % uint64(norder+1)) }"},
		{"runtime/time.go", "t.rand = cheaprand()", "$\nif b := getg().bubble; b != nil { t.rand = uint32(bubbleRand(b, streamOrder)) } else { t.rand = 0 }"},
		{"math/rand/rand.go", "//go:linkname runtime_rand runtime.rand", "//go:linkname runtime_rand runtime.mathRand"},
		{"math/rand/v2/rand.go", "//go:linkname runtime_rand runtime.rand", "//go:linkname runtime_rand runtime.mathRand"},

		// A goroutine is preempted, or loses its processor during a system call, after a period of real time. Tests
		// that use no bubble may depend on both.
		{"runtime/synctest.go", "lockInit(&bubble.timers.mu, lockRankTimers)", "$\nactiveBubbles.Add(1)\ndefer activeBubbles.Add(-1)"},
		{"runtime/proc.go", "func retake(now int64) uint32 {", "$\nif gomaxprocs == 1 && activeBubbles.Load() > 0 { return 0 }"},

		// The global run queue has priority on every 61st turn, and the runtime's own goroutines take turns too.
		{"runtime/proc.go", "if pp.schedtick%61 == 0 &&", "$ activeBubbles.Load() == 0 &&"},

		// The garbage collector preempts goroutines too, so it runs only before a bubble, and between two instants.
		{"runtime/mgc.go", "func gcStart(trigger gcTrigger) {", "$\nif getg().bubble != nil && trigger.kind == gcTriggerHeap { return }"},
		{"runtime/synctest.go", "lockInit(&bubble.mu, lockRankSynctest)", "$\ngcWaitOnMark(work.cycles.Load())"},
		{"runtime/synctest.go", "bubble.now = next", "$\nif (gcTrigger{kind: gcTriggerHeap}).test() { unlock(&bubble.mu); GC(); lock(&bubble.mu) }"},

		// A mutex becomes fair after a period of real time.
		{"runtime/sema.go", "func internal_sync_nanotime() int64 {", "$\nif b := getg().bubble; b != nil { return b.now }"},

		// Virtual time must pass while goroutines wait for a mutex, because Pebble holds one while it waits for the fsync
		// of a WAL that it rotates, which a slow disk delays.
		{"runtime/runtime2.go", "var isIdleInSynctest = [len(waitReasonStrings)]bool{", "$\nwaitReasonSyncMutexLock: true, waitReasonSyncRWMutexLock: true, waitReasonSyncRWMutexRLock: true,"},
	}
}

// bubbleSource declares what the patches use.
//
// A seed must run the same way alone as after other seeds, although a process creates more maps when it first uses a
// package, or after a miss in a sync.Pool. Such stray draws must not shift the others. The SplitMix64 generators
// therefore restart from the virtual time at each instant, each purpose has its own, and maps use the time alone. The
// exception is a map that begins on the stack, which the compiler seeds from streamOther. That affects its order only
// once it has more than eight entries.
const bubbleSource = `
const (
	streamOrder = iota // select and timers
	streamMath         // math/rand
	streamOther
	streamCount
)

var activeBubbles atomic.Int32
var bubbleRandTime int64
var bubbleRandDraws [streamCount]uint64

//go:nosplit
func bubbleRand(b *synctestBubble, stream uint64) uint64 {
	if bubbleRandTime != b.now {
		bubbleRandTime = b.now
		clear(bubbleRandDraws[:])
	}
	bubbleRandDraws[stream]++
	return splitMix(uint64(b.now) + (bubbleRandDraws[stream]*streamCount+stream)*0x9e3779b97f4a7c15)
}

//go:nosplit
func splitMix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

//go:linkname mathRand
func mathRand() uint64 {
	if b := getg().bubble; b != nil {
		return bubbleRand(b, streamMath)
	}
	return rand()
}

`

// markerSource is an additional file of testing/synctest, from which a test learns the path of its overlay; see
// capture.Overlay. It defines a flag, because an environment variable would also reach child processes.
const markerSource = `package synctest

import "flag"

var _ = flag.String("henge.overlay", %q, "the overlay with which this test was built")
`

// Overlay returns the path of a file for go build -overlay, which patches the toolchain that the go command selects in
// the directory module. The toolchain itself is not modified. The file is kept in the go command's build cache,
// which must be writable wherever tests are built, whereas the home directory need not be.
func Overlay(ctx context.Context, module string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", "env", "-json", "GOROOT", "GOMODCACHE", "GOCACHE") // GOFLAGS could otherwise select the format
	cmd.Dir = module                                                                         // its go.mod selects the toolchain
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go env: %w", err)
	}

	var env struct{ GOROOT, GOMODCACHE, GOCACHE string }
	if err := json.Unmarshal(output, &env); err != nil {
		return "", fmt.Errorf("decode the output of go env: %w", err)
	}

	switch {
	case strings.HasPrefix(env.GOROOT, env.GOMODCACHE+string(filepath.Separator)) && env.GOMODCACHE != "":
		return "", fmt.Errorf("%w: the toolchain %s is in the module cache, where Go allows no overlay; "+
			"install that release from https://go.dev/dl, put it first in PATH, and set GOTOOLCHAIN=local", errUnsupportedToolchain, env.GOROOT)
	case !filepath.IsAbs(env.GOCACHE):
		return "", fmt.Errorf("cannot find a directory for the overlay: GOCACHE is %q; set it to an absolute path", env.GOCACHE)
	}
	return writeOverlay(env.GOROOT, filepath.Join(env.GOCACHE, "henge"))
}

// writeOverlay writes the patched files of the toolchain in root to a subdirectory of cache, and returns the path of
// the file that lists them.
func writeOverlay(root, cache string) (string, error) {
	sources := make(map[string]string)
	for _, patch := range runtimePatches() {
		// A file with several patches is read only for the first.
		if sources[patch.file] == "" {
			original, err := os.ReadFile(filepath.Join(root, "src", patch.file))
			if err != nil {
				return "", fmt.Errorf("%w: %w", errUnsupportedToolchain, err)
			}
			sources[patch.file] = string(original)
		}

		if n := strings.Count(sources[patch.file], patch.old); n != 1 {
			return "", fmt.Errorf("%w: %s contains %q %d times; use a Go release that Henge's README names",
				errUnsupportedToolchain, patch.file, patch.old, n)
		}
		sources[patch.file] = strings.Replace(sources[patch.file], patch.old, strings.ReplaceAll(patch.new, "$", patch.old), 1)
	}

	// The directory is named after its contents, so that other toolchains and other versions of this program never
	// change a file that a build is reading.
	digest := sha256.Sum256(fmt.Append(nil, root, sources, markerSource))
	dir := filepath.Join(cache, fmt.Sprintf("overlay-%x", digest[:6]))
	path := filepath.Join(dir, "overlay.json")
	sources["testing/synctest/henge_overlay.go"] = fmt.Sprintf(markerSource, path)

	replace := make(map[string]string)
	for file, source := range sources {
		patched := filepath.Join(dir, file)
		if err := ensureFile(patched, []byte(source)); err != nil {
			return "", err
		}
		replace[filepath.Join(root, "src", file)] = patched
	}

	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	return path, ensureFile(path, overlay)
}

// ensureFile writes a file unless it already has that content. It replaces the file atomically, because another process
// may be writing or compiling it.
func ensureFile(path string, content []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, content) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("create the directory for the overlay: %w", err)
	}

	temporary := path + "." + rand.Text()
	if err := os.WriteFile(temporary, content, 0o644); err != nil {
		return fmt.Errorf("write the overlay: %w", err)
	}
	return os.Rename(temporary, path)
}
