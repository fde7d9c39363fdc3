//go:build long

package aging

import (
	"cmp"
	"maps"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

const (
	// rolloutInterval leaves a key that is written once per rollout the minute of rest after which GC prunes it.
	rolloutInterval = 110 * time.Second
	// day is the grace period. Every pod is replaced three times within it.
	day = 3 * rolloutInterval
	// maxSkew is the minimum, or the margins of a backup's cursor would reach back beyond the previous rollout.
	maxSkew = 15 * time.Second
	// busyInterval is the time between two writes of a busy key after a rollout. The key thus never rests for a minute.
	busyInterval = 28 * time.Second
	// crashInterval is the number of rollouts from one that kills writes in flight to the next.
	crashInterval = 5
	// progressInterval is the number of rollouts between two logged samples, which remain if a run is interrupted.
	progressInterval = 100

	// The long run compares the peaks of the last rollouts with those of the rollouts up to earlyRollouts.
	earlyRollouts = 30
	windowLength  = 10

	// warmUpWrites fills a document's lists of recent increments and removals, which are bounded by count. A resting
	// document would otherwise take hundreds of rollouts to reach its full size.
	warmUpWrites = 256
)

// This is TestRollouts_Long for four days. It compares only the counts that level off within two, and leaves the
// Deployment, whose layout changes cost three times as much, to the full level.
func TestRollouts_Short(t *testing.T) {
	const rollouts = 12
	counts := regexp.MustCompile(`^(entries|stored keys|allocations|goroutines)`)
	for _, controller := range []controller{statefulSet, deployment} {
		t.Run(string(controller), func(t *testing.T) {
			if controller == deployment {
				must.SkipUnlessLong(t)
			}

			withService(t, controller, func(t *testing.T, s *service) {
				samples := s.run(rollouts)
				for _, measured := range samples {
					maps.DeleteFunc(measured, func(name string, _ int) bool { return !counts.MatchString(name) })
				}
				checkLevel(t, samples[:rollouts/2], samples[rollouts/2:])
			})
		})
	}
}

// No measure grows with the number of rollouts, no call fails between them, and every total is exact.
func TestRollouts_Long(t *testing.T) {
	rollouts := countFromEnv(t, "HENGE_ROLLOUTS", earlyRollouts+windowLength)
	for _, controller := range []controller{statefulSet, deployment} {
		t.Run(string(controller), func(t *testing.T) {
			withService(t, controller, func(t *testing.T, s *service) {
				for range warmUpWrites {
					s.mustWrite(s.keysOf("documents", "carts", "nearest-documents"))
				}
				samples := s.run(rollouts)
				checkLevel(t, samples[earlyRollouts-windowLength:earlyRollouts], samples[rollouts-windowLength:])
			})
		})
	}
}

// countFromEnv returns the size of a long run, and skips the test if that is not set.
func countFromEnv(t *testing.T, name string, minimum int) int {
	t.Helper()
	if os.Getenv(name) == "" {
		t.Skipf("takes minutes; set %s", name)
	}

	count, err := strconv.Atoi(os.Getenv(name))
	if err != nil || count < minimum {
		t.Fatalf("%s=%s: want a number of at least %d", name, os.Getenv(name), minimum)
	}
	return count
}

// service is the workload of a cluster that is rolled out.
type service struct {
	*shop
	busy, resting []*liveKey
	failedCalls   atomic.Int64 // during rollouts

	pins       int           // the most that any key has had
	expiredFor time.Duration // the longest that any record has been stored after its expiry
}

// withService runs a test on a new cluster of three pods.
func withService(t *testing.T, controller controller, test func(*testing.T, *service)) {
	backupDir := t.TempDir()
	newDisk := func() (vfs.FS, string) { return vfs.NewMem(), "/data" }
	options := clusterOptions{podCount: 3, controller: controller, cacheBytes: 4 << 20, memTableBytes: 512 << 10, newDisk: newDisk}
	simulate(t, options, func(t *testing.T, c *cluster) {
		s := openService(c, backupDir)
		defer s.close()
		test(t, s)
	})
}

// run performs the given number of rollouts, and returns a sample for each.
func (s *service) run(rollouts int) (samples []sample) {
	for i := 1; i <= rollouts; i++ {
		samples = append(samples, s.runInterval(i))
		if i%progressInterval == 0 {
			s.t.Logf("after %d rollouts: %v", i, samples[i-1])
		}
	}

	s.t.Logf("%d calls failed during %d rollouts; a key had up to %d pins; %d backups were full", s.failedCalls.Load(), rollouts, s.pins, s.fullBackups)
	s.t.Logf("expired records stayed for up to %.2f grace periods; the cluster state has %d bytes",
		s.expiredFor.Seconds()/day.Seconds(), len(s.pods[0].inside.ClusterState().Raw()))
	s.checkLimits(peaks(samples))
	s.checkRestore()
	return samples
}

func openService(c *cluster, backupDir string) *service {
	must.Get(c.anyPod().node.SetSettings(c.t.Context(), func(s henge.Settings) (henge.Settings, error) {
		s.GraceMillis, s.SkewMillis = day.Milliseconds(), maxSkew.Milliseconds()
		return s, nil
	}))(c.t)
	for _, name := range slices.Sorted(maps.Keys(keyBuckets)) {
		c.createBucket(name, keyBuckets[name])
	}

	return &service{shop: openShop(c, backupDir), busy: newLiveKeys(c, "busy"), resting: newLiveKeys(c, "resting")}
}

func (s *service) keysOf(buckets ...string) []*liveKey {
	return slices.DeleteFunc(slices.Concat(s.busy, s.resting), func(k *liveKey) bool { return !slices.Contains(buckets, k.bucket) })
}

// write writes all keys concurrently, and passes each error to onError.
func (s *service) write(keys []*liveKey, onError func(*liveKey, error)) {
	var writers sync.WaitGroup
	for _, k := range keys {
		writers.Go(func() {
			if err := k.write(k, s.t.Context()); err != nil {
				onError(k, err)
			}
		})
	}
	writers.Wait()
}

func (s *service) mustWrite(keys []*liveKey) {
	s.write(keys, func(k *liveKey, err error) { s.t.Errorf("a write to %s failed outside a rollout: %v", k.key, err) })
}

func (s *service) writeDuringRollout() {
	s.write(s.busy, func(*liveKey, error) { s.failedCalls.Add(1) })
}

// runInterval performs a rollout, serves until the next is due, and returns a sample.
func (s *service) runInterval(rollout int) sample {
	next := time.Now().Add(rolloutInterval)
	if rollout%crashInterval == 0 {
		s.crash(s.writeDuringRollout)
	}
	s.rollOut(s.writeDuringRollout)

	s.mustWrite(s.resting)

	// A scan after a rollout can give the tombstones of a linearizable bucket new ballots, by which GC dates their removal.
	// It must precede the backup by more than the margins for clock skew, or the next backup would be a full one.
	s.releaseClaims()
	s.addRecords()

	// The cheaper round of writes is the one that has overlapped with less background work.
	var costs []allocations
	for range 2 {
		time.Sleep(busyInterval)
		costs = append(costs, measureAllocations(func() { s.mustWrite(s.busy) }))
	}
	cost := slices.MinFunc(costs, func(a, b allocations) int { return cmp.Compare(a.bytes, b.bytes) })

	// A process evicts nothing from a linearizable key's history in its first 30 seconds, because it cannot rule out that
	// the clocks have just jumped. A key that is only ever written then grows to causal.MaxHistory entries.
	if rollout%crashInterval == 0 {
		s.mustWrite(s.keysOf("linearizable"))
	}

	s.checkDerivedState()
	s.backUp()
	measured := sample{
		"allocations per write": cost.objects / len(s.busy), "allocated bytes per write": cost.bytes / len(s.busy),
		"goroutines": runtime.NumGoroutine(),
	}
	s.expiredFor = max(s.expiredFor, s.measure(measured))
	for _, k := range slices.Concat(s.busy, s.resting) {
		s.pins = max(s.pins, k.measure(measured))
	}

	time.Sleep(time.Until(next))
	return measured
}

// checkLimits checks the bounds that hold throughout a run.
func (s *service) checkLimits(peak sample) {
	// The context of a document also has its recent removals.
	for _, k := range s.keysOf("plain", "redis", "linearizable", "nearest") {
		if length := peak["context of "+k.key]; length > maxContextLength {
			s.t.Errorf("the context of %s had %d characters, want at most %d", k.key, length, maxContextLength)
		}
	}
	if s.controller == deployment && s.expiredFor > 2*day {
		s.t.Errorf("a record was stored %v after its expiry, want at most two grace periods of %v", s.expiredFor, day)
	}

	// A chain of backups ends with its retention. In a Deployment, so does one during which a process has crashed.
	chains := 1 + int(time.Duration(s.records)*rolloutInterval/backupRetention)
	if s.controller == deployment {
		chains += s.records / crashInterval
	}
	if s.fullBackups > chains {
		s.t.Errorf("%d of %d backups were full, want at most %d", s.fullBackups, s.records, chains)
	}

	if s.pins == 0 {
		s.t.Error("no key has had a pin, so no crash has interrupted a write")
	}
}
