package loadgen

import (
	"errors"
	"time"
)

// ErrUsageUnsupported is returned on systems other than Linux, where per-process CPU and memory use is not measured.
var ErrUsageUnsupported = errors.New("process CPU and memory use can be measured only on Linux")

// Process identifies a process of the load generator or of the store.
type Process struct {
	Name string
	PID  int
	Err  error // why the process cannot be measured, for example because it is remote
}

// Usage is the CPU and memory use of a process during a run.
type Usage struct {
	Name     string  `json:"name"`
	PID      int     `json:"pid"`
	CPU      float64 `json:"cpu_us_per_request,omitempty"` // user and system time per successful request
	Cores    float64 `json:"cores,omitempty"`              // average number of cores used
	Resident int64   `json:"resident_bytes,omitempty"`     // RSS at the end of the run
	Peak     int64   `json:"peak_bytes,omitempty"`         // peak RSS since the process started
	Error    string  `json:"error,omitempty"`              // why the process was not measured
}

// usageSnapshot is a process's cumulative CPU time and current memory use.
type usageSnapshot struct {
	cpu            time.Duration
	resident, peak int64
}

// usageTracker measures processes at the start and at the end of a run.
type usageTracker struct {
	processes   []Process
	first, last []usageSnapshot
}

// takeSnapshot reads the usage of every process and keeps the previous snapshot as the baseline. A process that fails
// once is not read again.
func (u *usageTracker) takeSnapshot() {
	now := make([]usageSnapshot, len(u.processes))
	for i := range now {
		if p := &u.processes[i]; p.Err == nil {
			now[i], p.Err = readUsage(p.PID)
		}
	}
	u.first, u.last = u.last, now
}

// summarize returns each process's usage between the last two snapshots, with CPU time normalized by duration and by
// request count.
func (u *usageTracker) summarize(took time.Duration, requests int64) (all []Usage) {
	for i, p := range u.processes {
		use := Usage{Name: p.Name, PID: p.PID}
		switch {
		case p.Err != nil:
			use.Error = p.Err.Error()
		case u.first == nil:
			use.Error = "the run ended before the measurement began"
		default:

			cpu := u.last[i].cpu - u.first[i].cpu
			use.Resident = u.last[i].resident
			use.Peak = u.last[i].peak
			use.Cores = cpu.Seconds() / took.Seconds()
			if requests > 0 {
				use.CPU = toMicros(cpu) / float64(requests)
			}
		}
		all = append(all, use)
	}
	return all
}
