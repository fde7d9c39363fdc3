//go:build linux && long

package clients

import (
	"context"
	"maps"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// lockTTL leaves time for a renewal to fail over from a stopped node.
const lockTTL = 4 * time.Second

// lockCommand returns a command for the lock and the fenced resource that are both named after the test.
func lockCommand(t testing.TB, op string, token int64) command {
	c := command{Op: op, Bucket: model.SiblingsBucket, Key: []byte(t.Name()), Token: token}
	if op == "fence" {
		c.Bucket = model.CounterBucket
	}
	return c.with(writeOptions{TTL: lockTTL.String()})
}

// pid returns the process of a driver. Zero would make a signal reach the whole process group.
func (d driver) pid(t testing.TB) int {
	t.Helper()
	pid := d.ok(t, lockCommand(t, "pid", 0)).PID
	if pid <= 1 || pid == syscall.Getpid() {
		t.Fatalf("the driver has the process ID %d, want a process of its own", pid)
	}
	return pid
}

// A lock has one holder, is free after its release, and requires a bucket with siblings.
func testLocks(t *testing.T, d driver, _ string) {
	try := lockCommand(t, "try-lock", 0).with(writeOptions{TTL: "1h"})
	try.Key = append(try.Key, "/?é &"...)
	first := d.ok(t, try).Token
	d(try).wantError(t, "held", "none")
	d.ok(t, lockCommand(t, "check", first))
	d.ok(t, lockCommand(t, "unlock", first))

	second := d.ok(t, try).Token
	d.ok(t, lockCommand(t, "unlock", second))
	if second <= first {
		t.Errorf("token %d follows %d", second, first)
	}

	try.Bucket = model.LWWBucket
	d(try).wantError(t, "policy", "none")
}

// lockHistory checks the grants of one lock without comparing clocks.
type lockHistory struct {
	t *testing.T

	mu      sync.Mutex
	tokens  map[int64]bool
	highest int64
	held    map[string]int // the leases that were seen to be valid, by language
}

func (h *lockHistory) snapshot() (highest int64, held map[string]int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.highest, maps.Clone(h.held)
}

// acquire requires a token that is unique, and above all that were granted before the call.
func (h *lockHistory) acquire(d driver) (token int64, ok bool) {
	before, _ := h.snapshot()
	r := d(lockCommand(h.t, "lock", 0))

	h.mu.Lock()
	defer h.mu.Unlock()
	if r.Error != "" || r.Token <= before || h.tokens[r.Token] {
		h.t.Errorf("got token %d after %d, want a new and higher one; error: %q", r.Token, before, r.Error)
		return 0, false
	}
	h.tokens[r.Token] = true
	h.highest = max(h.highest, r.Token)
	return r.Token, true
}

// watch reports whether a lease stays valid for the given time. One that is valid after a later grant overlaps with it.
func (h *lockHistory) watch(d driver, token int64, duration time.Duration) bool {
	for end := time.Now().Add(duration); ; time.Sleep(50 * time.Millisecond) {
		isLast := time.Now().After(end)
		highest, _ := h.snapshot()
		if d(lockCommand(h.t, "check", token)).Error != "" {
			return false
		}
		if highest > token {
			h.t.Errorf("the lease with token %d is still valid after the grant of %d", token, highest)
		}
		if isLast {
			return true
		}
	}
}

func (h *lockHistory) contend(ctx context.Context, language string, d driver) {
	for round := 0; ctx.Err() == nil; round++ {
		token, ok := h.acquire(d)
		if !ok {
			return
		}

		// Every other lease lasts long enough for a renewal.
		if h.watch(d, token, time.Duration(round%2)*lockTTL*2/5) {
			h.mu.Lock()
			h.held[language]++
			h.mu.Unlock()
		}
		if r := d(lockCommand(h.t, "unlock", token)); r.Error != "" {
			h.t.Logf("%s: %s", language, r.Error)
		}
		time.Sleep(600 * time.Millisecond) // waiters are not served in order, and poll twice a second
	}
}

// awaitProgress waits until every language has held the lock again.
func (h *lockHistory) awaitProgress() {
	_, before := h.snapshot()
	cluster.Eventually(h.t, hangTimeout, "every language holds the lock", func() (bool, string) {
		_, held := h.snapshot()
		for _, language := range allLanguages {
			if held[language] == before[language] {
				return false, language + " has not"
			}
		}
		return true, ""
	})
}

// The three languages share a lock while nodes and holders are killed and paused. Leases never overlap, and tokens grow.
func TestClientFaults_Locks(t *testing.T) {
	must.SkipUnlessLong(t)
	c, _ := startCluster(t, cluster.Options{Nodes: nodeCount})
	nodes := c.Nodes()
	options := config{isSeparateProcess: true}
	for _, n := range nodes {
		options.URLs = append(options.URLs, n.URL)
	}
	drivers := make(map[string]driver)
	for _, language := range allLanguages {
		drivers[language] = startDriver(t, language, options)
	}

	h := &lockHistory{t: t, tokens: make(map[int64]bool), held: make(map[string]int)}
	var faults []fault
	for _, n := range nodes {
		faults = append(faults, stopFault(t, n), killFault(t, n))
	}
	contendDuringFaults(h, drivers, faults)

	for i, language := range allLanguages {
		rival := drivers[allLanguages[(i+1)%len(allLanguages)]]
		pauseHolder(h, drivers[language], rival)
		killHolder(h, startDriver(t, language, options), rival)
	}
	t.Logf("%d grants; valid leases during node faults: %v", len(h.tokens), h.held)
}

func contendDuringFaults(h *lockHistory, drivers map[string]driver, faults []fault) {
	var contenders sync.WaitGroup
	defer contenders.Wait()
	ctx, cancel := context.WithCancel(h.t.Context())
	defer cancel()
	for language, d := range drivers {
		contenders.Go(func() { h.contend(ctx, language, d) })
	}

	h.awaitProgress()
	for _, f := range faults {
		heal := f.inject()
		h.awaitProgress()
		heal()
		must.Do(h.t, f.node.Ready(ctx))
	}
}

// pauseHolder checks that renewals keep a lease beyond its TTL, and that a holder that is paused for longer notices
// its loss and is rejected by a fenced resource.
func pauseHolder(h *lockHistory, holder, rival driver) {
	t := h.t
	pid := holder.pid(t)
	var stale int64
	cluster.Eventually(t, hangTimeout, "a lease outlasts its TTL", func() (bool, string) {
		stale, _ = h.acquire(holder)
		return h.watch(holder, stale, lockTTL), "it was lost"
	})
	holder.ok(t, lockCommand(t, "fence", stale))

	must.Do(t, syscall.Kill(pid, syscall.SIGSTOP))
	current, _ := h.acquire(rival)
	rival.ok(t, lockCommand(t, "fence", current))
	must.Do(t, syscall.Kill(pid, syscall.SIGCONT))

	holder(lockCommand(t, "check", stale)).wantError(t, "lost", "none")
	holder.ok(t, lockCommand(t, "fence", stale))
	holder.get(model.CounterBucket, t.Name()).wantCount(t, current)
	holder(lockCommand(t, "unlock", stale)).wantError(t, "lost", "none")
	rival(lockCommand(t, "unlock", current)) // if this fails, the next grant waits for the TTL
}

// killHolder checks that the lock of a dead process passes on.
func killHolder(h *lockHistory, holder, rival driver) {
	h.acquire(holder)
	must.Do(h.t, syscall.Kill(holder.pid(h.t), syscall.SIGKILL))
	if token, ok := h.acquire(rival); ok {
		rival(lockCommand(h.t, "unlock", token))
	}
}
