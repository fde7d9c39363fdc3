package simulate

import (
	"cmp"
	"context"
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

// runtimePatch replaces the only occurrence of old in a file of package runtime. A $ in new stands for old.
type runtimePatch struct{ file, old, new string }

// runtimePatches returns the changes that make the order of goroutines in a synctest bubble a function of the program
// alone, provided that GOMAXPROCS is 1. Virtual time already fixes the order of instants; these fix the order within one.
func runtimePatches() []runtimePatch {
	return []runtimePatch{
		// Hash functions are keyed at startup, and decide the iteration order of maps.
		{"rand.go", "globalRand.state.Init(*seed)", "clear(seed[:])\n$"},

		// Map iteration, math/rand, select and simultaneous timers all draw random numbers.
		{"synctest.go", "type synctestDeadlockError struct {", bubbleRandSource + "$"},
		{"rand.go", "func rand() uint64 {", "$\nif b := getg().bubble; b != nil { return bubbleRand(b) }"},
		{"select.go", "j := cheaprandn(uint32(norder + 1))", "$\nif b := gp.bubble; b != nil { j = uint32(bubbleRand(b) % uint64(norder+1)) }"},
		{"time.go", "t.rand = cheaprand()", "$\nif b := getg().bubble; b != nil { t.rand = uint32(bubbleRand(b)) } else { t.rand = 0 }"},

		// A goroutine is preempted, or loses its processor during a system call, after a period of real time.
		{"proc.go", "func retake(now int64) uint32 {", "$\nif gomaxprocs == 1 && bubbleGen.Load() > 0 { return 0 }"},

		// The global run queue has priority on every 61st turn, and the runtime's own goroutines take turns too.
		{"proc.go", "if pp.schedtick%61 == 0 &&", "$ bubbleGen.Load() == 0 &&"},

		// The garbage collector preempts goroutines too, so it runs only between two instants.
		{"mgc.go", "func gcStart(trigger gcTrigger) {", "$\nif getg().bubble != nil && trigger.kind == gcTriggerHeap { return }"},
		{"synctest.go", "bubble.now = next", "$\nif (gcTrigger{kind: gcTriggerHeap}).test() { unlock(&bubble.mu); GC(); lock(&bubble.mu) }"},

		// A mutex becomes fair after a period of real time.
		{"sema.go", "func internal_sync_nanotime() int64 {", "$\nif b := getg().bubble; b != nil { return b.now }"},

		// Virtual time must pass while goroutines wait for a mutex, because Pebble holds one while it waits for the fsync
		// of a WAL that it rotates, which a slow disk delays.
		{"runtime2.go", "var isIdleInSynctest = [len(waitReasonStrings)]bool{", "$\nwaitReasonSyncMutexLock: true, waitReasonSyncRWMutexLock: true, waitReasonSyncRWMutexRLock: true,"},
	}
}

// bubbleRandSource is a SplitMix64 generator that restarts from the virtual time at each instant, so that a stray
// draw, such as one after a miss in a sync.Pool, does not affect later instants.
const bubbleRandSource = `
//go:nosplit
func bubbleRand(b *synctestBubble) uint64 {
	if bubbleRandTime != b.now {
		bubbleRandTime, bubbleRandState = b.now, uint64(b.now)
	}
	bubbleRandState += 0x9e3779b97f4a7c15
	x := (bubbleRandState ^ bubbleRandState>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

var bubbleRandTime int64
var bubbleRandState uint64

`

// writeRuntimeOverlay writes the patched files of the runtime to dir, and returns the file for go build -overlay. The
// toolchain itself is not modified.
func writeRuntimeOverlay(ctx context.Context, module, dir string) (string, error) {
	root, err := findPatchableRoot(ctx, module)
	if err != nil {
		return "", err
	}

	// A file with several patches is read from its patched copy after the first.
	replace := make(map[string]string)
	for _, patch := range runtimePatches() {
		original := filepath.Join(root, "src", "runtime", patch.file)
		patched := filepath.Join(dir, patch.file)
		if err := patch.apply(cmp.Or(replace[original], original), patched); err != nil {
			return "", err
		}
		replace[original] = patched
	}

	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, overlay, 0o644)
}

// findPatchableRoot returns GOROOT, unless it is in the module cache, where the go command allows no overlays.
func findPatchableRoot(ctx context.Context, module string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", "env", "GOROOT", "GOMODCACHE")
	cmd.Dir = module // its go.mod selects the toolchain
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go env: %w", err)
	}

	root, moduleCache, _ := strings.Cut(strings.TrimSpace(string(output)), "\n")
	if strings.HasPrefix(root, moduleCache+string(filepath.Separator)) {
		return "", fmt.Errorf("%w: the toolchain %s is in the module cache; install it elsewhere", errUnsupportedToolchain, root)
	}
	return root, nil
}

func (p runtimePatch) apply(from, to string) error {
	source, err := os.ReadFile(from)
	if err != nil {
		return fmt.Errorf("%w: %w", errUnsupportedToolchain, err)
	}
	if n := strings.Count(string(source), p.old); n != 1 {
		return fmt.Errorf("%w: runtime/%s contains %q %d times; use the Go release in go.mod", errUnsupportedToolchain, p.file, p.old, n)
	}

	patched := strings.Replace(string(source), p.old, strings.ReplaceAll(p.new, "$", p.old), 1)
	return os.WriteFile(to, []byte(patched), 0o644)
}
