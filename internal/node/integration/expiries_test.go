package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// expiryConsumer follows the expiry events of the bucket "sessions".
type expiryConsumer struct {
	t        *testing.T
	cursor   string
	received map[string][]time.Time // when each key's events arrived
	last     map[string]henge.Change
	notices  []string // the reset and current events
}

// createExpiring creates the bucket "sessions" with expiry events, and returns it with a consumer that starts now.
func (c *testCluster) createExpiring(settings henge.BucketSettings) (*henge.Bucket, *expiryConsumer) {
	t := c.t
	time.Sleep(5 * time.Second) // until the format level has risen
	settings.Changes, settings.Expiries = true, true
	must.Get(c.nodes[0].CreateBucket(t.Context(), "sessions", settings.Change()))(t)

	consumer := &expiryConsumer{t: t, received: map[string][]time.Time{}, last: map[string]henge.Change{}}
	consumer.follow(c.nodes[0], 3*time.Second)
	return c.nodes[0].Bucket("sessions"), consumer
}

func (c *testCluster) setMinimumRetention(grace time.Duration) {
	must.Get(c.nodes[0].SetSettings(c.t.Context(), func(s henge.Settings) (henge.Settings, error) {
		s.FeedKeepMillis = (10 * time.Minute).Milliseconds()
		s.GraceMillis = grace.Milliseconds()
		return s, nil
	}))(c.t)
}

// follow resumes the feed on a node, and reads it for the given time.
func (e *expiryConsumer) follow(n *henge.Node, length time.Duration) {
	e.t.Helper()
	ctx, cancel := context.WithTimeout(e.t.Context(), length)
	defer cancel()

	for change, err := range n.Bucket("sessions").Changes(ctx, henge.ChangeOptions{Since: e.cursor, Expiries: true, Progress: true}) {
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return
		case err != nil:
			e.t.Fatal(err)
		case change.Reset:
			e.notices = append(e.notices, "reset")
		case change.Current:
			e.notices = append(e.notices, "current")
		case change.Progress:
		case !change.Expired || !change.Deleted || len(change.Value.Siblings) > 0:
			e.t.Errorf("got %+v, want an expiry event", change)
		default:
			e.received[change.Key] = append(e.received[change.Key], time.Now())
			e.last[change.Key] = change
		}
		e.cursor = change.Cursor
	}
}

// want checks which keys had events since the last call, and that the feed was not reset.
func (e *expiryConsumer) want(keys ...string) {
	e.t.Helper()
	slices.Sort(keys)
	if got := slices.Sorted(maps.Keys(e.received)); !slices.Equal(got, keys) || len(e.notices) > 0 {
		e.t.Errorf("got the events of %q and the notices %q, want %q and none", got, e.notices, keys)
	}
	clear(e.received)
}

// wantReset is like want, but checks that the feed was reset once.
func (e *expiryConsumer) wantReset(keys ...string) {
	e.t.Helper()
	if !slices.Equal(e.notices, []string{"reset", "current"}) {
		e.t.Errorf("got the notices %q, want reset and current", e.notices)
	}
	e.notices = nil
	e.want(keys...)
}

func putExpiring(t *testing.T, b *henge.Bucket, ttl time.Duration, keys ...string) {
	t.Helper()
	for _, key := range keys {
		must.Get(b.Put(t.Context(), key, []byte(`{"n":1}`), henge.WriteOptions{TTL: ttl}))(t)
	}
}

func numberedKeys(prefix string, count int) (keys []string) {
	for i := range count {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

var expiringBuckets = map[string]henge.BucketSettings{
	"siblings":       {},
	"lww":            {Policy: henge.PolicyLWW},
	"linearizable":   {Linearizable: true},
	"auto scope":     {Policy: henge.PolicyMerge},
	"field scope":    {Policy: henge.PolicyMerge, TTLScope: henge.TTLScopeField},
	"document scope": {Policy: henge.PolicyMerge, TTLScope: henge.TTLScopeDocument},
}

// In every kind of bucket, a key gets one event within two seconds of its expiry, and none if it was replaced or deleted
// in time. The event is ordered like that of the put, and the ordinary feed has nothing new.
func TestExpiries_EachKindOfBucket(t *testing.T) {
	for name, settings := range expiringBuckets {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				sessions, consumer := c.createExpiring(settings)
				expiries := map[string]time.Time{}
				for _, key := range numberedKeys("s", 10) {
					expiries[key] = time.Now().Add(3 * time.Second)
					putExpiring(t, sessions, 3*time.Second, key)
					time.Sleep(110 * time.Millisecond)
				}
				putExpiring(t, sessions, 2*time.Second, "extended", "permanent", "deleted")
				putExpiring(t, sessions, time.Hour, "extended")
				putExpiring(t, sessions, henge.NoTTL, "permanent")
				must.Get(sessions.Delete(t.Context(), "deleted", henge.WriteOptions{}))(t)

				// The feed would repeat a write that its last replica logs after the cursor.
				time.Sleep(100 * time.Millisecond)
				puts := map[string]henge.Change{}
				var cursor string
				for change, err := range sessions.Changes(t.Context(), henge.ChangeOptions{UntilNow: true}) {
					must.Do(t, err)
					puts[change.Key] = change
					cursor = change.Cursor
				}

				consumer.follow(c.nodes[1], 6*time.Second)
				var delays []time.Duration
				for key, times := range consumer.received {
					delays = append(delays, times[0].Sub(expiries[key]))
					if len(times) != 1 || !consumer.last[key].At.Equal(puts[key].At) {
						t.Errorf("%s: got %d events at %v, want one at %v", key, len(times), consumer.last[key].At, puts[key].At)
					}
				}
				consumer.want(numberedKeys("s", 10)...)
				t.Logf("delays from %v to %v", slices.Min(delays), slices.Max(delays))
				if slices.Min(delays) < 0 || slices.Max(delays) > 2*time.Second {
					t.Errorf("got the delays %v, want up to two seconds", delays)
				}

				for change, err := range sessions.Changes(t.Context(), henge.ChangeOptions{Since: cursor, UntilNow: true}) {
					if err != nil || !change.Current {
						t.Errorf("the ordinary feed has %+v, %v", change, err)
					}
				}
			})
		})
	}
}

// A document has one event, when its last field expires, and so has a key with siblings.
func TestExpiries_LastFieldOrSibling(t *testing.T) {
	for _, policy := range []string{henge.PolicyMerge, henge.PolicySiblings} {
		t.Run(policy, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				sessions, consumer := c.createExpiring(henge.BucketSettings{Policy: policy})
				absent, _ := sessions.Get(t.Context(), "k", henge.ReadOptions{})
				for field, ttl := range map[string]time.Duration{"a": time.Second, "b": 6 * time.Second} {
					options := henge.WriteOptions{TTL: ttl, Context: absent.Context}
					must.Get(sessions.Put(t.Context(), "k", fmt.Appendf(nil, `{%q:1}`, field), options))(t)
				}

				consumer.follow(c.nodes[1], 5*time.Second)
				consumer.want()
				consumer.follow(c.nodes[1], 5*time.Second)
				consumer.want("k")
			})
		})
	}
}

// The records of a replica that has missed a renewal or a delete cause no event, neither while it is isolated nor
// afterwards, even if the bucket's reads need only one replica.
func TestExpiries_ReplicaMissesRenewal(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{Policy: henge.PolicyLWW, R: 1})
		putExpiring(t, sessions, 10*time.Second, "renewed", "deleted", "expired")
		time.Sleep(time.Second)

		c.net.Cut("n3", "n1")
		c.net.Cut("n3", "n2")
		time.Sleep(3 * time.Second)
		must.Get(sessions.Renew(t.Context(), "renewed", 40*time.Second))(t)
		must.Get(sessions.Delete(t.Context(), "deleted", henge.WriteOptions{}))(t)
		consumer.follow(c.nodes[2], 15*time.Second)
		consumer.want()

		c.net.Mend("n3", "n1")
		c.net.Mend("n3", "n2")
		consumer.follow(c.nodes[2], 20*time.Second)
		consumer.want("expired")
		consumer.follow(c.nodes[0], 10*time.Second)
		consumer.want("renewed")
	})
}

// A get that makes an expiry final before its record is due does not cancel the event.
func TestExpiries_LinearizableGetComesFirst(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{Linearizable: true})
		putExpiring(t, sessions, time.Second, "k")
		time.Sleep(1100 * time.Millisecond)
		if _, err := sessions.Get(t.Context(), "k", henge.ReadOptions{}); !errors.Is(err, henge.ErrNotFound) {
			t.Fatalf("got %v, want ErrNotFound", err)
		}

		consumer.follow(c.nodes[1], 3*time.Second)
		consumer.want("k")
	})
}

// A value from before the setting gets an event only if it is written or renewed afterwards.
func TestExpiries_NoBackfill(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{Policy: henge.PolicyLWW})
		must.Get(c.nodes[0].SetBucket(t.Context(), "sessions", henge.BucketChange{Expiries: new(false)}))(t)
		putExpiring(t, sessions, 5*time.Second, "untouched", "renewed")
		must.Get(c.nodes[0].SetBucket(t.Context(), "sessions", henge.BucketChange{Expiries: new(true)}))(t)
		consumer.follow(c.nodes[0], time.Second)
		consumer.wantReset()

		must.Get(sessions.Renew(t.Context(), "renewed", 5*time.Second))(t)
		consumer.follow(c.nodes[0], 10*time.Second)
		consumer.want("renewed")
	})
}

// A consumer that returns after garbage collection gets the event. After the retention it gets a reset without a
// listing, and then the later events.
func TestExpiries_ConsumerIsAway(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{})
		c.setMinimumRetention(time.Minute)
		putExpiring(t, sessions, time.Second, "collected")
		putExpiring(t, sessions, 20*time.Minute, "later")
		later := time.Now().Add(20 * time.Minute)

		time.Sleep(6 * time.Minute)
		if got := gatherMetrics(t, c.nodes[0])["henge_reaped_keys_total"]; got != 1 {
			t.Fatalf("%v keys were collected, want 1", got)
		}
		consumer.follow(c.nodes[0], 3*time.Second)
		consumer.want("collected")

		time.Sleep(time.Until(later) - 5*time.Second)
		consumer.follow(c.nodes[0], 3*time.Second)
		consumer.wantReset()
		consumer.follow(c.nodes[0], 5*time.Second)
		consumer.want("later")
	})
}

// A consumer misses nothing if the node that served it stops, or if the keys expire while a replica is down.
func TestExpiries_NodeIsDown(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{})
		putExpiring(t, sessions, 2*time.Second, "a")
		putExpiring(t, sessions, 20*time.Second, "b")

		c.close(0)
		consumer.follow(c.nodes[1], 10*time.Second)
		consumer.want("a")

		c.open(0)
		c.waitReady()
		c.close(1)
		consumer.follow(c.nodes[0], 15*time.Second)
		delete(consumer.received, "a") // the restarted node's log repeats it
		consumer.want("b")
	})
}

// After a rebalance, the former replicas' records cause no event for keys that were renewed since.
func TestExpiries_FormerReplicas(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{Policy: henge.PolicyLWW})
		keys := numberedKeys("s", 20)
		expiry := time.Now().Add(time.Minute)
		putExpiring(t, sessions, time.Minute, keys...)

		member := c.changeMembers(2)
		for _, key := range keys[10:] {
			must.Get(sessions.Renew(t.Context(), key, time.Hour))(t)
		}
		consumer.follow(member, time.Until(expiry)+5*time.Second)
		consumer.want(keys[:10]...)
	})
}

// The replacement of every replica keeps the events of keys that expire before and after it, even if their puts are
// older than the retention.
func TestExpiries_AllReplicasReplaced(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{})
		c.setMinimumRetention(24 * time.Hour)
		before, after := numberedKeys("before", 20), numberedKeys("after", 20)
		began := time.Now()
		putExpiring(t, sessions, 17*time.Minute+10*time.Second, before...)
		putExpiring(t, sessions, 20*time.Minute, after...)
		consumer.follow(c.nodes[0], 17*time.Minute)
		consumer.want()

		time.Sleep(20 * time.Second)
		member := c.changeMembers(3, 0, 1, 2)
		consumer.follow(member, 20*time.Second)
		consumer.want(before...)
		consumer.follow(member, time.Until(began.Add(20*time.Minute+5*time.Second)))
		consumer.want(after...)
	})
}

// In a linearizable bucket, the new replicas cannot tell an expired key from a deleted one. A consumer that has missed
// its event therefore gets a reset, and then the later events.
func TestExpiries_LinearizableReplicasReplaced(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{Linearizable: true})
		putExpiring(t, sessions, time.Second, "missed")
		putExpiring(t, sessions, 90*time.Second, "later")
		later := time.Now().Add(90 * time.Second)
		time.Sleep(3 * time.Second)
		if _, err := sessions.Get(t.Context(), "missed", henge.ReadOptions{}); !errors.Is(err, henge.ErrNotFound) {
			t.Fatalf("got %v, want ErrNotFound", err)
		}

		member := c.changeMembers(3, 0, 1, 2)
		consumer.follow(member, 3*time.Second)
		consumer.wantReset()
		time.Sleep(time.Until(later))
		consumer.follow(member, 3*time.Second)
		consumer.want("later")
	})
}

var burstKeys = flag.Int("burst-keys", 15_000, "the number of keys in TestExpiries_Burst at the full level; 100000 takes about a minute")

// Each of many keys that expire at the same instant gets an event, with bounded memory, while gets succeed.
func TestExpiries_Burst(t *testing.T) {
	count := 1500 // more than a page of a log
	if must.IsLong(t) {
		count = *burstKeys
	}

	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		sessions, _ := c.createExpiring(henge.BucketSettings{Policy: henge.PolicyLWW})
		putExpiring(t, sessions, henge.NoTTL, "permanent")
		expiry := time.Now().Add(time.Minute)
		pending := make(map[string]bool, count)
		var writers sync.WaitGroup
		for keys := range slices.Chunk(numberedKeys("s", count), count/20) {
			writers.Go(func() {
				for _, key := range keys {
					if _, err := sessions.Put(t.Context(), key, nil, henge.WriteOptions{ExpiresAt: expiry}); err != nil {
						t.Error(err)
						return
					}
				}
			})
			for _, key := range keys {
				pending[key] = true
			}
		}
		writers.Wait()

		time.Sleep(time.Until(expiry))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		baseline, peak := liveHeap(), uint64(0)
		events := 0
		for change, err := range c.nodes[1].Bucket("sessions").Changes(ctx, henge.ChangeOptions{Expiries: true}) {
			if err != nil {
				t.Fatalf("%d keys have no event: %v", len(pending), err)
			}
			events++
			if events%100 == 0 {
				must.Get(c.nodes[events%3].Bucket("sessions").Get(ctx, "permanent", henge.ReadOptions{}))(t)
			}
			if events%(count/3) == 0 {
				peak = max(peak, liveHeap())
			}

			delete(pending, change.Key)
			if len(pending) == 0 {
				break
			}
		}

		// The buffers of the three logs take up to 4 MiB each, by an estimate that omits about half of an event.
		growth := int64(peak - baseline)
		t.Logf("%d events for %d keys; the heap grew by %d KiB", events, count, growth>>10)
		if growth > 48<<20 {
			t.Errorf("the heap grew by %d MiB", growth>>20)
		}
	})
}

func liveHeap() uint64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}
