//go:build long

package sim_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/ring"
)

// These tests have the cases of the change feed that TestSearch_Feeds cannot express, such as counts of events.

// withFeedCluster runs f with the cluster of a schedule, whose events only determine the number of spares.
func withFeedCluster(t *testing.T, schedule string, f func(t *testing.T, c *feedCluster)) {
	s := parseFeedSchedule(t, schedule)
	sim.Test(t, s.labOptions(), func(t *testing.T, l *sim.Lab) { f(t, newFeedCluster(t, l, s)) })
}

func (c *feedCluster) putBatch(bucket string, keys []string, ttl time.Duration) {
	var items []henge.Item
	for _, key := range keys {
		items = append(items, henge.Item{Put: key, Value: []byte("v"), Write: henge.WriteOptions{TTL: ttl}})
	}
	for _, result := range c.node().Bucket(bucket).Batch(c.t.Context(), items, henge.BatchOptions{}) {
		must.Do(c.t, result.Err)
	}
}

func numberedKeys(count int) (keys []string) {
	for i := range count {
		keys = append(keys, fmt.Sprint("k", i))
	}
	return keys
}

// countEvents reads a feed until it is idle, and returns the number of changes and its cursor. A reset fails the test.
func (c *feedCluster) countEvents(bucket string, o henge.ChangeOptions) (count int, cursor string) {
	o.Progress = true
	for e, err := range c.node().Bucket(bucket).Changes(c.t.Context(), o) {
		must.Do(c.t, err)
		switch {
		case e.Reset:
			c.t.Fatal("the feed was reset")
		case e.Progress:
			return count, e.Cursor
		case !e.Current:
			count++
		}
	}
	return count, ""
}

// longPoll sends one request as the manual's example does, and returns its keys and its last record.
func (c *feedCluster) longPoll(cursor string, limit int) (keys []string, last wire.Change) {
	url := fmt.Sprintf("/v1/buckets/lww/changes?since=%s&wait=2s&limit=%d", cursor, limit)
	response := httptest.NewRecorder()
	c.node().Handler().ServeHTTP(response, httptest.NewRequestWithContext(c.t.Context(), http.MethodGet, url, nil))

	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		var change struct{ Key string }
		if len(lines.Bytes()) == 0 {
			continue
		}
		last = wire.Change{}
		must.Do(c.t, json.Unmarshal(lines.Bytes(), &last))
		must.Do(c.t, json.Unmarshal(lines.Bytes(), &change))
		if change.Key != "" {
			keys = append(keys, change.Key)
		}
	}
	return keys, last
}

// Long polling gets past the copies of a batch, whatever its limit, and also if their records have equal timestamps, as
// all those have that release 0.12.0 has written within a millisecond.
func TestFeed_LongPollingAcrossReplacement(t *testing.T) {
	var colliding []string
	for i := 0; len(colliding) < 12; i++ {
		if key := fmt.Sprint(i); uint16(ring.PositionOf("lww", key)>>32) == 0 {
			colliding = append(colliding, key)
		}
	}

	for name, tc := range map[string]struct {
		nodes, limit int
		keys         []string
	}{
		"batch":            {3, 100, numberedKeys(1000)},
		"equal timestamps": {3, 1, colliding},
		"compact cursors":  {13, 1, colliding},
	} {
		t.Run(name, func(t *testing.T) {
			withFeedCluster(t, fmt.Sprint(tc.nodes, ":one:-:lww"), func(t *testing.T, c *feedCluster) {
				_, cursor := c.countEvents("lww", henge.ChangeOptions{})
				c.putBatch("lww", tc.keys, 0)
				time.Sleep(2 * feedSkew)
				c.replace(1, 1, "")

				received := map[string]bool{}
				for polls, more := 0, true; more; polls++ {
					keys, last := c.longPoll(cursor, tc.limit)

					// Each key is in the logs of the remaining replicas and of the new one, whose positions may be rounded down.
					if len(keys) > tc.limit || polls > 10*len(tc.keys)/tc.limit {
						t.Fatalf("poll %d returned %d events, after %d different keys", polls, len(keys), len(received))
					}
					for _, key := range keys {
						received[key] = true
					}
					cursor, more = last.Cursor, last.More
				}
				if len(received) != len(tc.keys) {
					t.Errorf("got %d of %d keys", len(received), len(tc.keys))
				}
			})
		})
	}
}

// Replacements repeat no old expiry event, and a consumer that is away meanwhile misses none.
func TestFeed_ReplacementsRepeatNoExpiry(t *testing.T) {
	withFeedCluster(t, "3:roll:-:lww", func(t *testing.T, c *feedCluster) {
		const expired = 50
		_, away := c.countEvents("lww", henge.ChangeOptions{Expiries: true})
		c.putBatch("lww", numberedKeys(expired), time.Second)
		time.Sleep(4 * feedSkew)

		total, current := c.countEvents("lww", henge.ChangeOptions{Expiries: true, Since: away})
		for range 3 {
			c.replace(1, 1, "")
			var count int
			count, current = c.countEvents("lww", henge.ChangeOptions{Expiries: true, Since: current})
			total += count
		}
		if total != expired {
			t.Errorf("a current consumer got %d events for %d keys", total, expired)
		}
		if count, _ := c.countEvents("lww", henge.ChangeOptions{Expiries: true, Since: away}); count != expired {
			t.Errorf("a consumer that was away got %d events for %d keys", count, expired)
		}
	})
}

// A consumer that was away receives a linearizable key once, although garbage collection has dropped the actors of all
// but its last records, whether the key was busy or at rest.
func TestFeed_CollectedActorsCauseOneEvent(t *testing.T) {
	for name, collect := range map[string]func(*feedCluster){
		"trim": (*feedCluster).trim,
		"pruning": func(c *feedCluster) {
			for range 10 {
				c.write("lin", "busy-key", 'P')
			}
			c.restart()
			c.write("lin", "busy-key", 'P')

			before := c.read("lin", "busy-key").Context
			c.set(func(s *henge.Settings) { s.GraceMillis = time.Minute.Milliseconds() })
			time.Sleep(20 * time.Minute)
			if after := c.read("lin", "busy-key").Context; len(after) >= len(before) {
				c.t.Fatal("the key was not pruned")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFeedCluster(t, "3:nothing:-:lin", func(t *testing.T, c *feedCluster) {
				_, cursor := c.countEvents("lin", henge.ChangeOptions{Values: true})
				collect(c)
				if count, _ := c.countEvents("lin", henge.ChangeOptions{Values: true, Since: cursor}); count != 1 {
					t.Errorf("got %d events, want 1", count)
				}
			})
		})
	}
}

// A backup is saved while a zone is down, and restores a write from the outage. It is a full one, because the remaining logs
// may lack a change. If half of the nodes seem down, the backup first tries whether another node can read the logs.
func TestBackup_ZoneIsDown(t *testing.T) {
	for nodes, timeout := range map[int]time.Duration{6: 10 * time.Second, 4: 2 * time.Minute} {
		withFeedCluster(t, fmt.Sprint(nodes, ":nothing:-:lww"), func(t *testing.T, c *feedCluster) {
			dir := t.TempDir()
			c.write("lww", "old", 'P')
			must.Get(backup.Create(t.Context(), backup.Embedded(c.node()), dir, backup.Options{Buckets: c.buckets}))(t)

			c.away = []string{"n1", "n4"}
			for _, name := range c.away {
				c.lab.Node(name).PowerOff(0)
			}
			time.Sleep(detectionDelay)
			c.write("lww", "new", 'P')

			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			point, err := backup.Create(ctx, backup.Embedded(c.node()), dir, backup.Options{Buckets: c.buckets})
			if len(point.Full) != 1 || !errors.Is(err, backup.ErrDoubtful) { // the zone may be cut off, and acknowledge writes
				t.Errorf("%d nodes: got the restore point %+v and %v, want a full backup that is doubtful", nodes, point, err)
			}

			c.heal()
			must.Do(t, backup.Restore(t.Context(), backup.Embedded(c.node()), dir, backup.RestoreOptions{Buckets: c.buckets, As: "restored"}))
			for _, key := range []string{"old", "new"} {
				if got, want := describeValue(c.read("restored", key)), describeValue(c.read("lww", key)); got != want || got == "" {
					t.Errorf("%d nodes: key %s is %q, want %q", nodes, key, got, want)
				}
			}
		})
	}
}
