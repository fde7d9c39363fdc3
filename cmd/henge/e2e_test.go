//go:build unix

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/dev"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/process"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// e2eTimeout bounds every wait in the end-to-end tests, with ample margin for a busy machine.
const e2eTimeout = 60 * time.Second

// hengeBinary returns the path of the built command, for tests that start real processes.
func hengeBinary(t *testing.T) string {
	t.Helper()
	must.SkipUnlessLong(t)
	return cluster.Built(t)
}

// devProcess is a running "henge dev".
type devProcess struct {
	t      *testing.T
	cmd    *exec.Cmd
	events chan dev.Event
	nodes  []dev.NodeInfo
}

// startDev starts a cluster in dir and waits until it is ready.
func startDev(t *testing.T, executable, dir string, nodes, port int, more ...string) *devProcess {
	t.Helper()
	args := append([]string{"dev", "--output", "json", "--dir", dir, "--nodes", fmt.Sprint(nodes), "--base-port", fmt.Sprint(port)}, more...)
	cmd := exec.CommandContext(t.Context(), executable, args...)
	// Use a separate process group, so that signals from the test's terminal do not reach it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Stderr = os.Stderr
	out := must.Get(cmd.StdoutPipe())(t)
	must.Do(t, cmd.Start())
	d := &devProcess{t: t, cmd: cmd, events: make(chan dev.Event, 1000)}
	go func() {
		defer close(d.events)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var e dev.Event
			if json.Unmarshal(lines.Bytes(), &e) == nil {
				d.events <- e
			}
		}
	}()
	d.nodes = d.waitForEvent(dev.Ready, "").Nodes
	return d
}

// waitForEvent waits for an event of the given kind about node.
func (d *devProcess) waitForEvent(what dev.EventKind, node string) dev.Event {
	d.t.Helper()
	deadline := time.After(e2eTimeout)
	for {
		select {
		case e, more := <-d.events:
			if !more {
				d.t.Fatalf("henge dev exited before event %q for node %q", what, node)
			}
			if e.Event == what && e.Node == node {
				return e
			}
		case <-deadline:
			d.t.Fatalf("timed out waiting for event %q for node %q", what, node)
		}
	}
}

// stop signals henge dev and returns its exit state.
func (d *devProcess) stop(sig os.Signal) *os.ProcessState {
	d.t.Helper()
	must.Do(d.t, d.cmd.Process.Signal(sig))
	for range d.events { // Wait may be called only after the output is drained
	}
	_ = d.cmd.Wait() // callers check ProcessState
	return d.cmd.ProcessState
}

// waitForNodesToExit waits until every node process has exited.
func (d *devProcess) waitForNodesToExit() {
	d.t.Helper()
	for _, n := range d.nodes {
		cluster.Eventually(d.t, e2eTimeout, "exit of "+n.Name, func() (bool, string) {
			return !cluster.Alive(n.PID), fmt.Sprintf("pid %d is still running", n.PID)
		})
	}
}

// A value can be read after the node that received it was killed. This is the only cluster of real processes at the
// default level, so it retries the requests that a busy machine may fail. TestDev_SurvivesNodeFailure tolerates none.
func TestDev_PutKillGet(t *testing.T) {
	d := startDev(t, cluster.Built(t), filepath.Join(t.TempDir(), "cluster"), 3, freePorts(t, 3))
	send := func(node dev.NodeInfo, args ...string) (output string) {
		shell := testShell{t: t, url: node.URL}
		cluster.Eventually(t, e2eTimeout, args[0], func() (bool, string) {
			result := shell.tryRun("", args...)
			output = result.out + result.err
			return result.code == exit.OK || result.code == exit.NotFound, output
		})
		return output
	}

	send(d.nodes[0], "put", "color", "blue")
	must.Do(t, syscall.Kill(d.nodes[0].PID, syscall.SIGKILL))
	d.waitForEvent(dev.Died, "n1")
	wantContains(t, "get", send(d.nodes[1], "get", "color"), "blue")

	if state := d.stop(os.Interrupt); !state.Success() {
		t.Errorf("after Ctrl-C, henge dev exited with %s, want 0", state)
	}
	d.waitForNodesToExit()
}

func TestDev_SurvivesNodeFailure(t *testing.T) {
	t.Parallel()
	executable := hengeBinary(t)
	port := freePorts(t, 3)
	dir := filepath.Join(t.TempDir(), "cluster")
	d := startDev(t, executable, dir, 3, port)
	first, second := testShell{t: t, url: d.nodes[0].URL}, testShell{t: t, url: d.nodes[1].URL}
	first.run(exit.OK, "put", "color", "blue")
	wantContains(t, "get", second.run(exit.OK, "get", "color").out, "blue")
	wantContains(t, "keys", second.run(exit.OK, "keys").out, "color\n")
	wantContains(t, "explain", first.run(exit.OK, "explain", "color").out, "n1", "n2", "n3", "4 bytes")
	wantContains(t, "status", first.run(exit.OK, "status").out, "3 members", "n1", "n2", "n3", "hints: none pending")
	wantContains(t, "GOMAXPROCS of a node", httpGet(t, first.url+"/metrics"), fmt.Sprintf("\ngo_sched_gomaxprocs_threads %d\n", process.ProcsPerNode(runtime.GOMAXPROCS(0))))

	byHand := d.killAndRestart(t, first, second)
	for i := range 20 {
		key := fmt.Sprintf("missed-%d", i)
		third := testShell{t: t, url: d.nodes[2].URL}
		wantContains(t, key, third.run(exit.OK, "get", key, "--r", "one").out, "written without n3")
	}

	if state := d.stop(os.Interrupt); !state.Success() {
		t.Errorf("after Ctrl-C, henge dev exited with %s, want 0", state)
	}
	d.waitForNodesToExit()
	must.Do(t, byHand.Process.Signal(syscall.SIGTERM))
	if err := byHand.Wait(); err != nil {
		t.Errorf("after SIGTERM, the manually started node exited with %v, want 0", err)
	}

	d = startDev(t, executable, dir, 3, port)
	wantContains(t, "get after a full restart", second.run(exit.OK, "get", "color").out, "blue")
	if state := d.stop(syscall.SIGKILL); state.Success() {
		t.Error("henge dev survived SIGKILL")
	}
	d.waitForNodesToExit()
}

// killAndRestart kills n3, writes while it is down, restarts it with the command that henge dev prints, and waits until
// all hints are delivered.
func (d *devProcess) killAndRestart(t *testing.T, first, second testShell) *exec.Cmd {
	t.Helper()
	must.Do(t, syscall.Kill(d.nodes[2].PID, syscall.SIGKILL))
	for i := range 20 {
		key := fmt.Sprintf("missed-%d", i)
		first.run(exit.OK, "put", key, "written without n3")
		wantContains(t, key, second.run(exit.OK, "get", key).out, "written without n3")
	}
	died := d.waitForEvent(dev.Died, "n3")
	wantContains(t, "death event", died.Detail, "killed")
	line := strings.Fields(died.Serve)
	byHand := exec.CommandContext(context.WithoutCancel(t.Context()), line[0], line[1:]...)
	byHand.Stderr = os.Stderr
	byHand.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must.Do(t, byHand.Start())
	t.Cleanup(func() {
		if byHand.ProcessState == nil { // the test failed before stopping it
			_ = byHand.Process.Kill()
			_ = byHand.Wait()
		}
	})
	d.waitForEvent(dev.Recovered, "n3")
	cluster.Eventually(t, e2eTimeout, "hint delivery", func() (bool, string) {
		s := first.tryRun("", "status")
		return s.code == exit.OK && strings.Contains(s.out, "hints: none pending") && !strings.Contains(s.out, "no status from"), s.out + s.err
	})
	return byHand
}
