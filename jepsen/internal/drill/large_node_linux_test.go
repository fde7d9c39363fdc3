//go:build long

package drill

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

// These drills run a node with the largest default memtable. The small disks of the other drills would shrink it.

const (
	largeDiskBytes = 20 << 30
	keysPerMiB     = 1 << 20 / spaceValueBytes
)

// startWithLargeNode starts a cluster whose last node has --memory-mib 4096 and a sparse disk of its own, which is d.dirs[0].
func startWithLargeNode(t *testing.T, nodes int) *ownDisks {
	t.Helper()
	must.SkipUnlessLong(t)
	root := t.TempDir()
	image, dir := filepath.Join(root, "disk.img"), filepath.Join(root, fmt.Sprint("n", nodes), "data")
	must.Do(t, os.MkdirAll(dir, 0o700))
	must.Do(t, os.WriteFile(image, nil, 0o600))
	must.Do(t, os.Truncate(image, largeDiskBytes))

	for _, command := range [][]string{{"mkfs.ext4", "-q", "-m", "0", image}, {"mount", "-o", "loop,noinit_itable", image, dir}} {
		if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Skipf("%s, which needs root and a loop device: %v: %s", command[0], err, out)
		}
	}
	t.Cleanup(func() { must.Do(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })

	d := &ownDisks{dirs: []string{dir}, size: largeDiskBytes}
	d.start(t, cluster.Options{Dir: root, Nodes: nodes, Each: func(node int) []string {
		if node < nodes-1 {
			return nil
		}
		return []string{"--memory-mib", "4096"}
	}})
	return d
}

// leaveFree takes all but the given space of the large node's disk, as older data would.
func (d *ownDisks) leaveFree(t *testing.T, bytes int64) {
	t.Helper()
	filler := must.Get(os.Create(filepath.Join(d.dirs[0], "filler")))(t)
	must.Do(t, syscall.Fallocate(int(filler.Fd()), 0, 0, d.free(t, 0)-bytes))
	must.Do(t, filler.Close())
}

// putRange writes the given MiB of values, beginning with the key that follows the first MiB.
func (d *ownDisks) putRange(t *testing.T, bucket string, first, mib int) {
	t.Helper()
	for key := first * keysPerMiB; key < (first+mib)*keysPerMiB; key++ {
		if err := d.put(t, bucket, key, request.WriteOptions{}); err != nil {
			t.Fatalf("put after %d MiB, with %d MiB free: %v", key/keysPerMiB, d.free(t, 0)>>20, err)
		}
	}
}

// A new large node takes little more space than its WAL holds, although each of its first memtables has a WAL file.
func TestLargeNode_WALGrowsWithWrites(t *testing.T) {
	d := startWithLargeNode(t, 1)
	d.leaveFree(t, 1<<30)
	d.putRange(t, "new", 0, 100)

	if taken := 1<<30 - d.free(t, 0); taken > 350<<20 {
		t.Errorf("100 MiB of values took %d MiB", taken>>20)
	}
}

// A large replica that receives repairs and hints until its disk is full still has room to flush, so dropping a bucket frees the
// space without a restart.
func TestLargeNode_DropFreesFullDisk(t *testing.T) {
	d := startWithLargeNode(t, clusterSize)
	large := d.Nodes()[clusterSize-1]
	metric := func(name string) float64 { return must.Get(large.Metrics(t.Context()))(t)[name] }
	must.Get(d.client.CreateBucket(t.Context(), "keep", client.BucketChange{}))(t)

	// After its first flush, the node's memtables have their full size.
	d.putRange(t, "old", 0, 80)
	cluster.Eventually(t, spaceTimeout, "the first flush", func() (bool, string) {
		return metric("henge_store_flushes_total") > 0, "no flush"
	})
	d.leaveFree(t, must.Get(large.Status(t.Context()))(t).Disk.Mark+32<<20)

	// The other two nodes accept every put, and then fill this one's disk with what it has missed.
	d.putRange(t, "old", 80, 500)
	cluster.Eventually(t, spaceTimeout, "the disk is full", func() (bool, string) {
		return metric("henge_store_space_level") == 2, fmt.Sprint(d.free(t, 0)>>20, " MiB free")
	})

	full := d.free(t, 0)
	must.Do(t, d.client.DropBucket(t.Context(), "old"))
	took := cluster.Eventually(t, spaceTimeout, "the space is free", func() (bool, string) {
		return d.free(t, 0) > full+150<<20, fmt.Sprint(d.free(t, 0)>>20, " MiB free")
	})
	t.Logf("the disk was full with %d MiB free, and had %d MiB %v after the drop", full>>20, d.free(t, 0)>>20, took)

	cluster.Eventually(t, spaceTimeout, "all replicas accept a put", func() (bool, string) {
		err := d.put(t, "keep", 0, request.WriteOptions{W: request.All})
		return err == nil, fmt.Sprint(err, "; ", d.free(t, 0)>>20, " MiB free")
	})
	if log := string(must.Get(os.ReadFile(large.Log))(t)); strings.Contains(log, "no space left on device") {
		t.Error("a flush or compaction ran out of space")
	}
}
