//go:build long

package drill

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

const (
	spaceValueBytes = 64 << 10
	// spaceTimeout is far longer than any step takes, even on an overloaded machine. The drills log the actual times.
	spaceTimeout = 4 * time.Minute
)

// ownDisks is a cluster in which nodes have file systems of their own.
type ownDisks struct {
	*cluster.Cluster
	client *client.Client
	dirs   []string
	size   int64 // of each disk
	isLong bool  // HENGE_SPACE_MIB has set the size, which selects the long form of the cache drill
}

func startOnSmallDisks(t *testing.T, nodes int) *ownDisks {
	t.Helper()
	must.SkipUnlessLong(t)
	t.Parallel()
	root, d := t.TempDir(), &ownDisks{size: 32 << 20}
	if mib := os.Getenv("HENGE_SPACE_MIB"); mib != "" {
		d.size, d.isLong = must.Get(strconv.ParseInt(mib, 10, 32))(t)<<20, true
	}
	for i := range nodes {
		dir := filepath.Join(root, fmt.Sprint("n", i+1), "data")
		must.Do(t, os.MkdirAll(dir, 0o700))
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("size=", d.size)); err != nil {
			t.Skipf("mount a small file system, which needs root: %v", err)
		}
		t.Cleanup(func() { must.Do(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
		d.dirs = append(d.dirs, dir)
	}
	d.start(t, cluster.Options{Dir: root, Nodes: nodes, Room: 1})
	return d
}

// start starts the nodes, and connects the client to the first.
func (d *ownDisks) start(t *testing.T, o cluster.Options) {
	t.Helper()
	o.Binary = cluster.Built(t)
	d.Cluster = cluster.Run(t, o)
	d.client = must.Get(d.Nodes()[0].Client(client.Options{Timeout: time.Minute}))(t)
	t.Cleanup(func() { must.Do(t, d.client.Close()) })
	must.Get(d.client.SetSettings(t.Context(), client.SettingsChange{TimeoutMillis: new(int64(30_000))}))(t)
}

// free returns the free bytes of node i's disk.
func (d *ownDisks) free(t *testing.T, i int) int64 {
	t.Helper()
	var fs syscall.Statfs_t
	must.Do(t, syscall.Statfs(d.dirs[i], &fs))
	return int64(fs.Bavail) * int64(fs.Bsize) //nolint:unconvert // the field's type varies
}

// put writes an incompressible value.
func (d *ownDisks) put(t *testing.T, bucket string, key int, o request.WriteOptions) error {
	t.Helper()
	value := make([]byte, spaceValueBytes)
	var seed [32]byte
	copy(seed[:], strconv.Itoa(key))
	_, _ = rand.NewChaCha8(seed).Read(value) // never fails
	_, err := d.client.Bucket(bucket).Put(t.Context(), fmt.Sprint(key), value, o)
	return err
}

// isKept reports whether fill writes a key to the bucket "keep" rather than "old".
func isKept(key int) bool { return key%3 == 0 }

// fill writes the keys from 0 up, until puts are rejected and henge status prints the given advice. It returns their
// number. Only those in the bucket "old" get the TTL.
func (d *ownDisks) fill(t *testing.T, ttl time.Duration, advice string) (keys int) {
	t.Helper()
	once := *d // without retries, each of which would back off for a second
	once.client = must.Get(d.Nodes()[0].Client(client.Options{Timeout: time.Minute, Attempts: 1}))(t)
	defer func() { must.Do(t, once.client.Close()) }()
	cluster.Eventually(t, spaceTimeout, "status advises: "+advice, func() (bool, string) {
		// A compaction takes space for a moment, so the disk counts as full only after several rejections in a row.
		for rejections := 0; rejections < 10; {
			bucket, o := "old", request.WriteOptions{W: request.All, TTL: ttl}
			if isKept(keys) {
				bucket, o.TTL = "keep", 0
			}
			switch err := once.put(t, bucket, keys, o); {
			case err == nil:
				keys, rejections = keys+1, 0
			case strings.Contains(err.Error(), request.ErrFull.Error()): // a quorum error has it only as text
				rejections++
				sleep(t.Context(), 400*time.Millisecond)
			default:
				return false, err.Error()
			}
		}
		out, _ := d.Command(t.Context(), "status").CombinedOutput() // the exit code reports the full disk
		return strings.Contains(string(out), advice), string(out)
	})
	return keys
}

// checkFreed calls act, and checks that every disk then regains 90% of the bytes in the bucket "old" without further
// writes, that puts succeed again, and that the bucket "keep" is complete.
func (d *ownDisks) checkFreed(t *testing.T, keys int, act func()) {
	t.Helper()
	var before []int64
	for i := range d.dirs {
		before = append(before, d.free(t, i))
	}
	began, size := time.Now(), int64(keys)*2/3*spaceValueBytes
	act()
	cluster.Eventually(t, spaceTimeout, "90% of the bytes are free", func() (bool, string) {
		for i := range d.dirs {
			if freed := d.free(t, i) - before[i]; freed < size*9/10 {
				return false, fmt.Sprintf("n%d has freed %d of %d KiB", i+1, freed>>10, size>>10)
			}
		}
		return true, ""
	})
	t.Logf("%d MiB of values filled a disk of %d; 90%% of %d MiB were free after %v",
		keys*spaceValueBytes>>20, d.size>>20, size>>20, time.Since(began).Round(100*time.Millisecond))
	cluster.Eventually(t, spaceTimeout, "puts succeed", func() (bool, string) {
		err := d.put(t, "keep", -1, request.WriteOptions{W: request.All})
		return err == nil, fmt.Sprint(err)
	})
	for key := range keys {
		if isKept(key) {
			must.Get(d.client.Bucket("keep").Get(t.Context(), fmt.Sprint(key), request.ReadOptions{}))(t)
		}
	}
}

func TestSpace_DroppedBucket(t *testing.T) {
	d := startOnSmallDisks(t, clusterSize)
	d.checkFreed(t, d.fill(t, 0, "drop a bucket"), func() { must.Do(t, d.client.DropBucket(t.Context(), "old")) })
}

func TestSpace_DeletedKeys(t *testing.T) {
	d := startOnSmallDisks(t, clusterSize)
	keys := d.fill(t, 0, "delete keys")
	d.checkFreed(t, keys, func() {
		for key := range keys {
			if !isKept(key) {
				must.Get(d.client.Bucket("old").Delete(t.Context(), fmt.Sprint(key), request.WriteOptions{W: request.All}))(t)
			}
		}
	})
}

// Adding a node frees the full disks from which it takes partitions, without further writes.
func TestSpace_AddedNode(t *testing.T) {
	d := startOnSmallDisks(t, clusterSize)
	keys := d.fill(t, 0, "delete keys")
	totalFree := func() (bytes int64) {
		for i := range d.dirs {
			bytes += d.free(t, i)
		}
		return bytes
	}
	before := totalFree()

	added := must.Get(d.Another())(t)
	must.Do(t, added.Launch(t.Context()))
	for _, command := range []string{"layout stage add n4", "layout apply --yes"} {
		cluster.Eventually(t, spaceTimeout, command, func() (bool, string) {
			out, err := d.Command(t.Context(), strings.Fields(command)...).CombinedOutput()
			return err == nil, string(out)
		})
	}

	// Each old node hands over a quarter of its keys.
	moved := int64(keys) * 3 / 4 * spaceValueBytes
	cluster.Eventually(t, spaceTimeout, "most of the moved bytes are free", func() (bool, string) {
		freed := totalFree() - before
		return freed >= moved*3/4, fmt.Sprintf("%d of %d KiB", freed>>10, moved>>10)
	})
}

// A single node keeps expired values until the operator runs the command that henge status suggests.
func TestSpace_SingleNodeOptsIn(t *testing.T) {
	const command = "bucket set old --reclaim-early"
	d := startOnSmallDisks(t, 1)
	d.checkFreed(t, d.fill(t, time.Second, command), func() { must.Do(t, d.Command(t.Context(), strings.Fields(command)...).Run()) })
}

// A cache whose live data takes almost a quarter of the disk is never rejected. Halfway through, one node stops
// responding, as after a power failure.
//
// The long form writes ten times the disk's size at a fixed rate, and needs spare CPU. The short form
// writes twice its size, and pauses while less than half of a disk is free, so that it passes however little CPU the nodes get.
func TestSpace_Cache(t *testing.T) {
	d := startOnSmallDisks(t, clusterSize)
	must.Get(d.client.CreateBucket(t.Context(), "cache", client.BucketChange{}))(t)
	keysPerDisk, keys, ttl := int(d.size/spaceValueBytes), 2*int(d.size/spaceValueBytes), time.Second
	if d.isLong {
		keys, ttl = 10*keysPerDisk, 5*time.Second
	}
	interval := ttl * 100 / 24 / time.Duration(keysPerDisk)

	began, leastFree, inFlight := time.Now(), d.size, make(chan struct{}, 16)
	var puts sync.WaitGroup
	defer puts.Wait()
	for key, due := 0, began; key < keys && !t.Failed(); key++ {
		if key == keys/2 {
			must.Do(t, d.Nodes()[2].Pause())
		}

		cluster.Eventually(t, spaceTimeout, "half of each disk is free", func() (bool, string) {
			free := min(d.free(t, 0), d.free(t, 1))
			if key < keys/2 {
				free = min(free, d.free(t, 2))
			}
			leastFree = min(leastFree, free)
			return d.isLong || free > d.size/2, fmt.Sprint(free, " bytes")
		})

		if due = due.Add(interval); time.Since(due) > ttl/25 { // catching up would exceed a quarter of the disk
			due = time.Now()
		}
		sleep(t.Context(), time.Until(due))

		inFlight <- struct{}{}
		puts.Go(func() {
			// On an overloaded machine, a put can take longer than its TTL.
			if err := d.put(t, "cache", key, request.WriteOptions{TTL: ttl}); err != nil && !strings.Contains(err.Error(), "it expired at") {
				t.Errorf("put %d of %d: %v", key, keys, err)
			}
			<-inFlight
		})
	}

	puts.Wait()
	for _, n := range d.Nodes()[:2] { // a put also succeeds if only one of three nodes rejects it
		if refused := must.Get(n.Metrics(t.Context()))(t)["henge_store_refused_total"]; refused > 0 && d.isLong {
			t.Errorf("%s rejected %v writes", n.Name, refused)
		}
	}
	t.Logf("%d MiB with a TTL of %v took %v (planned: %v); at least %d of %d MiB were always free", keys*spaceValueBytes>>20, ttl,
		time.Since(began).Round(time.Second), (interval * time.Duration(keys)).Round(time.Second), leastFree>>20, d.size>>20)
}
