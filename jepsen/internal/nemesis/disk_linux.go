package nemesis

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// diskBytes is the size of each test disk. It is far more than a one-minute run writes, yet small enough to fill or
// copy quickly.
const diskBytes = 256 << 20

// balloonFile is the file that takes up a disk's free space.
const balloonFile = "balloon"

// testDisk is a dedicated file system for one node's data, either tmpfs or an ext4 image on a loop device. Only the
// latter supports simulated power failures.
type testDisk struct {
	mountPoint string
	image      string // path of the image file; empty for tmpfs
	generation int    // number of power failures, each of which creates a new image
}

func newTmpfsDisk(mountPoint string) (*testDisk, error) {
	if err := os.MkdirAll(mountPoint, 0o700); err != nil {
		return nil, err
	}
	if err := unix.Mount("tmpfs", mountPoint, "tmpfs", 0, fmt.Sprintf("size=%d", diskBytes)); err != nil {
		return nil, fmt.Errorf("mount tmpfs: %w", err)
	}
	return &testDisk{mountPoint: mountPoint}, nil
}

// newLoopDisk creates an ext4 image next to mountPoint and mounts it.
func newLoopDisk(ctx context.Context, mountPoint string) (*testDisk, error) {
	if err := os.MkdirAll(mountPoint, 0o700); err != nil {
		return nil, err
	}

	d := &testDisk{mountPoint: mountPoint, image: mountPoint + ".0.img"}
	f, err := os.Create(d.image)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(f.Truncate(diskBytes), f.Close()); err != nil {
		return nil, err
	}

	if err := runTool(ctx, "mkfs.ext4", "-q", "-F", "-m", "0", d.image); err != nil {
		return nil, err
	}
	if err := d.mount(ctx); err != nil {
		return nil, err
	}

	// Remove what mkfs created, because a new store requires an empty directory.
	return d, os.RemoveAll(filepath.Join(mountPoint, "lost+found"))
}

// runTool runs a system command and includes its output in any error.
func runTool(ctx context.Context, name string, args ...string) error {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %v: %w: %s", name, args, err, bytes.TrimSpace(out))
	}
	return nil
}

func (d *testDisk) mount(ctx context.Context) error {
	return runTool(ctx, "mount", "-o", "loop", d.image, d.mountPoint)
}

// deviceNumber returns the disk's "major:minor" number, by which cgroups identify it.
func (d *testDisk) deviceNumber() (string, error) {
	var s unix.Stat_t
	if err := unix.Stat(d.mountPoint, &s); err != nil {
		return "", fmt.Errorf("stat %s: %w", d.mountPoint, err)
	}
	return fmt.Sprintf("%d:%d", unix.Major(s.Dev), unix.Minor(s.Dev)), nil
}

// unmount unmounts the disk, which must no longer be in use. It retries on EBUSY, because a process that was just
// killed may still be closing its files.
func (d *testDisk) unmount() error {
	var err error
	for range 100 {
		if err = unix.Unmount(d.mountPoint, 0); !errors.Is(err, unix.EBUSY) {
			break
		}
		time.Sleep(20 * time.Millisecond) //nolint:forbidigo // polls the real kernel, which offers no notification
	}
	if err != nil {
		return fmt.Errorf("unmount %s: %w", d.mountPoint, err)
	}
	return nil
}

// snapshot copies the disk's ext4 image file and returns the path of the copy. Unsynced writes that are only in the
// page cache are not included. The process that uses the disk must be paused.
func (d *testDisk) snapshot(ctx context.Context) (string, error) {
	to := fmt.Sprintf("%s.%d.img", d.mountPoint, d.generation+1)
	return to, runTool(ctx, "cp", "--sparse=always", d.image, to)
}

// restore replaces the disk with a snapshot. The process that used the disk must have exited.
func (d *testDisk) restore(ctx context.Context, image string) error {
	if err := d.unmount(); err != nil {
		return err
	}
	old := d.image
	d.image = image
	d.generation = d.generation + 1
	return errors.Join(d.mount(ctx), os.Remove(old))
}

// fill allocates all free space.
func (d *testDisk) fill() error {
	var s unix.Statfs_t
	if err := unix.Statfs(d.mountPoint, &s); err != nil {
		return fmt.Errorf("statfs %s: %w", d.mountPoint, err)
	}
	f, err := os.OpenFile(filepath.Join(d.mountPoint, balloonFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	free := int64(s.Bavail) * int64(s.Bsize) //nolint:unconvert // Bsize has 32 bits on some systems
	// The node is still writing, so there may be less free space than Statfs reported.
	for free > 0 {
		if err = unix.Fallocate(int(f.Fd()), 0, 0, free); !errors.Is(err, unix.ENOSPC) {
			break
		}
		free -= 1 << 20
	}
	return errors.Join(err, f.Close())
}

// removeBalloon frees the space that fill allocated.
func (d *testDisk) removeBalloon() error {
	err := os.Remove(filepath.Join(d.mountPoint, balloonFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
