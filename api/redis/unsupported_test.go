package redis_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// unsupportedSeries returns the node's metric for unsupported commands as "bucket command count" lines.
func unsupportedSeries(t *testing.T, n *henge.Node) string {
	t.Helper()
	var lines []string
	for _, family := range must.Get(n.Metrics().Gather())(t) {
		if family.GetName() != "henge_redis_unsupported_commands" {
			continue
		}
		for _, m := range family.GetMetric() {
			lines = append(lines, fmt.Sprint(m.GetLabel()[0].GetValue(), " ", m.GetLabel()[1].GetValue(), " ", m.GetGauge().GetValue()))
		}
	}
	return strings.Join(lines, "\n")
}

// The metric and the log name each bucket and command once. They omit probes, clients without a token, arguments, and
// first words that are not the name of a command.
func TestUnsupported_MetricAndLog(t *testing.T) {
	logFile := must.Get(os.Create(filepath.Join(t.TempDir(), "log")))(t)
	t.Cleanup(func() { must.Do(t, logFile.Close()) })
	n := openSecured(t, henge.Options{Logger: slog.New(slog.NewTextHandler(logFile, nil))})

	n.login("").expect("LPUSH list hunter2", "-ERR unsupported")
	c := n.login(n.root)
	for _, probe := range []string{"CLUSTER SLOTS", "readonly", "CLIENT TRACKING ON", "SUBSCRIBE __Booksleeve_MasterChanged"} {
		c.expect(probe, "-ERR unsupported")
	}
	for range 50 {
		c.expect("ZADD hunter2 1 hunter2", "-ERR unsupported")
	}
	c.expect("hunter2", "-ERR unsupported")
	c.expect("\x1b[2Jhunter2\n", "-ERR unsupported")
	c.expect("SELECT 1", "+OK")
	c.expect("SUBSCRIBE hunter2", "-ERR unsupported")

	if got, want := unsupportedSeries(t, n.Node), "b other 2\nb zadd 50\nb-1 subscribe 1"; got != want {
		t.Errorf("the metric has\n%s\nwant\n%s", got, want)
	}

	// The log is written in the background, in order.
	log := ""
	for deadline := time.Now().Add(time.Minute); !strings.Contains(log, "command=subscribe") && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
		log = string(must.Get(os.ReadFile(logFile.Name()))(t))
	}
	if strings.Count(log, "unsupported Redis command") != 3 || !strings.Contains(log, "bucket=b command=zadd") {
		t.Errorf("want one line for each of three commands, got\n%s", log)
	}
	if strings.Contains(log, "hunter2") {
		t.Errorf("the log has text from a client:\n%s", log)
	}
}

// The verdict adds up the commands of all nodes, but does not call for an operator.
func TestUnsupported_Verdict(t *testing.T) {
	nodes := openCluster(t)
	for _, n := range nodes {
		dial(t, n).expect("SADD set member", "-ERR unsupported")
	}

	verdict := must.Get(nodes[0].View(t.Context()))(t).Verdict
	if !strings.Contains(verdict.Why, "Bucket redis recently received unsupported Redis commands: sadd (3).") {
		t.Errorf("the verdict omits the commands: %s", verdict.Why)
	}
	if strings.Contains(fmt.Sprint(verdict.Todo), "unsupported") {
		t.Errorf("the verdict calls for an operator: %v", verdict.Todo)
	}
}
