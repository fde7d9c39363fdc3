package nemesis

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// cpuPeriod is the scheduling period to which a CPU quota applies.
const cpuPeriod = 100 * time.Millisecond

// cgroupController holds the names of a controller in cgroup v1 and v2.
type cgroupController struct{ v1, v2 string }

var (
	cpuController = cgroupController{"cpu", "cpu"}
	ioController  = cgroupController{"blkio", "io"}
)

// cgroup is a control group that limits CPU or disk I/O. A process is throttled by moving it into the group, and
// released by moving it back.
type cgroup struct {
	dir     string // created when the first limit is set
	homeDir string // the cgroup to which a process returns when its limit is removed
	isV2    bool
}

// cgroupRoot returns the mount point of the hierarchy that provides the controller, preferring v1.
func cgroupRoot(controller cgroupController) (dir string, isV2 bool, err error) {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return "", false, err
	}

	unified := ""
	for line := range strings.Lines(string(mounts)) {
		fields := strings.Fields(line)
		switch {
		case len(fields) < 4:
		case fields[2] == "cgroup" && slices.Contains(strings.Split(fields[3], ","), controller.v1):
			return fields[1], false, nil
		case fields[2] == "cgroup2":
			unified = fields[1]
		}
	}

	// With v2, a child group has only the controllers that its parent enables.
	if unified == "" {
		return "", false, errors.New("no cgroup file system is mounted")
	}
	enabled, err := os.ReadFile(filepath.Join(unified, "cgroup.subtree_control"))
	if err != nil {
		return "", false, err
	}
	if slices.Contains(strings.Fields(string(enabled)), controller.v2) {
		return unified, true, nil
	}
	return "", false, fmt.Errorf("%s does not enable the %s controller (cgroup.subtree_control: %q)", unified, controller.v2, strings.TrimSpace(string(enabled)))
}

// newCgroup returns a handle for the named cgroup without creating it. When a process's limit is removed, it moves back
// to the cgroup of the current process.
func newCgroup(controller cgroupController, name string) (*cgroup, error) {
	root, isV2, err := cgroupRoot(controller)
	if err != nil {
		return nil, err
	}
	current, err := currentCgroup(controller, isV2)
	if err != nil {
		return nil, err
	}
	return &cgroup{dir: filepath.Join(root, name), homeDir: filepath.Join(root, current), isV2: isV2}, nil
}

// currentCgroup returns the path of this process's group, relative to the root of the hierarchy.
func currentCgroup(controller cgroupController, isV2 bool) (string, error) {
	raw, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(raw)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, path, _ := strings.Cut(rest, ":")
		isUnified := controllers == ""
		hasController := slices.Contains(strings.Split(controllers, ","), controller.v1)
		if isV2 && isUnified || !isV2 && hasController {
			return path, nil
		}
	}
	return "", errors.New("this process has no cgroup for controller " + controller.v1)
}

// create creates the group if it does not exist.
func (g *cgroup) create() error {
	if err := os.Mkdir(g.dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return nil
}

// limitIOPS limits a process to ops reads and ops writes per second on d. Asynchronous writeback by the kernel is not
// throttled.
func (g *cgroup) limitIOPS(pid int, d *testDisk, ops int) error {
	device, err := d.deviceNumber()
	if err != nil {
		return err
	}
	if g.isV2 {
		return g.configureAndAdd(pid, map[string]string{"io.max": fmt.Sprintf("%s riops=%d wiops=%d", device, ops, ops)})
	}
	limit := fmt.Sprintf("%s %d", device, ops)
	return g.configureAndAdd(pid, map[string]string{"blkio.throttle.read_iops_device": limit, "blkio.throttle.write_iops_device": limit})
}

// limitCPU limits a process to the given percentage of one CPU.
func (g *cgroup) limitCPU(pid, percent int) error {
	quota := (cpuPeriod * time.Duration(percent) / 100).Microseconds()
	period := cpuPeriod.Microseconds()
	if g.isV2 {
		return g.configureAndAdd(pid, map[string]string{"cpu.max": fmt.Sprintf("%d %d", quota, period)})
	}
	return g.configureAndAdd(pid, map[string]string{"cpu.cfs_period_us": fmt.Sprint(period), "cpu.cfs_quota_us": fmt.Sprint(quota)})
}

// configureAndAdd creates the group, writes its control files and moves the process into it.
func (g *cgroup) configureAndAdd(pid int, files map[string]string) error {
	err := g.create()
	for name, text := range files {
		err = errors.Join(err, writeControlFile(g.dir, name, text))
	}
	if err != nil {
		return err
	}
	return writeControlFile(g.dir, "cgroup.procs", strconv.Itoa(pid))
}

// removeLimit moves the process out of the group. It does nothing if pid is 0, which means that the node is not
// running.
func (g *cgroup) removeLimit(pid int) error {
	if pid == 0 {
		return nil
	}
	return writeControlFile(g.homeDir, "cgroup.procs", strconv.Itoa(pid))
}

// remove deletes the group, which must contain no processes.
func (g *cgroup) remove() error {
	err := os.Remove(g.dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

func writeControlFile(dir, file, text string) error {
	return os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600)
}
