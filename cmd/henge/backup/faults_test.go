package backup_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// detectionDelay is the time after which all nodes know of a fault, or of its end.
const detectionDelay = 15 * time.Second

// shop is a cluster with the bucket carts.
type shop struct {
	*lab.Lab
	t   *testing.T
	dir string
}

func withShop(t *testing.T, o lab.Options, settings henge.BucketChange, f func(t *testing.T, s shop)) {
	t.Helper()
	o.Seed = 1
	lab.Test(t, o, func(t *testing.T, l *lab.Lab) {
		must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "carts", settings))(t)
		time.Sleep(5 * time.Second) // until the format level has risen
		f(t, shop{l, t, t.TempDir()})
	})
}

func (s shop) put(node, key, value string, w henge.Count) {
	s.t.Helper()
	must.Get(s.Node(node).Process().Bucket("carts").Put(s.t.Context(), key, []byte(value), henge.WriteOptions{W: w}))(s.t)
}

// fill puts the given number of keys, and returns them with their values.
func (s shop) fill(node string, keys int, value string) map[string]string {
	s.t.Helper()
	values := map[string]string{}
	for i := range keys {
		values[fmt.Sprint("cart-", i)] = value
		s.put(node, fmt.Sprint("cart-", i), value, henge.Quorum)
	}
	return values
}

func (s shop) wantContents(node, bucket string, want map[string]string) {
	s.t.Helper()
	got := map[string]string{}
	for entry, err := range s.Node(node).Process().Bucket(bucket).Scan(s.t.Context(), henge.ScanOptions{Values: true}) {
		must.Do(s.t, err)
		got[entry.Key] = string(entry.Value.Latest())
	}
	if !maps.Equal(got, want) {
		s.t.Errorf("bucket %s:\n got %v\nwant %v", bucket, got, want)
	}
}

func (s shop) backUp(node string) (backup.Point, error) {
	return backup.Create(s.t.Context(), backup.Embedded(s.Node(node).Process()), s.dir, backup.Options{Buckets: []string{"carts"}})
}

// wantRestored restores the last backup under a new name, and compares its values.
func (s shop) wantRestored(node string, want map[string]string) {
	s.t.Helper()
	o := backup.RestoreOptions{Buckets: []string{"carts"}, As: fmt.Sprint("restored-", time.Now().UnixNano())}
	must.Do(s.t, backup.Restore(s.t.Context(), backup.Embedded(s.Node(node).Process()), s.dir, o))
	s.wantContents(node, o.As, want)
}

// observedTransport calls a function before each request.
type observedTransport struct {
	*http.Transport
	observe func(*http.Request)
}

func (o observedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	o.observe(r)
	return o.Transport.RoundTrip(r)
}

// withClient calls f with a client that was given only one node's URL, and has discovered the others.
func (s shop) withClient(node string, observe func(*http.Request), f func(backup.Cluster)) {
	host := s.Net.Host("app")
	network := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }}
	defer network.CloseIdleConnections()

	o := client.Options{URLs: []string{s.Node(node).URL()}, HTTP: &http.Client{Transport: observedTransport{network, observe}}}
	c := must.Get(client.New(o))(s.t)
	defer func() { must.Do(s.t, c.Close()) }()
	must.Get(c.Settings(s.t.Context()))(s.t)
	time.Sleep(time.Second)
	f(backup.Remote(c))
}

// The only node that a client was given dies at the first request for keys. The backup or restore completes, and so do later
// backups through the same client.
func TestRemote_SurvivesLossOfURL(t *testing.T) {
	for _, command := range []string{"backup", "restore"} {
		t.Run(command, func(t *testing.T) {
			withShop(t, lab.Options{Nodes: 4}, henge.BucketChange{}, func(t *testing.T, s shop) {
				want := s.fill("n2", 20, "v")
				must.Get(s.backUp("n2"))(t)
				kill := sync.OnceFunc(s.Node("n1").Kill)
				killAtKeys := func(r *http.Request) {
					if strings.Contains(r.URL.Path, "/keys") {
						kill()
					}
				}

				s.withClient("n1", killAtKeys, func(c backup.Cluster) {
					if command == "restore" {
						must.Do(t, backup.Restore(t.Context(), c, s.dir, backup.RestoreOptions{Buckets: []string{"carts"}, As: "copy"}))
						s.wantContents("n2", "copy", want)
					} else {
						must.Get(backup.Create(t.Context(), c, s.dir, backup.Options{}))(t)
					}
					if s.Node("n1").Serving() {
						t.Fatal("the node has not been killed")
					}

					want = s.fill("n2", 20, "later")
					must.Get(backup.Create(t.Context(), c, s.dir, backup.Options{}))(t)
				})
				s.wantRestored("n2", want)
			})
		})
	}
}

// With default quorums, a backup succeeds while one node is down, although writes keep adding hints.
func TestCreate_HintsAloneAreNoFailure(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			withShop(t, lab.Options{Nodes: nodes}, henge.BucketChange{}, func(t *testing.T, s shop) {
				s.Node("n3").Kill()
				time.Sleep(detectionDelay)
				want := s.fill("n1", 20, "v")

				ctx, stop := context.WithCancel(t.Context())
				var writer sync.WaitGroup
				writer.Go(func() {
					for i := 0; ctx.Err() == nil; i++ {
						if _, err := s.Node("n1").Process().Bucket("default").Put(t.Context(), fmt.Sprint(i%10), nil, henge.WriteOptions{}); err != nil {
							t.Error(err)
						}
						time.Sleep(100 * time.Millisecond)
					}
				})
				_, err := s.backUp("n1")
				stop()
				writer.Wait()
				must.Do(t, err)

				view := must.Get(s.Node("n1").Process().View(t.Context()))(t)
				hints := int64(0)
				for _, n := range view.Nodes {
					if n.Status != nil {
						hints += n.Status.Hints.Count
					}
				}
				if hints == 0 {
					t.Error("no hints are pending")
				}
				s.wantRestored("n1", want)
			})
		})
	}
}

// keyWithout returns a key of which none of the given nodes is a primary.
func (s shop) keyWithout(nodes ...string) string {
	for i := 0; ; i++ {
		key := fmt.Sprint("hidden-", i)
		primaries := must.Get(s.Node("n1").Process().Explain(s.t.Context(), "carts", key))(s.t).Preference[:3]
		isFree := true
		for _, p := range primaries {
			isFree = isFree && !slices.Contains(nodes, p.Name)
		}
		if isFree {
			return key
		}
	}
}

// A backup that cannot reach an acknowledged write exits with 8, and is a restore point for the others. Once the fault has
// ended, the next backup succeeds and has the write.
func TestCreate_DoubtfulWithoutAcknowledgedWrite(t *testing.T) {
	must.SkipUnlessLong(t)
	const reader = "n3"
	for name, tc := range map[string]struct {
		nodes    int
		settings henge.BucketChange
		cutOff   []string // these nodes acknowledge the write
		isLinked bool     // they then reach the reader again, but no primary
		cause    string
	}{
		"low w":         {nodes: 3, settings: henge.BucketChange{W: new("1")}, cutOff: []string{"n1"}, cause: "n1 is down"},
		"sloppy quorum": {nodes: 6, cutOff: []string{"n1", "n4"}, cause: "are down"},
		"stuck hints":   {nodes: 6, cutOff: []string{"n1", "n4"}, isLinked: true, cause: "hinted handoff has not finished"},
	} {
		t.Run(name, func(t *testing.T) {
			// A zone has one primary of each key, so its loss leaves all keys readable.
			withShop(t, lab.Options{Nodes: tc.nodes, Zones: 3}, tc.settings, func(t *testing.T, s shop) {
				want, key := s.fill("n1", 5, "v"), "hidden"
				if tc.isLinked {
					key = s.keyWithout("n4", reader)
				}

				s.Net.Split(tc.cutOff, slices.DeleteFunc(s.Names(), func(n string) bool { return slices.Contains(tc.cutOff, n) }))
				time.Sleep(detectionDelay)
				s.put("n1", key, "acknowledged", 0)
				if tc.isLinked {
					for _, n := range tc.cutOff {
						s.Net.Mend(n, reader)
						s.Net.Mend(reader, n)
					}
					time.Sleep(detectionDelay)
				}

				point, err := s.backUp(reader)
				if !errors.Is(err, backup.ErrDoubtful) || exit.Of(err) != exit.Incomplete || !strings.Contains(err.Error(), tc.cause) {
					t.Fatalf("got %v, want ErrDoubtful because of %q", err, tc.cause)
				}
				if listed := must.Get(backup.List(t.Context(), s.dir))(t); !listed[0].Time.Equal(point.Time) || !slices.Equal(listed[0].Doubtful, []string{"carts"}) {
					t.Errorf("got the restore points %+v, want a doubtful one at %v", listed, point.Time)
				}
				if !tc.isLinked { // the reader may have chosen the one primary that has the write
					s.wantRestored(reader, want)
				}

				s.Net.Heal()
				time.Sleep(detectionDelay)
				must.Get(s.backUp(reader))(t)
				want[key] = "acknowledged"
				s.wantRestored(reader, want)
			})
		})
	}
}

// A restore into an lww bucket loses against the puts that a cut-off node has acknowledged since the backup, which its
// condition cannot see. It still brings back the other deleted keys, and an incremental backup follows the result.
func TestRestore_LosesAgainstUnseenPut(t *testing.T) {
	withShop(t, lab.Options{Nodes: 5}, henge.BucketChange{Policy: new("lww"), Changes: new(true)}, func(t *testing.T, s shop) {
		want := s.fill("n2", 40, "backup")
		point := must.Get(s.backUp("n2"))(t)
		for _, key := range slices.Sorted(maps.Keys(want)) {
			must.Get(s.Node("n2").Process().Bucket("carts").Delete(t.Context(), key, henge.WriteOptions{W: henge.All}))(t)
		}

		s.Net.Split([]string{"n1"}, s.Names()[1:])
		time.Sleep(detectionDelay)
		for i := range len(want) {
			if key := fmt.Sprint("cart-", i); i%4 != 0 {
				s.put("n1", key, "later", 1)
				want[key] = "later"
			}
		}

		// The first keys are written one by one, and the others in batches.
		s.withClient("n2", func(*http.Request) {}, func(c backup.Cluster) {
			must.Do(t, backup.Restore(t.Context(), c, s.dir, backup.RestoreOptions{At: point.Time, Concurrency: 8}))
		})
		must.Get(s.backUp("n2"))(t)

		s.Net.Heal()
		time.Sleep(2 * detectionDelay)
		s.wantContents("n2", "carts", want)

		o := backup.Options{Buckets: []string{"carts"}, ExtendChain: true}
		if next := must.Get(backup.Create(t.Context(), backup.Embedded(s.Node("n2").Process()), s.dir, o))(t); len(next.Incremental) != 1 {
			t.Errorf("got %+v, want an incremental backup", next)
		}
		s.wantRestored("n2", want)
	})
}
