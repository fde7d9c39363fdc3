package nemesis

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/jepsen/internal/nemesis/tap"
)

// Look probes the host's capabilities by exercising each of them under dir, and removes everything that it created.
func Look(ctx context.Context, dir string) Findings {
	loopErr := probeLoopDisk(ctx, dir)
	return Findings{
		{Signals, true, "only child processes are signalled"},
		newFinding(Network, probeNamespaces(), "created a network namespace with a TAP device; traffic between nodes passes through a software switch"),
		newFinding(Mounts, probeTmpfs(dir), "mounted a tmpfs"),
		newFinding(LoopDisks, loopErr, "created and mounted an ext4 image"),
		probeCgroup(CPUQuota, cpuController, nil), probeCgroup(DiskQuota, ioController, loopErr),
		{ClockFile, true, "henge serve adds an offset from a file to its wall clock; the host's clock is not changed"},
	}
}

func newFinding(a Ability, err error, why string) Finding {
	if err != nil {
		return Finding{a, false, err.Error()}
	}
	return Finding{a, true, why}
}

func probeNamespaces() error {
	n, err := tap.New(link.NewTable(1, 1))
	if err != nil {
		return err
	}
	return n.Close()
}

func probeTmpfs(dir string) error {
	mountPoint := filepath.Join(dir, "memory")
	d, err := newTmpfsDisk(mountPoint)
	if err != nil {
		return errors.Join(err, os.RemoveAll(mountPoint))
	}
	return errors.Join(d.unmount(), os.Remove(mountPoint))
}

func probeLoopDisk(ctx context.Context, dir string) error {
	for _, tool := range []string{"mkfs.ext4", "mount", "cp"} {
		if _, err := exec.LookPath(tool); err != nil {
			return err
		}
	}
	mountPoint := filepath.Join(dir, "loop")
	d, err := newLoopDisk(ctx, mountPoint)
	if err == nil {
		err = d.unmount()
	}
	return errors.Join(err, os.RemoveAll(mountPoint), os.RemoveAll(mountPoint+".0.img"))
}

// probeCgroup tests whether the host supports a cgroup controller, by creating and removing an empty cgroup. The error
// argument is the result of a prerequisite probe; if it is not nil, it is reported instead.
func probeCgroup(a Ability, controller cgroupController, err error) Finding {
	if err != nil {
		return newFinding(a, err, "")
	}
	g, err := newCgroup(controller, fmt.Sprintf("henge-jepsen-look-%d", os.Getpid()))
	if err != nil {
		return newFinding(a, err, "")
	}
	version := 1
	if g.isV2 {
		version = 2
	}
	return newFinding(a, errors.Join(g.create(), g.remove()), fmt.Sprintf("created a cgroup (v%d) under %s", version, filepath.Dir(g.dir)))
}
