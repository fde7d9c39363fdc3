package drill

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

const (
	smallDiskBytes  = 400 << 20
	spaceValueBytes = 64 << 10
)

// smallDisks is a cluster whose nodes each have a small file system of their own.
type smallDisks struct {
	*cluster.Cluster
	client *client.Client
	dirs   []string
	noise  *rand.ChaCha8
}

// startOnSmallDisks skips the test unless HENGE_SPACE is set, because these drills need root and 1.2 GB of memory, and
// write several gigabytes.
func startOnSmallDisks(t *testing.T, nodes int) *smallDisks {
	t.Helper()
	if os.Getenv("HENGE_SPACE") == "" || os.Geteuid() != 0 {
		t.Skip("fills real file systems; run as root with HENGE_SPACE=1")
	}
	root, d := t.TempDir(), &smallDisks{noise: rand.NewChaCha8([32]byte{})}
	for i := range nodes {
		dir := filepath.Join(root, fmt.Sprint("n", i+1), "data")
		must.Do(t, os.MkdirAll(dir, 0o700))
		must.Do(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("size=", smallDiskBytes)))
		t.Cleanup(func() { must.Do(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
		d.dirs = append(d.dirs, dir)
	}
	d.Cluster = cluster.Run(t, cluster.Options{Binary: cluster.Built(t), Dir: root, Nodes: nodes})
	d.client = must.Get(d.Nodes()[0].Client(client.Options{Timeout: time.Minute}))(t)
	t.Cleanup(func() { must.Do(t, d.client.Close()) })
	must.Get(d.client.SetSettings(t.Context(), client.SettingsChange{TimeoutMillis: new(int64(30_000))}))(t)
	return d
}

// free returns the free bytes of node i's disk.
func (d *smallDisks) free(t *testing.T, i int) int64 {
	t.Helper()
	var fs syscall.Statfs_t
	must.Do(t, syscall.Statfs(d.dirs[i], &fs))
	return int64(fs.Bavail) * int64(fs.Bsize) //nolint:gosec,unconvert // the disk is small, and the field's type varies
}

// put writes an incompressible value.
func (d *smallDisks) put(t *testing.T, bucket string, key int, o request.WriteOptions) error {
	t.Helper()
	value := make([]byte, spaceValueBytes)
	must.Get(d.noise.Read(value))(t)
	_, err := d.client.Bucket(bucket).Put(t.Context(), fmt.Sprint(key), value, o)
	return err
}

// fill writes until the disks are full, a third into the bucket "keep" and the rest into "old". It returns the keys in
// "old".
func (d *smallDisks) fill(t *testing.T, o request.WriteOptions) (old []int) {
	t.Helper()
	// A compaction can fill a disk for a moment, so go on until puts have been rejected for some time.
	for key, rejections := 0, 0; rejections < 12; {
		bucket, options := "old", o
		if key%3 == 0 {
			bucket, options.TTL = "keep", 0
		}
		err := d.put(t, bucket, key, options)
		if err != nil && strings.Contains(err.Error(), request.ErrFull.Error()) { // a quorum error has it only as text
			rejections++
			sleep(t.Context(), 250*time.Millisecond)
			continue
		}
		if must.Do(t, err); bucket == "old" {
			old = append(old, key)
		}
		key, rejections = key+1, 0
	}
	return old
}

// followAdvice waits until henge status prints the given text, and then calls act. It checks that every disk regains 90%
// of the given number of values within the limit, and that puts succeed again.
func (d *smallDisks) followAdvice(t *testing.T, advice string, values int, limit time.Duration, act func()) {
	t.Helper()
	cluster.Eventually(t, time.Minute, "status advises: "+advice, func() (bool, string) {
		out, _ := d.Command(t.Context(), "status").CombinedOutput() // the exit code reports the full disk
		return strings.Contains(string(out), advice), string(out)
	})
	var before []int64
	for i := range d.dirs {
		before = append(before, d.free(t, i))
	}
	began, size := time.Now(), int64(values)*spaceValueBytes
	act()
	cluster.Eventually(t, limit-time.Since(began), "90% of the bytes are free", func() (bool, string) {
		for i := range d.dirs {
			if freed := d.free(t, i) - before[i]; freed < size*9/10 {
				return false, fmt.Sprintf("n%d has freed %d of %d MiB", i+1, freed>>20, size>>20)
			}
		}
		return true, ""
	})
	t.Logf("90%% of %d MiB were free after %v", size>>20, time.Since(began).Round(time.Second))
	cluster.Eventually(t, time.Minute, "puts succeed", func() (bool, string) {
		err := d.put(t, "keep", -1, request.WriteOptions{W: request.All})
		return err == nil, fmt.Sprint(err)
	})
	must.Get(d.client.Bucket("keep").Get(t.Context(), "0", request.ReadOptions{R: request.All}))(t)
}

func TestSpace_DroppedBucket(t *testing.T) {
	d := startOnSmallDisks(t, clusterSize)
	old := d.fill(t, request.WriteOptions{W: request.All})
	d.followAdvice(t, "drop a bucket", len(old), time.Minute, func() { must.Do(t, d.client.DropBucket(t.Context(), "old")) })
}

func TestSpace_DeletedKeys(t *testing.T) {
	d := startOnSmallDisks(t, clusterSize)
	old := d.fill(t, request.WriteOptions{W: request.All})
	d.followAdvice(t, "delete keys", len(old), 2*time.Minute, func() {
		var wg sync.WaitGroup
		const clients = 8
		for first := range clients {
			wg.Go(func() {
				for i := first; i < len(old); i += clients {
					if _, err := d.client.Bucket("old").Delete(t.Context(), fmt.Sprint(old[i]), request.WriteOptions{}); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
	})
}

// A single node keeps expired values until the operator runs the command that henge status suggests.
func TestSpace_SingleNodeOptsIn(t *testing.T) {
	d := startOnSmallDisks(t, 1)
	old := d.fill(t, request.WriteOptions{TTL: 5 * time.Second})
	const command = "bucket set old --reclaim-early"
	d.followAdvice(t, command, len(old), time.Minute, func() { must.Do(t, d.Command(t.Context(), strings.Fields(command)...).Run()) })
}

// A cache writes ten times its disk's size and is never rejected. One node is down during the second half.
func TestSpace_Cache(t *testing.T) {
	const ttl, bytesPerSecond = 3 * time.Second, 30 << 20 // the live data stays under a quarter of the disk
	d := startOnSmallDisks(t, clusterSize)
	keys, began, leastFree := 10*smallDiskBytes/spaceValueBytes, time.Now(), int64(smallDiskBytes)
	for key := range keys {
		if key == keys/2 {
			must.Do(t, d.Nodes()[2].Kill())
		}
		sleep(t.Context(), time.Until(began.Add(time.Duration(key)*spaceValueBytes*time.Second/bytesPerSecond)))
		if err := d.put(t, "cache", key, request.WriteOptions{TTL: ttl}); err != nil {
			t.Fatalf("put %d of %d, with %d MiB free: %v", key, keys, d.free(t, 0)>>20, err)
		}
		leastFree = min(leastFree, d.free(t, 0), d.free(t, 1), d.free(t, 2))
	}
	t.Logf("wrote %d MiB in %v; at least %d MiB were always free", keys*spaceValueBytes>>20, time.Since(began).Round(time.Second), leastFree>>20)
}
