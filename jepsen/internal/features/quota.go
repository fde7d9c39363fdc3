package features

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

const (
	quotaBytes = 2000
	// reclaimTimeout is how long expired values may hold a quota in a cluster without faults. It allows for two retries.
	reclaimTimeout = 30 * time.Second
)

// fillQuota puts values that expire within seconds under new keys.
func fillQuota(c *session) {
	c.bucket = model.QuotaBucket
	c.route = viaProcess
	for range 2 {
		c.putExpiring(c.valueSizes[0] + 100)
	}
}

func (c *session) putExpiring(size int) *model.Operation {
	key := c.newID("q")
	o := c.start(history.Update, key)
	value := fmt.Appendf(nil, `{"padding":%q}`, strings.Repeat(".", size))

	c.finish(o, c.call(func(n Process) error {
		_, err := n.Bucket(c.bucket).Put(c.ctx, key, value, c.writeOptions(henge.WriteOptions{ExpiresAt: time.Now().Add(3 * time.Second)}))
		return err
	}))
	return o
}

// probeQuota puts a small value through each member, long after all others have expired.
func probeQuota(w *Workload, r *rand.Rand) {
	for _, node := range w.cluster.Members() {
		c := w.newSession(r, "quotas", node, model.QuotaBucket, "")
		o := c.putExpiring(0)
		for began := w.Now(); !o.IsOK() && w.Now()-began < reclaimTimeout; o = c.putExpiring(0) {
			w.pause(5 * time.Second)
		}
		o.IsFinal = true
	}
}
