package client

import (
	"net/http"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// In a nearest bucket, a Near sends reads and writes to the same replica, so that it sees its own writes whatever R and
// W are.
func TestNearest_NearCacheKeepsCoordinator(t *testing.T) {
	offline := &http.Client{Transport: http.NewFileTransport(http.Dir(t.TempDir()))}
	c := must.Get(New(Options{URLs: []string{"http://n1"}, HTTP: offline}))(t)
	must.Do(t, c.Close())
	near := c.Bucket("b").Near(NearOptions{})
	defer near.Close()
	v := &topology{coordinators: map[string]string{"b": ring.CoordinatorNearest}}
	for b, want := range map[*Bucket]bool{c.Bucket("b"): true, near.Bucket: false} {
		for _, method := range []string{http.MethodGet, http.MethodPut} {
			op := must.Get(b.newKeyOp("test", "k", 0))(t)
			op.method = method
			if op.write = method == http.MethodPut; v.mayUseNearest(op) != want {
				t.Errorf("%s may use the nearest replica: %t, want %t", method, !want, want)
			}
		}
	}
}
