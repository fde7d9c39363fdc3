//go:build long

package nemesis

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hengedb/henge/internal/testutil/must"
)

// requireAbility skips the test if the host lacks a.
func requireAbility(t *testing.T, a Ability) {
	t.Helper()
	if f := Look(t.Context(), t.TempDir()).Find(a); !f.Able {
		t.Skipf("this host does not support %s: %s", a, f.Why)
	}
}

// Throttling slows the fsyncs of a process in the cgroup. The time without throttling is logged for comparison.
func TestCgroup_ThrottlesDisk(t *testing.T) {
	requireAbility(t, DiskQuota)
	mountPoint := filepath.Join(t.TempDir(), "data")
	d := must.Get(newLoopDisk(t.Context(), mountPoint))(t)
	g := must.Get(newCgroup(ioController, "henge-jepsen-slow-"+strconv.Itoa(os.Getpid())))(t)
	t.Cleanup(func() {
		if err := errors.Join(d.unmount(), g.remove()); err != nil {
			t.Error(err)
		}
	})
	const syncs = 10
	write := func(slow bool) time.Duration {
		t.Helper()
		// The shell first blocks on standard input, so that it can be moved into the cgroup before it writes.
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "read go; for i in $(seq 10); do echo $i | dd of="+mountPoint+"/f$i conv=fsync status=none; done")
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		must.Do(t, cmd.Start())
		if slow {
			if err := g.limitIOPS(cmd.Process.Pid, d, throttledDiskIOPS); err != nil {
				t.Error(err)
			}
		}
		began := time.Now()
		_, err = in.Write([]byte("\n"))
		must.Do(t, errors.Join(err, in.Close(), cmd.Wait()))
		return time.Since(began)
	}
	if took := write(true); took < syncs*time.Second/throttledDiskIOPS/2 {
		t.Errorf("%d fsyncs on a disk limited to %d IOPS took only %v", syncs, throttledDiskIOPS, took)
	}
	t.Logf("without throttling they take %v", write(false))
}

// A snapshot contains what was synced before it was taken, and nothing that was written afterwards. Earlier unsynced
// writes may or may not survive, so they are not tested.
func TestDisk_SnapshotKeepsSyncedWrites(t *testing.T) {
	requireAbility(t, LoopDisks)
	mountPoint := filepath.Join(t.TempDir(), "data")
	d := must.Get(newLoopDisk(t.Context(), mountPoint))(t)
	t.Cleanup(func() {
		if err := d.unmount(); err != nil {
			t.Error(err)
		}
	})
	file := filepath.Join(mountPoint, "synced")
	f := must.Get(os.Create(file))(t)
	_, err := f.WriteString("kept")
	must.Do(t, errors.Join(err, f.Sync(), f.Close()))
	dir, err := os.Open(mountPoint) // the directory entry must be synced too
	if err != nil {
		t.Fatal(err)
	}
	must.Do(t, errors.Join(dir.Sync(), dir.Close()))
	image := must.Get(d.snapshot(t.Context()))(t)
	must.Do(t, os.WriteFile(filepath.Join(mountPoint, "later"), []byte("gone"), 0o600))
	must.Do(t, d.restore(t.Context(), image))
	if got, err := os.ReadFile(file); string(got) != "kept" {
		t.Errorf("synced file contains %q, %v", got, err)
	}
	if _, err := os.Stat(filepath.Join(mountPoint, "later")); !os.IsNotExist(err) {
		t.Errorf("file written after the snapshot survived: %v", err)
	}
}

func TestDisk_FillAndFree(t *testing.T) {
	requireAbility(t, Mounts)
	mountPoint := filepath.Join(t.TempDir(), "data")
	d := must.Get(newTmpfsDisk(mountPoint))(t)
	t.Cleanup(func() {
		if err := d.unmount(); err != nil {
			t.Error(err)
		}
	})
	more := filepath.Join(mountPoint, "more")
	for range 2 {
		must.Do(t, d.fill())
		if err := os.WriteFile(more, make([]byte, 2<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("write to a full disk: got %v, want ENOSPC", err)
		}
		must.Do(t, d.removeBalloon())
		if err := os.WriteFile(more, make([]byte, 2<<20), 0o600); err != nil {
			t.Errorf("write after freeing space: %v", err)
		}
		must.Do(t, os.Remove(more))
	}
}

func TestCgroup_AddsAndReleasesProcess(t *testing.T) {
	requireAbility(t, CPUQuota)
	g := must.Get(newCgroup(cpuController, "henge-jepsen-test-"+strconv.Itoa(os.Getpid())))(t)
	ctx, cancel := context.WithCancel(t.Context())
	cmd := exec.CommandContext(ctx, "sleep", "60")
	must.Do(t, cmd.Start())
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // the error only reports the kill
		if err := g.remove(); err != nil {
			t.Error(err)
		}
	})
	groups := func() string {
		raw := must.Get(os.ReadFile("/proc/" + strconv.Itoa(cmd.Process.Pid) + "/cgroup"))(t)
		return string(raw)
	}
	before := groups()
	must.Do(t, g.limitCPU(cmd.Process.Pid, throttledCPUPercent))
	if !strings.Contains(groups(), filepath.Base(g.dir)) {
		t.Errorf("process is in cgroups %s, want %s among them", groups(), g.dir)
	}
	must.Do(t, g.removeLimit(cmd.Process.Pid))
	if groups() != before {
		t.Errorf("process is in cgroups %s, want %s as before", groups(), before)
	}
}
