//go:build unix && long

package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// Clients send writes to a paused node, time out and disconnect. Other clients then write "second" through another
// node. When the paused node resumes, it must discard the abandoned requests instead of overwriting the newer value.
func TestPause_AbandonedWritesAreDiscarded(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	paused, healthy := c.Nodes()[0], c.Nodes()[1]
	for bucket, policy := range map[string]string{"default": "siblings", "last": "lww"} {
		if policy == "lww" {
			if status, body, err := sendRequest(t, http.MethodPut, healthy, "/v1/buckets/"+bucket, []byte(`{"policy":"lww"}`)); err != nil || status/100 != 2 {
				t.Fatalf("create bucket %s: %d %s %v", bucket, status, body, err)
			}
		}
		for method, timeout := range map[string]time.Duration{http.MethodPut: time.Second, http.MethodDelete: 300 * time.Millisecond} {
			if wrong := raceAbandonedWrites(t, paused, healthy, method, timeout, "/v1/buckets/"+bucket+"/keys/"+method); len(wrong) > 0 {
				t.Errorf("abandoned %s in a bucket with policy %s: %d of %d keys have the wrong value: %s", method, policy, len(wrong), abandonedKeys, strings.Join(wrong, "; "))
			}
		}
	}
}

const abandonedKeys = 40

// raceAbandonedWrites runs the scenario with the given HTTP method for the abandoned writes. It returns the response
// for each key whose value is not "second" afterwards.
func raceAbandonedWrites(t *testing.T, paused, healthy *cluster.Node, method string, timeout time.Duration, path string) (wrong []string) {
	t.Helper()
	each := func(f func(path string)) {
		var wg sync.WaitGroup
		for i := range abandonedKeys {
			wg.Go(func() { f(fmt.Sprint(path, i)) })
		}
		wg.Wait()
	}
	if err := paused.Pause(); err != nil {
		t.Fatal(err)
	}
	each(func(path string) {
		if err := sendAndAbandon(t.Context(), method, paused.URL+path, timeout); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s to a paused node: got %v, want a timeout", method, err)
		}
	})
	each(func(path string) {
		if status, body, err := sendRequest(t, http.MethodPut, healthy, path+"?timeout=10s", []byte("second")); status != http.StatusNoContent {
			t.Errorf("put while another node is paused: %d %s %v", status, body, err)
		}
	})
	if err := paused.Resume(); err != nil {
		t.Fatal(err)
	}
	cluster.Eventually(t, time.Minute, "the resumed node accepts a put", func() (bool, string) {
		status, body, err := sendRequest(t, http.MethodPut, paused, path+"end", []byte("v"))
		return status == http.StatusNoContent, fmt.Sprintf("%d %s %v", status, body, err)
	})
	var mu sync.Mutex
	each(func(path string) {
		status, body, err := sendRequest(t, http.MethodGet, healthy, path+"?r=all", nil)
		if err != nil || status != http.StatusOK || string(body) != "second" {
			mu.Lock()
			defer mu.Unlock()
			wrong = append(wrong, fmt.Sprintf("%d %s %v", status, body, err))
		}
	})
	return wrong
}

// sendAndAbandon sends a write on a dedicated connection, which it closes after timeout.
func sendAndAbandon(ctx context.Context, method, url string, timeout time.Duration) error {
	var value string
	if method == http.MethodPut {
		value = "first"
	}
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(value))
	if err != nil {
		return err
	}
	client := &http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(r)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// Starting a copy of a data directory alongside the original yields two processes with the same node ID. Exactly one of
// them exits and logs the reason, and the other keeps serving.
func TestClonedNode_OneProcessExits(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	original := c.Nodes()[2]
	if status, body, err := sendKeyRequest(t, "PUT", c.Nodes()[0], importBucket, "stone", []byte("stands")); err != nil || status != 204 {
		t.Fatalf("put: %d %s %v", status, body, err)
	}

	must.Do(t, original.Stop(t.Context()))
	clone, err := c.Another()
	if err != nil {
		t.Fatal(err)
	}
	must.Do(t, os.CopyFS(clone.Data, os.DirFS(original.Data)))

	must.Do(t, original.Start(t.Context()))
	must.Do(t, clone.Launch(t.Context()))
	t.Cleanup(func() { clone.Kill() }) //nolint:errcheck // it has already exited, or the test has failed

	gone, stays := original, clone
	cluster.Eventually(t, waitTimeout, "one of the two processes exits", func() (bool, string) {
		if !clone.Running() {
			gone, stays = clone, original
		}
		return !gone.Running(), "both are running"
	})

	err = gone.Wait(t.Context())
	lastLine := subprocess.LastLines(gone.Log, 1)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 13 || !strings.Contains(lastLine, "another live process has this node's id") {
		t.Errorf("process exited with %v and logged %q; want exit code 13 and the duplicate node ID as the reason", err, lastLine)
	}

	for _, n := range []*cluster.Node{c.Nodes()[0], c.Nodes()[1], stays} {
		cluster.Eventually(t, waitTimeout, "the value is readable through "+n.Name, func() (bool, string) {
			status, body, err := sendKeyRequest(t, "GET", n, importBucket, "stone", nil)
			return err == nil && status == 200 && string(body) == "stands", fmt.Sprintf("%d %q %v", status, body, err)
		})
	}
}

// runParent starts two nodes, pauses the second, prints their process IDs and blocks until it is killed.
func runParent(dir, binary string) int {
	ctx := context.Background()
	c, err := cluster.Start(ctx, cluster.Options{Binary: binary, Dir: dir, Nodes: 2})
	if err == nil {
		err = c.Nodes()[1].Pause()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	pids := []int{c.Nodes()[0].PID(), c.Nodes()[1].PID()}
	if err := json.NewEncoder(os.Stdout).Encode(pids); err != nil {
		return 1
	}
	select {}
}

func TestNodes_ExitWithParent(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), parentDirEnv+"="+t.TempDir(), parentDirEnv+"_BINARY="+hengeBinary(t))
	cmd.Stderr = os.Stderr
	out := must.Get(cmd.StdoutPipe())(t)
	must.Do(t, cmd.Start())
	var pids []int
	if err := json.NewDecoder(out).Decode(&pids); err != nil {
		t.Error(err)
	}
	if err := cmd.Process.Kill(); err != nil {
		t.Error(err)
	}
	_ = cmd.Wait() // the error only reports the kill
	for _, pid := range pids {
		cluster.Eventually(t, 20*time.Second, "the children exit", func() (bool, string) {
			return !cluster.Alive(pid), fmt.Sprintf("pid %d is still alive", pid)
		})
	}
}
