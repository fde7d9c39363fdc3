//go:build unix && long

package cluster_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/cluster"
)

// hintDrainTimeout is how long hint delivery may take after the target has returned.
const hintDrainTimeout = 2 * time.Minute

// pauseDuration exceeds every request timeout.
const pauseDuration = 1500 * time.Millisecond

// importFaults lists the faults that are injected during an import.
var importFaults = []struct {
	name       string
	targets    func(c *cluster.Cluster) []*cluster.Node
	begin, end func(t *testing.T, c *cluster.Cluster) error
}{
	{
		name: "one node is killed and restarted", targets: lastNode,
		begin: func(_ *testing.T, c *cluster.Cluster) error { return lastNode(c)[0].Kill() },
		end:   func(t *testing.T, c *cluster.Cluster) error { return lastNode(c)[0].Start(t.Context()) },
	},
	{
		name: "one node is paused and resumed", targets: lastNode,
		begin: func(_ *testing.T, c *cluster.Cluster) error { return lastNode(c)[0].Pause() },
		end: func(t *testing.T, c *cluster.Cluster) error {
			<-time.After(pauseDuration)
			if err := lastNode(c)[0].Resume(); err != nil {
				return err
			}
			return lastNode(c)[0].Ready(t.Context())
		},
	},
	{
		name: "all nodes are killed and restarted", targets: (*cluster.Cluster).Nodes,
		begin: func(_ *testing.T, c *cluster.Cluster) error { return c.Kill() },
		end:   func(t *testing.T, c *cluster.Cluster) error { return c.Restart(t.Context()) },
	},
}

func lastNode(c *cluster.Cluster) []*cluster.Node { return c.Nodes()[len(c.Nodes())-1:] }

// An import survives node crashes and pauses without failing or losing a record.
func TestImport_SurvivesFaults(t *testing.T) {
	t.Parallel()
	c, all := startCluster(t), makeRecords(t)
	load, im, left := startLoad(t, c.Nodes()...), startImport(t, c), all
	part := len(all) / (2*len(importFaults) + 1)
	feed := func() {
		im.writeRecords(left[:part])
		left = left[part:]
	}

	for _, f := range importFaults {
		feed()
		healthy := slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *cluster.Node) bool { return slices.Contains(f.targets(c), n) })
		injectFault := func() {
			if err := f.begin(t, c); err != nil {
				t.Fatal(err)
			}
			fed := make(chan struct{})
			go func() {
				defer close(fed)
				feed()
			}()
			if len(healthy) > 0 {
				cluster.Eventually(t, waitTimeout, "the other nodes store hints for the missed writes", func() (bool, string) { return pendingRepairs(t, healthy) > 0, "nothing" })
			}
			if err := f.end(t, c); err != nil {
				t.Fatal(err)
			}
			<-fed
		}

		if len(healthy) > 0 {
			load.routeTo(healthy...)
			injectFault()
		} else {
			load.whilePaused(injectFault)
		}

		took := cluster.Eventually(t, hintDrainTimeout, "hints drain", func() (bool, string) {
			n := pendingRepairs(t, c.Nodes())
			return n == 0, fmt.Sprint(n)
		})
		load.routeTo(c.Nodes()...)
		t.Logf("%s: hints drained after %s", f.name, took.Round(time.Millisecond))
	}

	im.writeRecords(left)
	if s := im.closeAndWait(); s.Records != len(all) || s.Acknowledged != len(all) || s.Failed+s.Bad != 0 || !s.Complete {
		t.Errorf("import summary is %+v, want all %d records acknowledged", s, len(all))
	}

	load.stopAndCheck()
	checkRecords(t, importBucket, all, c.Nodes()...)
}

// pendingRepairs returns the total number of hints and dirty segments on nodes.
func pendingRepairs(t *testing.T, nodes []*cluster.Node) (sum int64) {
	t.Helper()
	for _, n := range nodes {
		s, err := n.Status(t.Context())
		if err != nil {
			t.Error(err)
		}
		sum += s.Hints.Count + int64(s.Dirty.Segments)
	}
	return sum
}

// importProcess is a running "henge import" whose standard input the test writes.
type importProcess struct {
	t   *testing.T
	cmd *exec.Cmd
	in  io.WriteCloser
	out bytes.Buffer
	err bytes.Buffer
}

// importSummary is the JSON output of "henge import".
type importSummary struct {
	Records      int           `json:"records"`
	Acknowledged int           `json:"acknowledged"`
	Failed       int           `json:"failed"`
	Bad          int           `json:"bad"`
	Retries      int           `json:"retries"`
	Elapsed      time.Duration `json:"elapsed_ns"`
	Complete     bool          `json:"complete"`
}

func startImport(t *testing.T, c *cluster.Cluster) *importProcess {
	t.Helper()
	i := &importProcess{t: t, cmd: c.Command(t.Context(), "import", "-", "--bucket", importBucket, "--key", "Package", "--output", "json")}
	i.cmd.Stdout, i.cmd.Stderr = &i.out, &i.err
	var err error
	if i.in, err = i.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := i.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return i
}

// writeRecords writes records to the import, blocking while the pipe is full.
func (i *importProcess) writeRecords(records []importRecord) {
	i.t.Helper()
	for _, r := range records {
		if _, err := i.in.Write(append(r.line, '\n')); err != nil {
			i.t.Errorf("the import exited early: %v\n%s", err, &i.err)
			return
		}
	}
}

// closeAndWait closes the import's input, waits for it to exit and returns its summary.
func (i *importProcess) closeAndWait() importSummary {
	i.t.Helper()
	err := errors.Join(i.in.Close(), i.cmd.Wait())
	var s importSummary
	if jerr := json.Unmarshal(i.out.Bytes(), &s); jerr != nil {
		i.t.Fatalf("cannot parse summary %q: %v; import error: %v\n%s", &i.out, jerr, err, &i.err)
	}
	if err != nil {
		i.t.Errorf("import: %v\n%s", err, &i.err)
	}
	return s
}
