package redis_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// A primary and a fallback acknowledge an EXPIRE, while the other primaries run commands that keep the TTL. The key has both
// the new value and the new TTL once the network has healed.
func TestExpire_SurvivesUpdatesAcrossPartition(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 5, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		node := l.Nodes()[0].Process()
		must.Get(node.CreateBucket(t.Context(), "redis", henge.BucketChange{Policy: new("lww")}))(t)
		must.Get(node.Bucket("redis").Put(t.Context(), "k", []byte("1"), henge.WriteOptions{TTL: 2 * time.Minute, W: henge.All}))(t)
		var names []string
		for _, n := range must.Get(node.Explain(t.Context(), "redis", "k"))(t).Preference {
			names = append(names, n.Name)
		}
		time.Sleep(time.Second) // for all nodes to learn of the bucket
		l.Net.Split([]string{names[0], names[1], names[4]}, []string{names[2], names[3]})
		time.Sleep(15 * time.Second)

		dialLab(t, l, l.Node(names[2])).expect("EXPIRE k 3600", ":1")
		majority := dialLab(t, l, l.Node(names[0]))
		majority.expect("INCR k", ":2")
		majority.expect("SET k 5 KEEPTTL", "+OK")
		if got := majority.exec("APPEND k 0|INCR k"); got != "[:2 :51]" {
			t.Fatalf("the transaction returned %s", got)
		}

		l.Net.Heal()
		time.Sleep(3 * time.Minute)
		for _, name := range names {
			c := dialLab(t, l, l.Node(name))
			value, ttl := c.do("GET k"), c.do("TTL k")
			if seconds := must.Get(strconv.Atoi(strings.TrimPrefix(ttl, ":")))(t); value != "51" || seconds < 3000 {
				t.Errorf("%s returns %s with the TTL %d, want 51 with most of an hour", name, value, seconds)
			}
		}
	})
}
