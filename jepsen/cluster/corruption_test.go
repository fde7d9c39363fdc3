//go:build unix && long

package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

const (
	corruptionKeys   = 400
	corruptionBucket = "default"
)

// incompressibleValue returns 1 KiB of pseudo-random bytes determined by i.
func incompressibleValue(i int) []byte {
	b := make([]byte, 1<<10)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), 1}).Read(b) // never fails
	return b
}

// After a bit flips in an sstable on one node, reads through every node remain correct. The node repairs its copy from
// the other replicas and reports the corruption in its metrics, status and log.
func TestCorruption_RepairedFromReplicas(t *testing.T) {
	t.Parallel()
	c := cluster.Run(t, cluster.Options{Binary: hengeBinary(t)})
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	forEachKey(func(i int) {
		if status, body, err := sendKeyRequest(t, http.MethodPut, n1, corruptionBucket, fmt.Sprint(i), incompressibleValue(i)); err != nil || status != http.StatusNoContent {
			t.Errorf("put: %d %s %v", status, body, err)
		}
	})

	for range 2 { // a restart flushes the WAL to an sstable
		must.Do(t, n2.Kill())
		must.Do(t, n2.Start(t.Context()))
	}

	must.Do(t, n2.Kill())
	table := corruptLargestTable(t, n2)
	must.Do(t, n2.Start(t.Context()))
	waitForMutualHealth(t, c.Nodes())

	cluster.Eventually(t, waitTimeout, "the corruption is repaired", func() (bool, string) {
		checkAllKeys(t, "", n1, n2, n3)
		repaired := readMetric(t, n2, "henge_heal_tables_total")
		return repaired > 0 && readMetric(t, n2, "henge_heal_damages") == 0, fmt.Sprint(repaired)
	})
	t.Logf("%s: %v corrupt blocks detected, %v objects fetched from other replicas", table,
		readMetric(t, n2, "henge_store_corruptions_total"), readMetric(t, n2, "henge_heal_fetched_total"))
	if readMetric(t, n2, "henge_store_corruptions_total") == 0 || readMetric(t, n2, "henge_heal_fetched_total") == 0 {
		t.Error("the metrics do not show the corruption")
	}

	checkAllKeys(t, "r=1", n2) // reads only the local copy
	if out := runHenge(t, c, "status"); !strings.Contains(out, "ALARM: n2: table "+table+" was corrupt and was rebuilt from the other replicas") {
		t.Errorf("henge status does not report the repair:\n%s", out)
	}
	if raw, err := os.ReadFile(n2.Log); err != nil || !strings.Contains(string(raw), "repaired corruption from other replicas") {
		t.Errorf("the log does not report the repair: %v", err)
	}
	if out := runHenge(t, c, "verify"); !strings.Contains(out, " compared, 0 differ") {
		t.Errorf("henge verify:\n%s", out)
	}
}

// forEachKey calls f for each key index, on eight goroutines.
func forEachKey(f func(i int)) {
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for i := w; i < corruptionKeys; i += 8 {
				f(i)
			}
		})
	}
	wg.Wait()
}

// checkAllKeys reads every key through each of nodes and verifies its value.
func checkAllKeys(t *testing.T, query string, nodes ...*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		forEachKey(func(i int) {
			status, body, err := sendRequest(t, http.MethodGet, n, "/v1/buckets/"+corruptionBucket+"/keys/"+fmt.Sprint(i)+"?"+query, nil)
			if err != nil || status != http.StatusOK || string(body) != string(incompressibleValue(i)) {
				t.Errorf("key %d through %s: status %d, %d bytes, %v", i, n.Name, status, len(body), err)
			}
		})
	}
}

// readMetric returns the value of one of a node's metrics.
func readMetric(t *testing.T, n *cluster.Node, name string) float64 {
	t.Helper()
	values := must.Get(n.Metrics(t.Context()))(t)
	value, found := values[name]
	if !found {
		t.Fatalf("%s does not export %s", n.Name, name)
	}
	return value
}

// corruptLargestTable flips one bit in the middle third of a stopped node's largest sstable, where the data blocks are,
// and returns the file name.
func corruptLargestTable(t *testing.T, n *cluster.Node) string {
	t.Helper()
	tables := must.Get(filepath.Glob(filepath.Join(n.Data, "db", "*.sst")))(t)
	largest, size := "", int64(0)
	for _, path := range tables {
		if info, err := os.Stat(path); err == nil && info.Size() > size {
			largest, size = path, info.Size()
		}
	}
	if size < corruptionKeys<<9 {
		t.Fatalf("the largest of %d sstables has only %d bytes", len(tables), size)
	}
	f := must.Get(os.OpenFile(largest, os.O_RDWR, 0))(t)
	defer f.Close() //nolint:errcheck // the test fails later if the write was lost
	at := size/3 + rand.Int64N(size/3)
	var b [1]byte
	must.Get(f.ReadAt(b[:], at))(t)
	b[0] ^= 0x20
	must.Get(f.WriteAt(b[:], at))(t)
	t.Logf("flipped a bit in %s at offset %d of %d", filepath.Base(largest), at, size)
	return filepath.Base(largest)
}
