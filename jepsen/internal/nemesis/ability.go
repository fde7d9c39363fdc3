package nemesis

import "fmt"

// Ability is a capability of the host that some faults require.
type Ability string

// The host capabilities that faults can require. The function Look probes them.
const (
	Signals   Ability = "signals"      // signalling child processes
	Network   Ability = "network"      // network namespaces connected by TAP devices
	Mounts    Ability = "mounts"       // mounting tmpfs
	LoopDisks Ability = "loop disks"   // mounting ext4 images on loop devices
	CPUQuota  Ability = "cpu quota"    // a cgroup CPU limit
	DiskQuota Ability = "disk quota"   // a cgroup I/O limit on a loop device
	ClockFile Ability = "clock offset" // offsetting a node's wall clock through a file
)

// Finding is the result of probing one Ability. Why describes the successful probe or the reason that it failed.
type Finding struct {
	Ability Ability `json:"ability"`
	Able    bool    `json:"able"`
	Why     string  `json:"why"`
}

// Findings lists the probe results for one host.
type Findings []Finding

// Find returns the finding for a. An ability that was not probed is reported as unavailable.
func (f Findings) Find(a Ability) Finding {
	for _, finding := range f {
		if finding.Ability == a {
			return finding
		}
	}
	return Finding{Ability: a, Why: "not probed"}
}

// Choose splits the named nemeses into those that the host supports and those that must be skipped. Each entry of
// skipped includes the reason.
func (f Findings) Choose(names []string) (able []string, skipped []string, err error) {
	for _, name := range names {
		needs, err := Needs(name)
		if err != nil {
			return nil, nil, err
		}
		if found := f.Find(needs); !found.Able {
			skipped = append(skipped, fmt.Sprintf("nemesis %s: %s", name, found.Why))
			continue
		}
		able = append(able, name)
	}
	return able, skipped, nil
}
