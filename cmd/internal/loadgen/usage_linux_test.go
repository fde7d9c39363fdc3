package loadgen

import (
	"math"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestListener_FindsProcess(t *testing.T) {
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	addr, ok := l.Addr().(*net.TCPAddr)
	if !ok {
		t.Fatalf("unexpected listener address %v", l.Addr())
	}
	pid, err := ListenerPID(addr.Port)
	if err != nil || pid != os.Getpid() {
		t.Errorf("process %d, %v; want %d", pid, err, os.Getpid())
	}
	must.Do(t, l.Close())
	if pid, err := ListenerPID(addr.Port); err == nil {
		t.Errorf("closed port is attributed to process %d", pid)
	}
}

func TestUsage_CPUAndMemory(t *testing.T) {
	u := usageTracker{processes: []Process{{Name: "this", PID: os.Getpid()}, {Name: "none", PID: 1 << 30}}}
	u.takeSnapshot()
	if got := u.summarize(0, 0); got[0].Error == "" {
		t.Errorf("usage after a single snapshot is %+v, want an error", got[0])
	}
	const burn = 100 * time.Millisecond
	for begun := processCPUTime(t); processCPUTime(t)-begun < burn; {
	}
	u.takeSnapshot()
	got := u.summarize(time.Second, 10)
	used := time.Duration(got[0].Cores * float64(time.Second))
	if this := got[0]; this.Error != "" || used < burn-2*tick || used > 50*burn || math.Abs(this.CPU*10-toMicros(used)) > 1 || this.Resident < 1<<20 || this.Peak < this.Resident {
		t.Errorf("this process used %+v", this)
	}
	if got[1].Error == "" {
		t.Errorf("usage of a nonexistent process is %+v, want an error", got[1])
	}
}

// tick is the resolution of CPU times in /proc.
const tick = 10 * time.Millisecond

// processCPUTime returns this process's CPU time from getrusage, independently of /proc.
func processCPUTime(t *testing.T) time.Duration {
	t.Helper()
	var usage syscall.Rusage
	must.Do(t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
