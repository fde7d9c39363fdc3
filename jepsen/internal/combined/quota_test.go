package combined

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
)

const (
	quotaBytes = 2000
	// reclaimTimeout is how long expired values may hold a quota in a cluster without faults. It allows for two retries.
	reclaimTimeout = 30 * time.Second
)

// fillQuota puts values that expire within seconds under new keys.
func fillQuota(c *session) {
	c.bucket = quotaBucket
	for range 2 {
		c.putExpiring(c.valueSizes[0] + 100)
	}
}

func (c *session) putExpiring(size int) *operation {
	key := c.newID("q")
	o := c.start(history.Update, key)
	value := fmt.Appendf(nil, `{"padding":%q}`, strings.Repeat(".", size))

	c.finish(o, c.call(func(n *henge.Node) error {
		_, err := n.Bucket(c.bucket).Put(c.ctx, key, value, c.writeOptions(henge.WriteOptions{ExpiresAt: time.Now().Add(3 * time.Second)}))
		return err
	}))
	return o
}

// probeQuota puts a small value through each member, long after all others have expired.
func probeQuota(s *simulation, r *rand.Rand) {
	for _, node := range s.lab.Members() {
		c := s.newSession(r, "quotas", node, quotaBucket, "")
		o := c.putExpiring(0)
		for began := s.now(); !o.isOK() && s.now()-began < reclaimTimeout; o = c.putExpiring(0) {
			time.Sleep(5 * time.Second)
		}
		o.isFinal = true
	}
}

// checkQuota checks that expired values do not hold a quota.
func checkQuota(m *model, result *checker.Result) {
	for _, k := range m.keysOf(quotaBucket) {
		for _, o := range k.updates {
			if o.code == "quota_exceeded" {
				result.Stats["rejected"]++
			}
			if o.isFinal && !o.isOK() {
				report(result, "a bucket whose values have all expired rejects a put: "+o.detail, o)
			}
		}
	}
}
