//go:build linux

package trial

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
)

// lockScript appends the fencing token to the file $0 twice, so that overlapping holders would interleave.
const lockScript = `echo $HENGE_LOCK_TOKEN >>"$0"; sleep 0.2; echo $HENGE_LOCK_TOKEN >>"$0"`

// runLocks runs "henge lock" in a loop on every node until load is done, and checks the tokens that the commands wrote.
func (t *testRun) runLocks(ctx, load context.Context) (checker.Result, error) {
	file := filepath.Join(t.opts.Dir, "lock-tokens")
	errs := make([]error, t.opts.Nodes)
	var contenders sync.WaitGroup
	for i, r := range t.testbed.remotes[:t.opts.Nodes] {
		contenders.Go(func() {
			for errs[i] == nil && sleep(load, 500*time.Millisecond) {
				cmd := t.testbed.cluster.Command(ctx, "lock", "job", "-u", r.node.URL, "--pinned", "--ttl=3s", "--wait=5s", "--", "sh", "-c", lockScript, file)
				cmd.Path = t.testbed.binary // the nodes may start with an older release
				errs[i] = t.testbed.network.Start(i, cmd)
				if errs[i] == nil {
					_ = cmd.Wait() // failures are expected during faults
					t.world.Saw(fmt.Sprint("henge lock exited with ", cmd.ProcessState.ExitCode()), 1)
				}
			}
		})
	}
	contenders.Wait()

	tokens, err := os.ReadFile(file)
	return checkLockTokens(strings.Fields(string(tokens))), errors.Join(errors.Join(errs...), err)
}

// checkLockTokens requires that tokens never decrease, and that none was written by two runs of lockScript.
func checkLockTokens(tokens []string) checker.Result {
	r := checker.Result{Checker: "locks", Valid: checker.Valid, Stats: map[string]int{"tokens written": len(tokens)}}
	var highest int64
	for i, text := range tokens {
		token, err := strconv.ParseInt(text, 10, 64)
		isRepeated := i >= 2 && text == tokens[i-2]
		if err != nil || token < highest || isRepeated {
			r.Valid = checker.Invalid
			r.Anomalies = append(r.Anomalies, checker.Anomaly{Text: fmt.Sprintf("line %d has token %s after %d", i+1, text, highest)})
		}
		highest = max(highest, token)
	}
	return r
}
