//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// One of three nodes runs out of disk space under load. Requests through the other nodes never fail. The full node
// raises an alarm, and forwards writes or rejects them with 507. Once space is freed it recovers without a restart, and
// no acknowledged write is lost.
func TestFullDisk_OtherNodesUnaffected(t *testing.T) {
	path := hengeBinary(t)
	if os.Geteuid() != 0 {
		t.Skip("mounts a small file system, which needs root")
	}
	t.Parallel()
	dir := t.TempDir()
	data := mountDisk(t, filepath.Join(dir, "n1", "data"))
	c := cluster.Run(t, cluster.Options{Binary: path, Dir: dir})
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	load := startLoad(t, n2, n3)

	fillDisk(t, data, 4<<20) // between the two watermarks, which are 10% and 2.5% of the disk
	cluster.Eventually(t, waitTimeout, "n1 reports low disk space", func() (bool, string) {
		out := runHenge(t, c, "status")
		return strings.Contains(out, "ALARM: n1: low disk space"), out
	})
	checkForwardedOrRejected(t, n1)
	if readMetric(t, n1, "henge_store_space_level") == 0 {
		t.Error("henge_store_space_level does not show low disk space")
	}
	fillDisk(t, data, 0) // completely full
	load.waitForProgress()
	checkForwardedOrRejected(t, n1)

	pid := n1.PID()
	must.Do(t, os.Remove(filepath.Join(data, "balloon")))
	took := cluster.Eventually(t, waitTimeout, "n1 clears its alarm", func() (bool, string) {
		out := runHenge(t, c, "status")
		return !strings.Contains(out, "ALARM: n1"), out
	})
	t.Logf("free space was detected after %s", took.Round(time.Millisecond))
	if n1.PID() != pid || pid == 0 {
		t.Errorf("pid is %d, was %d; want no restart", n1.PID(), pid)
	}
	crashAndRestart(t, n1) // writes acknowledged while the disk was full must survive a crash
	load.routeTo(n1, n2, n3)
	load.stopAndCheck()
	if status, body, err := sendKeyRequest(t, http.MethodPut, n1, importBucket, "again", incompressibleValue(1)); err != nil || status != http.StatusNoContent {
		t.Errorf("put after freeing space: %d %s %v", status, body, err)
	}
	cluster.Eventually(t, waitTimeout, "all replicas converge", func() (bool, string) {
		out, err := c.Command(t.Context(), "verify", "--repair").CombinedOutput()
		return err == nil, string(out)
	})
}

// checkForwardedOrRejected sends puts through a node that is low on disk space. Each must either succeed on other
// replicas or fail with 507.
func checkForwardedOrRejected(t *testing.T, n *cluster.Node) {
	t.Helper()
	accepted := 0
	for i := range 20 {
		status, body, err := sendKeyRequest(t, http.MethodPut, n, importBucket, fmt.Sprintf("full%d", i), []byte("x"))
		switch {
		case err == nil && status == http.StatusNoContent:
			accepted++
		case err != nil || status != http.StatusInsufficientStorage:
			t.Errorf("a put through %s: %d %s %v, want 204 or 507", n.Name, status, body, err)
		}
	}
	t.Logf("%d of 20 puts through %s succeeded; the rest were rejected with 507", accepted, n.Name)
}

// fillDisk grows a file in dir until at most left bytes are free.
func fillDisk(t *testing.T, dir string, left int64) {
	t.Helper()
	f := must.Get(os.OpenFile(filepath.Join(dir, "balloon"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600))(t)
	defer f.Close() //nolint:errcheck // the contents are never read
	chunk := make([]byte, 64<<10)
	for {
		var st syscall.Statfs_t
		must.Do(t, syscall.Statfs(dir, &st))
		if int64(st.Bavail)*st.Bsize <= left {
			return
		}
		if _, err := f.Write(chunk); err != nil {
			if errors.Is(err, syscall.ENOSPC) {
				return
			}
			t.Fatal(err)
		}
	}
}

// mountDisk mounts a 96 MiB tmpfs on dir.
func mountDisk(t *testing.T, dir string) string {
	t.Helper()
	must.Do(t, os.MkdirAll(dir, 0o700))
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", 96<<20)); err != nil {
		t.Skipf("this host cannot mount a small file system: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	return dir
}
