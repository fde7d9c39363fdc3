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

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// TestAFullDiskOfOneIsNobodyElsesTrouble fills the disk of one of three nodes under load.
// The others fail no request; that node refuses with 507, or hands on, and says so; with
// room again it goes on without a restart, and nothing that was acknowledged is lost.
func TestAFullDiskOfOneIsNobodyElsesTrouble(t *testing.T) {
	path := binary(t)
	if os.Geteuid() != 0 {
		t.Skip("mounts a small file system, which needs root")
	}
	t.Parallel()
	dir := t.TempDir()
	data := mountDisk(t, filepath.Join(dir, "n1", "data"))
	c := cluster.Run(t, cluster.Options{Binary: path, Dir: dir})
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	load := startLoad(t, n2, n3)

	inflate(t, data, 2<<20) // between the marks: a twentieth of the disk, and a quarter of that
	cluster.Eventually(t, patience, "n1 says that it is short of room", func() (bool, string) {
		out := henge(t, c, "status")
		return strings.Contains(out, "ALARM: n1: the disk is "), out
	})
	handedOn(t, n1)
	if metric(t, n1, "henge_store_space_level") == 0 {
		t.Error("the metric of the disk's room says that there is enough")
	}
	inflate(t, data, 0) // nothing is left
	load.proceeds()
	handedOn(t, n1)

	pid := n1.PID()
	must.Do(t, os.Remove(filepath.Join(data, "balloon")))
	took := cluster.Eventually(t, patience, "n1 goes on", func() (bool, string) {
		out := henge(t, c, "status")
		return !strings.Contains(out, "ALARM: n1"), out
	})
	t.Logf("room again was noticed after %s", took.Round(time.Millisecond))
	if n1.PID() != pid || pid == 0 {
		t.Errorf("the process is %d, and was %d", n1.PID(), pid)
	}
	restart(t, n1) // what was acknowledged on a full disk is there
	load.through(n1, n2, n3)
	load.stop()
	if status, body, err := send(t, http.MethodPut, n1, bucket, "again", noiseOf(1)); err != nil || status != http.StatusNoContent {
		t.Errorf("a put with room again: %d %s %v", status, body, err)
	}
	cluster.Eventually(t, patience, "all replicas are alike", func() (bool, string) {
		out, err := c.Command(t.Context(), "verify", "--repair").CombinedOutput()
		return err == nil, string(out)
	})
}

// handedOn puts through a node that is short of room: each put is taken, by others, or
// refused for that reason.
func handedOn(t *testing.T, n *cluster.Node) {
	t.Helper()
	taken := 0
	for i := range 20 {
		status, body, err := send(t, http.MethodPut, n, bucket, fmt.Sprintf("full%d", i), []byte("x"))
		switch {
		case err == nil && status == http.StatusNoContent:
			taken++
		case err != nil || status != http.StatusInsufficientStorage:
			t.Errorf("a put through %s: %d %s %v, want 204 or 507", n.Name, status, body, err)
		}
	}
	t.Logf("%d of 20 puts through %s were taken, the others refused with 507", taken, n.Name)
}

// inflate fills a disk with a file, up to so many bytes.
func inflate(t *testing.T, dir string, left int64) {
	t.Helper()
	f := must.Get(os.OpenFile(filepath.Join(dir, "balloon"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600))(t)
	defer f.Close() //nolint:errcheck // nobody reads it
	chunk := make([]byte, 64<<10)
	for {
		var st syscall.Statfs_t
		must.Do(t, syscall.Statfs(dir, &st))
		if int64(st.Bavail)*st.Bsize <= left { //nolint:gosec // a small disk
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

// mountDisk mounts a small disk on dir.
func mountDisk(t *testing.T, dir string) string {
	t.Helper()
	must.Do(t, os.MkdirAll(dir, 0o700))
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", 96<<20)); err != nil {
		t.Skipf("mount a small file system: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	return dir
}
