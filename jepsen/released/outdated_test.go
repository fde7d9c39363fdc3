//go:build long

package released

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/secret"
)

// Members without a majority cannot raise an outdated cluster state. They reject requests and run no background work, and they
// stop when a member appears that still runs the old release. Their directories then have the old format level.
func TestOutdated_WaitsForMajority(t *testing.T) {
	for _, version := range releases[:slices.Index(releases, ring.PreviousRelease)] {
		t.Run(version, func(t *testing.T) {
			withStoppedCluster(t, version, func(ctx context.Context, c *cluster) {
				format := c.readFormat("n3")

				// n4 is joining and has no vote yet. Its hints are for n3.
				c.start(ctx, "n3")
				c.start(ctx, "n4")
				time.Sleep(4 * settleDelay)
				status := c.nodes["n4"].Status(ctx)
				if want := c.snapshot.Hints["n4"]; status.Hints.Count != want {
					c.t.Errorf("n4 has %d of its %d hints", status.Hints.Count, want)
				}
				if history := c.readHistory(ctx, "n4"); len(history.Samples) > 0 {
					c.t.Errorf("the background workers run: one has recorded %d samples", len(history.Samples))
				}
				for name, node := range c.nodes {
					_, err := node.Bucket(ring.DefaultBucket).Put(ctx, "k", []byte("v"), henge.WriteOptions{W: 1})
					if !errors.Is(err, henge.ErrNotReady) {
						c.t.Errorf("put through %s: got %v, want ErrNotReady", name, err)
					}
				}

				old := status.Members[slices.IndexFunc(status.Members, func(m request.MemberStatus) bool { return c.nodes[m.Name] == nil })]
				c.table.Join(c.net.Host(old.Name), ring.Peer{ID: old.ID, Name: old.Name, Cluster: status.Cluster, Level: status.Level})
				time.Sleep(settleDelay)
				for name, node := range c.nodes {
					if err := node.Err(); !errors.Is(err, henge.ErrLevel) || !strings.Contains(err.Error(), old.Name) {
						c.t.Errorf("%s beside the old release: got %v, want ErrLevel with the name %s", name, err, old.Name)
					}
					if got := c.readFormat(name); got != format {
						c.t.Errorf("the FORMAT file of %s has %q, want %q", name, got, format)
					}
				}
			})
		})
	}
}

// readHistory returns the samples of traffic, which a background worker records.
func (c *cluster) readHistory(ctx context.Context, name string) (history request.History) {
	c.t.Helper()
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, wire.ClusterHistory, http.NoBody)
	if c.snapshot.Secret != "" {
		r.Header.Set("Authorization", "Bearer "+must.Get(secret.Parse([]byte(c.snapshot.Secret)))(c.t).AdminToken(time.Now()))
	}

	w := httptest.NewRecorder()
	c.nodes[name].Handler().ServeHTTP(w, r)
	if w.Code != http.StatusOK {
		c.t.Fatalf("read the history of %s: status %d, %s", name, w.Code, w.Body)
	}
	must.Do(c.t, json.Unmarshal(w.Body.Bytes(), &history))
	return history
}

func (c *cluster) readFormat(name string) string {
	c.t.Helper()
	file := must.Get(c.snapshot.disks[name].Open(storeDir + "/FORMAT"))(c.t)
	text := must.Get(io.ReadAll(file))(c.t)
	must.Do(c.t, file.Close())
	return string(text)
}
