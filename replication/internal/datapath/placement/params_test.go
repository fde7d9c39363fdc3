package placement

import (
	"testing"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// The default timeout grows with the size of the value.
func TestRequestTimeout_GrowsWithValueSize(t *testing.T) {
	for name, test := range map[string]struct {
		asked     time.Duration
		clusterMS int64
		size      int
		want      time.Duration
	}{
		"small value":           {0, 0, 1 << 20, request.DefaultTimeout},
		"largest value":         {0, 0, 16 << 20, 5 * time.Second},
		"explicit timeout":      {2 * time.Second, 0, 16 << 20, 2 * time.Second},
		"cluster timeout":       {0, 500, 8 << 20, 2500 * time.Millisecond},
		"capped at the maximum": {0, 59_000, 16 << 20, request.MaxTimeout},
	} {
		k, err := ResolveWrite(ring.Bucket{}, ring.Settings{TimeoutMillis: test.clusterMS}, 3, test.size, request.WriteOptions{Timeout: test.asked})
		if err != nil || k.Timeout != test.want {
			t.Errorf("%s: %v, %v; want %v", name, k.Timeout, err, test.want)
		}
	}
}
