package loadgen

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/procfs"
)

// readUsage reads a process's usage from /proc. CPU time has a resolution of 10 ms.
func readUsage(pid int) (usageSnapshot, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return usageSnapshot{}, fmt.Errorf("process %d: %w", pid, err)
	}
	stat, err := p.Stat()
	if err != nil {
		return usageSnapshot{}, fmt.Errorf("process %d: %w", pid, err)
	}
	status, err := p.NewStatus()
	if err != nil {
		return usageSnapshot{}, fmt.Errorf("process %d: %w", pid, err)
	}
	return usageSnapshot{
		cpu:      time.Duration(stat.CPUTime() * float64(time.Second)),
		resident: int64(status.VmRSS), peak: int64(status.VmHWM),
	}, nil
}

// errNoListener means that no process visible to this one listens on the port.
var errNoListener = errors.New("no listening process found on this machine")

// ListenerPID returns the local process that listens on a TCP port.
func ListenerPID(port int) (pid int, err error) {
	inodes, err := listeningInodes(port)
	if err != nil {
		return 0, fmt.Errorf("port %d: %w", port, err)
	}

	// The kernel's socket table has no PIDs, so search every process for a descriptor of one of the sockets.
	all, err := procfs.AllProcs()
	if err != nil {
		return 0, fmt.Errorf("port %d: %w", port, err)
	}
	for _, p := range all {
		targets, err := p.FileDescriptorTargets()
		if err != nil {
			continue // the process has exited or belongs to another user
		}
		for _, target := range targets {
			inode, found := strings.CutPrefix(target, "socket:[")
			if found && inodes[strings.TrimSuffix(inode, "]")] {
				return p.PID, nil
			}
		}
	}
	return 0, fmt.Errorf("port %d: %w", port, errNoListener)
}

// listeningInodes returns the inodes of the sockets that listen on port.
func listeningInodes(port int) (map[string]bool, error) {
	const listen = 0x0A
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	four, err := fs.NetTCP() //nolint:staticcheck // netlink is faster, but not worth a dependency for one lookup
	if err != nil {
		return nil, err
	}
	six, err := fs.NetTCP6() //nolint:staticcheck // as above
	if err != nil {
		six = nil // the file does not exist without IPv6
	}

	inodes := make(map[string]bool)
	for _, line := range append(four, six...) {
		if line.St == listen && line.LocalPort == uint64(port) {
			inodes[fmt.Sprint(line.Inode)] = true
		}
	}
	return inodes, nil
}
