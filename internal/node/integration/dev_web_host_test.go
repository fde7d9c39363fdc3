//go:build unix

package integration

import (
	"net/http"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// The nodes of henge dev accept the writes of pages from localhost and from --web-host, which their errors recommend.
func TestDev_WebHost(t *testing.T) {
	must.SkipUnlessLong(t)
	binary := must.Get(cluster.Build(t.Context(), t.TempDir()))(t)
	_, node, _ := startDev(t, binary, 1, "--web-host", "127.0.0.1")

	for origin, want := range map[string]int{
		"http://127.0.0.1:5500":  http.StatusNoContent,
		"http://localhost:5500":  http.StatusNoContent,
		"http://foreign.example": http.StatusForbidden,
	} {
		put := must.Get(http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+node+"/v1/buckets/default/keys/k", http.NoBody))(t)
		put.Header.Set("Origin", origin)
		response, err := http.DefaultClient.Do(put)
		must.Do(t, err)
		must.Do(t, response.Body.Close())
		if response.StatusCode != want {
			t.Errorf("the put of a page from %s returned %d, want %d", origin, response.StatusCode, want)
		}
	}
}
