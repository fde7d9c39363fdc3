package documents

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

const (
	plainBucket    = "plain"
	expiringBucket = "expiring"
)

// cluster runs histories, each on a key of its own. Two of their clients embed a node, and the third uses the Go client.
type cluster struct {
	t      *testing.T
	lab    *lab.Lab
	remote *client.Client
	keys   int
}

// withCluster calls f with three nodes at a format level, where 0 is the current one.
func withCluster(t *testing.T, level int, f func(t *testing.T, c *cluster)) {
	lab.Test(t, lab.Options{Nodes: 3, Seed: 1, HoldLevel: level, NoWriteFaults: true}, func(t *testing.T, l *lab.Lab) {
		node := l.Node("n1").Process()
		must.Get(node.OpenBucket(t.Context(), plainBucket, henge.BucketSettings{Policy: "merge"}))(t)
		must.Get(node.OpenBucket(t.Context(), expiringBucket, henge.BucketSettings{Policy: "merge", TTL: defaultTTL}))(t)

		remote := must.Get(l.Net.Host("app").NewClient(client.Options{URLs: []string{l.Node("n3").URL()}}))(t)
		defer func() { must.Do(t, remote.Close()) }()
		time.Sleep(time.Second) // until every node has the buckets
		f(t, &cluster{t: t, lab: l, remote: remote})
	})
}

func (c *cluster) bucket(h history, clientIndex int) kv.ExtendedBucket {
	name := plainBucket
	if h.hasDefaultTTL {
		name = expiringBucket
	}
	if clientIndex == clientCount-1 {
		return c.remote.Bucket(name)
	}
	return c.lab.Nodes()[clientIndex].Process().Bucket(name)
}

// run runs histories that have the same pauses, side by side.
func (c *cluster) run(histories []history) []*session {
	var sessions []*session
	for _, h := range histories {
		c.keys++
		sessions = append(sessions, newSession(h, fmt.Sprint("key-", c.keys)))
	}
	forEach := func(step func(s *session)) {
		var wg sync.WaitGroup
		for _, s := range sessions {
			if s.difference == nil {
				wg.Go(func() { step(s) })
			}
		}
		wg.Wait()
	}

	for i, p := range histories[0].pauses {
		end := time.Now().Add(p.length)
		forEach(func(s *session) {
			if i > 0 {
				c.checkAfterPause(s, s.pauses[i-1])
			}
			for _, next := range s.calls[i] {
				if s.difference == nil {
					s.difference = s.run(c.t.Context(), c.bucket(s.history, next.client), next)
				}
			}
		})

		c.restart(p.restarts)
		if time.Now().After(end) {
			c.t.Fatalf("the calls and restarts have taken %v longer than their pause", time.Since(end))
		}
		time.Sleep(time.Until(end))
	}
	forEach(func(s *session) { c.checkAfterPause(s, s.pauses[len(s.pauses)-1]) })
	return sessions
}

func (c *cluster) checkAfterPause(s *session, p pause) {
	if len(p.restarts) > 0 {
		s.model.lastRestart = time.Now()
	}
	_, s.difference = s.get(c.t.Context(), c.bucket(s.history, 0))
	if len(s.trace) > 0 {
		s.logf("%v\n       %s", p, s.describeStored())
	}
}

func (c *cluster) restart(names []string) {
	if len(names) == 0 {
		return
	}

	time.Sleep(time.Second) // until the third replica has the last writes
	for _, name := range names {
		c.lab.Node(name).Kill()
	}
	must.Do(c.t, c.lab.Recover(c.t.Context()))
}

// shrink simplifies the histories of sessions that have found a difference, for as long as they still have one of that
// aspect. They must have the same pauses.
func (c *cluster) shrink(failed []*session) {
	for _, simplify := range []func(history) []history{history.shorter, history.simpler} {
		isFinal := make([]bool, len(failed))
		for {
			var candidates []history
			for i, s := range failed {
				if !isFinal[i] {
					candidates = append(candidates, simplify(s.omit(s.callCount, s.length()))...)
				}
			}
			if len(candidates) == 0 {
				break
			}

			results := c.run(candidates)
			for i, s := range failed {
				found := slices.IndexFunc(results, func(r *session) bool {
					return r.seed == s.seed && r.difference != nil && r.difference.aspect == s.difference.aspect
				})
				isFinal[i] = found < 0
				if found >= 0 {
					failed[i] = results[found]
				}
			}
		}
	}
}

// report returns the calls of a session that has found a difference, with their results.
func (s *session) report() string {
	bucket := "without a default TTL"
	if s.hasDefaultTTL {
		bucket = fmt.Sprintf("with a default TTL of %v", defaultTTL)
	}
	return fmt.Sprintf("in a bucket %s, %s:\n%s", bucket, s.difference.text, strings.Join(s.trace, "\n"))
}
