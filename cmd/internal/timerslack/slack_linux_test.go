package timerslack

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"
)

// Relax also affects threads that start before it is called. The test runs in a child process because Relax re-executes
// the program.
func TestRelax_AppliesToAllThreads(t *testing.T) {
	const child = "HENGE_TEST_SLACK"
	if os.Getenv(child) != "" {
		earlyThread := make(chan time.Duration, 1)
		ready, done := make(chan struct{}), make(chan struct{})
		go func() {
			runtime.LockOSThread()
			close(ready)
			<-done
			earlyThread <- threadSlack()
		}()
		<-ready
		fmt.Println("start")
		Relax()
		close(done)
		fmt.Println("slack", <-earlyThread)
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if starts := strings.Count(string(out), "start\n"); !strings.Contains(string(out), fmt.Sprintln("slack", timerSlack)) || starts != 2 {
		t.Errorf("want 2 starts and a slack of %v, got:\n%s", timerSlack, out)
	}
}
