//go:build unix && long

package cluster_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// forceKeys is the number of keys that each side writes to each bucket.
const forceKeys = 30

// Three of five nodes create buckets and accept writes while the other two are down, and then die. The two survivors
// cannot change the cluster state until an operator forces a new layout. When one of the three returns, its data is
// merged or reported in the status, and never silently dropped.
func TestForce_AfterLostMajority(t *testing.T) {
	t.Parallel()
	c := cluster.Run(t, cluster.Options{Binary: hengeBinary(t), Nodes: 5})
	n1, returning := c.Nodes()[0], c.Nodes()[2]
	survivors, lost := c.Nodes()[:2], c.Nodes()[2:]
	putAll(t, n1, "default", "before")

	// The majority continues on its own and then dies.
	forEachNode(survivors, func(n *cluster.Node) { killNode(t, n) })
	putAll(t, returning, "late", "theirs")
	putAll(t, returning, "both", "theirs")
	putAll(t, returning, "default", "theirs")
	forEachNode(lost, func(n *cluster.Node) { killNode(t, n) })
	kept := readStore(t, returning)
	httpClient.CloseIdleConnections()
	launchNodes(t, survivors...) // not ready yet, because some partitions have only one replica left
	waitForMutualHealth(t, survivors)

	forceLayout(t, c, survivors)
	for _, n := range survivors {
		putAll(t, n, "both", "ours-"+n.Name)
		putAll(t, n, "default", "ours-"+n.Name)
		for i := range forceKeys {
			if status, body, err := sendKeyRequestWithQuery(t, http.MethodGet, n, "default", forceKey(i), longTimeoutQuery, nil); err != nil || status != http.StatusOK {
				t.Errorf("get through %s: %d %s %v", n.Name, status, body, err)
			}
		}
	}
	runHenge(t, c, "bucket", "create", "decided")

	// One of the lost nodes returns.
	must.Do(t, returning.Start(t.Context()))
	retained := countKeys(kept, "late")
	wantRetained := fmt.Sprintf("n3 keeps %d keys of bucket late", retained)
	cluster.Eventually(t, waitTimeout, "status reports the quarantined and retained data", func() (bool, string) {
		out := runHenge(t, c, "status")
		return strings.Contains(out, "n3 keeps superseded cluster states (1): ") && strings.Contains(out, wantRetained), out
	})
	if retained == 0 {
		t.Fatal("n3 stored no key of the bucket that its side created")
	}
	want := map[string]string{"both": "ours-n2", "default": "ours-n2"}
	for bucket, ours := range want {
		waitForMerge(t, returning, kept, bucket, ours)
	}
	runHenge(t, c, "bucket", "create", "late")
	waitForMerge(t, returning, kept, "late", "")
	if out := runHenge(t, c, "status"); strings.Contains(out, "keeps ") && strings.Contains(out, "keys of bucket") {
		t.Errorf("status still reports retained keys after their bucket was recreated:\n%s", out)
	}
}

// forceLayout checks that the survivors cannot create a bucket without a majority, and that "layout force" requires the
// cluster name as confirmation. It then checks that the forced change appears in the status and the log.
func forceLayout(t *testing.T, c *cluster.Cluster, survivors []*cluster.Node) {
	t.Helper()
	status, body, err := sendKeyRequest(t, http.MethodPut, survivors[0], "new", "k", []byte("v"))
	if err != nil || status < 500 || !bytes.Contains(body, []byte("cannot create bucket")) {
		t.Errorf("creating a bucket without a majority: got %d %s %v, want a server error", status, body, err)
	}
	s := must.Get(survivors[0].Status(t.Context()))(t)
	for _, confirmation := range []string{"yes\n", s.Cluster + "\n"} {
		cmd := c.Command(t.Context(), "layout", "force", "--lost", "n3,n4,n5")
		cmd.Stdin = strings.NewReader(confirmation)
		out, err := cmd.CombinedOutput()
		if !bytes.Contains(out, []byte("It can lose data")) || (err == nil) != strings.HasPrefix(confirmation, s.Cluster) {
			t.Fatalf("layout force with confirmation %q: %v\n%s", confirmation, err, out)
		}
	}
	// The command may have gone to the other survivor, so the new cluster state may still have to propagate.
	cluster.Eventually(t, waitTimeout, "status reports the forced layout", func() (bool, string) {
		out := runHenge(t, c, "status")
		return strings.Contains(out, "forced on "), out
	})
	var logs []byte
	for _, n := range survivors {
		log := must.Get(os.ReadFile(n.Log))(t)
		logs = append(logs, log...)
	}
	if !bytes.Contains(logs, []byte("layout forced without a majority")) {
		t.Error("no survivor logged the forced layout")
	}
}

func killNode(t *testing.T, n *cluster.Node) {
	t.Helper()
	if err := n.Kill(); err != nil {
		t.Error(err)
	}
}

func forceKey(i int) string { return fmt.Sprintf("k%d", i) }

// putAll writes value to every key and fails the test unless all writes are acknowledged.
func putAll(t *testing.T, n *cluster.Node, bucket, value string) {
	t.Helper()
	for i := range forceKeys {
		if status, body, err := sendKeyRequestWithQuery(t, http.MethodPut, n, bucket, forceKey(i), longTimeoutQuery, []byte(value)); err != nil || status != http.StatusNoContent {
			t.Fatalf("put %s/%s=%s through %s: %d %s %v", bucket, forceKey(i), value, n.Name, status, body, err)
		}
	}
}

// countKeys counts a store's objects and hinted objects in bucket.
func countKeys(d storeContents, bucket string) (n int) {
	for _, objects := range []map[storage.Key]*causal.Object{d.objects, d.hints} {
		for key, o := range objects {
			if key.Bucket == bucket && o != nil {
				n++
			}
		}
	}
	return n
}

// waitForMerge waits until every key of bucket returns both the survivors' last write and what the returned node n had
// stored. It reads through n, because other coordinators query n only if they need it for a quorum.
func waitForMerge(t *testing.T, n *cluster.Node, kept storeContents, bucket, ours string) {
	t.Helper()
	for i := range forceKeys {
		key := storage.Key{Bucket: bucket, Key: forceKey(i)}
		var want []string
		if ours != "" {
			want = append(want, ours)
		}
		for _, o := range []*causal.Object{kept.objects[key], kept.hints[key]} {
			if o != nil && string(o.Siblings[0].Value) == "theirs" { // the survivors have superseded the older values
				want = append(want, "theirs")
			}
		}
		cluster.Eventually(t, hintDrainTimeout, bucket+"/"+key.Key+" returns the writes of both sides", func() (bool, string) {
			got, err := readSiblings(t, n, bucket, key.Key)
			lacks := slices.ContainsFunc(want, func(v string) bool { return !slices.Contains(got, v) })
			return err == nil && !lacks, fmt.Sprintf("%q, want %q, %v", got, want, err)
		})
	}
}

// readSiblings returns all values of a key.
func readSiblings(t *testing.T, n *cluster.Node, bucket, key string) ([]string, error) {
	t.Helper()
	status, body, err := sendKeyRequest(t, http.MethodGet, n, bucket, key, nil)
	switch {
	case err != nil:
		return nil, err
	case status == http.StatusOK:
		return []string{string(body)}, nil
	case status == http.StatusNotFound:
		return nil, nil
	case status != http.StatusMultipleChoices:
		return nil, fmt.Errorf("%d %s", status, body)
	}
	return parseSiblings(body)
}

// parseSiblings returns the values in the body of a 300 Multiple Choices response.
func parseSiblings(body []byte) (values []string, err error) {
	var many struct{ Siblings []struct{ Base64 []byte } }
	err = json.Unmarshal(body, &many)
	for _, s := range many.Siblings {
		values = append(values, string(s.Base64))
	}
	return values, err
}

// waitForMutualHealth waits until each of nodes considers all the others up.
func waitForMutualHealth(t *testing.T, nodes []*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		cluster.Eventually(t, waitTimeout, n.Name+" sees the others", func() (bool, string) {
			s, err := n.Status(t.Context())
			anyDown := slices.ContainsFunc(s.Members, func(m request.MemberStatus) bool {
				return m.Health != "up" && slices.ContainsFunc(nodes, func(n *cluster.Node) bool { return n.Name == m.Name })
			})
			return err == nil && !anyDown, fmt.Sprint(s.Members, err)
		})
	}
}
