//go:build long

package sim_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// keysOn returns two keys of the bucket "lww" whose primaries are the given nodes, which must be sorted.
func (c *feedCluster) keysOn(primaries ...string) (keys []string) {
	for _, key := range numberedKeys(1000) {
		var names []string
		for _, node := range must.Get(c.node().Explain(c.t.Context(), "lww", key))(c.t).Preference[:len(primaries)] {
			names = append(names, node.Name)
		}
		slices.Sort(names)
		if slices.Equal(names, primaries) {
			keys = append(keys, key)
		}
		if len(keys) == 2 {
			return keys
		}
	}
	c.t.Fatalf("too few keys have the primaries %v", primaries)
	return nil
}

func (c *feedCluster) replaceMember(name string) {
	c.change(1, sim.Step{Do: sim.ChangeMembers, Joining: slices.Clone(c.spares[:1]), Leaving: []string{name}})
}

// collectOneKey makes the cluster run a GC round, as every cluster in production has.
func (c *feedCluster) collectOneKey() {
	c.write("lww", "collected", 'P')
	c.write("lww", "collected", 'D')
	c.collect()
	time.Sleep(4 * feedSkew)
}

func (c *feedCluster) backUpTo(dir string) (isFull bool) {
	point, err := backup.Create(c.t.Context(), backup.Embedded(c.node()), dir, backup.Options{Buckets: c.buckets, ExtendChain: true})
	must.Do(c.t, ignoreDoubt(err))
	return len(point.Full) > 0
}

// ignoreDoubt accepts a doubtful backup, which is still a restore point, and whose chain must catch up after the fault.
func ignoreDoubt(err error) error {
	if errors.Is(err, backup.ErrDoubtful) {
		return nil
	}
	return err
}

// A backup that began during an outage gets a delete from that outage, although the replication factor has grown before
// the replicas with its late records were replaced.
func TestBackup_LateRecordsAcrossMoreReplicas(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, replicas := range map[string]int{"unchanged": 0, "five": 5} {
		t.Run(name, func(t *testing.T) {
			withFeedCluster(t, "6:one,one:-:lww", func(t *testing.T, c *feedCluster) {
				key := c.keysOn("n1", "n2", "n3")[0]
				c.write("lww", key, 'P')
				c.collectOneKey()

				c.cut()
				c.write("lww", key, 'd')
				time.Sleep(4 * feedSkew)
				dir := t.TempDir()
				c.backUpTo(dir)
				c.heal()

				if replicas != 0 {
					c.change(0, sim.Step{Do: sim.ChangeMembers, Replicas: replicas})
				}
				c.replaceMember("n2")
				c.replaceMember("n3")

				isFull := c.backUpTo(dir)
				must.Do(t, backup.Restore(t.Context(), backup.Embedded(c.node()), dir, backup.RestoreOptions{Buckets: c.buckets, As: "restored"}))
				if got, want := describeValue(c.read("restored", key)), describeValue(c.read("lww", key)); got != want {
					t.Errorf("the restored key is %q, want %q (full backup: %t)", got, want, isFull)
				}
			})
		})
	}
}

// A consumer that reads a large value from a stale replica gets the current one after the network has healed.
func TestFeed_LargeValueFromStaleReplica(t *testing.T) {
	withFeedCluster(t, "5:nothing:-:lww", func(t *testing.T, c *feedCluster) {
		key := c.keysOn("n1", "n2", "n3")[0]
		put := func(letter byte) {
			must.Get(c.lab.Node("n2").Process().Bucket("lww").Put(t.Context(), key, bytes.Repeat([]byte{letter}, 300<<10), henge.WriteOptions{}))(t)
			time.Sleep(time.Second)
		}
		_, cursor := c.countEvents("lww", henge.ChangeOptions{})
		c.write("lww", c.keysOn("n1", "n2", "n3")[1], 'P')
		time.Sleep(time.Second)
		put('1')
		c.lab.Net.Split([]string{"n1"}, []string{"n2", "n3", "n4", "n5"})
		time.Sleep(detectionDelay)
		put('2')

		// The node of the consumer moves to the other side while the consumer handles its first event.
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		consumer := newFeedConsumer("lww", henge.ChangeOptions{Since: cursor})
		consumer.options.NoRenewals = true
		for e, err := range c.node().Bucket("lww").Changes(ctx, consumer.options) {
			if ctx.Err() != nil {
				break
			}
			must.Do(t, err)
			if len(consumer.inOrder) == 0 && e.Key != "" {
				c.lab.Net.Split([]string{"n1", "n5"}, []string{"n2", "n3", "n4"})
				time.Sleep(detectionDelay)
				time.AfterFunc(40*time.Second, c.lab.Net.Heal)
			}
			consumer.apply(e)
		}

		if got, want := describeValue(consumer.inOrder[key].Value), describeValue(c.read("lww", key)); got != want {
			t.Errorf("the last event is %q, want %q", got, want)
		}
	})
}

// With r=1, a consumer that has read a deleted key from a stale replica does not keep it if that replica is replaced.
func TestFeed_StaleSourceIsReplaced(t *testing.T) {
	for _, r := range []int{2, 1} {
		t.Run(fmt.Sprint("r=", r), func(t *testing.T) {
			withFeedCluster(t, "3:one:-:lww", func(t *testing.T, c *feedCluster) {
				c.set(func(s *henge.Settings) { s.R = r })
				consumer := newFeedConsumer("lww", henge.ChangeOptions{Since: henge.SinceStart})
				consumer.options.NoRenewals = true // a feed with them always reads a majority
				consumer.read(t.Context(), c.node(), "start", 0)
				c.write("lww", "k", 'P')
				time.Sleep(time.Second)

				c.cut()
				c.write("lww", "k", 'D')
				time.Sleep(4 * feedSkew)
				for _, node := range c.sides() {
					consumer.read(t.Context(), node, "cut", 0)
				}
				c.heal()
				c.replace(1, 1, "")

				consumer.read(t.Context(), c.node(), "end", 0)
				if got := describeValue(consumer.inOrder["k"].Value); got != "" {
					t.Errorf("the last event of the deleted key is %q", got)
				}
			})
		})
	}
}

// Without a fault, a backup stays incremental across a rollout that replaces two members at a time.
func TestBackup_RolloutOfTwoAtATime(t *testing.T) {
	withFeedCluster(t, "5:one,one:-:lww", func(t *testing.T, c *feedCluster) {
		c.collectOneKey()
		c.putBatch("lww", numberedKeys(10), 0)
		dir := t.TempDir()
		c.backUpTo(dir)
		time.Sleep(4 * feedSkew)

		c.replace(2, 2, "")
		c.write("lww", "new", 'P')
		if c.backUpTo(dir) {
			t.Error("the backup is a full one")
		}
	})
}

// follow counts the events of a connected consumer on a node, until the returned function is called.
func (c *feedCluster) follow(node *henge.Node, bucket string, o henge.ChangeOptions) (stop func() (events, resets int)) {
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan struct{})
	events, resets := 0, 0
	go func() {
		defer close(done)
		for e, err := range node.Bucket(bucket).Changes(ctx, o) {
			switch {
			case err != nil:
			case e.Reset:
				resets++
			case e.Key != "":
				events++
			}
		}
	}()
	time.Sleep(time.Second)

	return func() (int, int) {
		cancel()
		<-done
		return events, resets
	}
}

// A graceful restart of a node adds no events: an omitted renewal has none, and a put has one. Only a feed
// without values repeats a put when the node has caught up on it.
func TestFeed_RestartAddsNoEvents(t *testing.T) {
	withFeedCluster(t, "3:nothing:-:lww", func(t *testing.T, c *feedCluster) {
		const count = 50
		for i := range count {
			c.write("lww", fmt.Sprint("renewed", i), 'P')
		}
		time.Sleep(4 * feedSkew)

		consumers := map[string]struct {
			stop func() (int, int)
			want int
		}{
			"renewals":                {c.follow(c.node(), "lww", henge.ChangeOptions{Prefix: "renewed", Values: true, NoRenewals: true}), 0},
			"puts":                    {c.follow(c.node(), "lww", henge.ChangeOptions{Prefix: "put", Values: true}), count},
			"renewals without values": {c.follow(c.node(), "lww", henge.ChangeOptions{Prefix: "renewed", NoRenewals: true}), 0},
			"puts without values":     {c.follow(c.node(), "lww", henge.ChangeOptions{Prefix: "put"}), 2 * count},
		}
		must.Do(t, c.lab.Node("n1").Process().Close())
		c.lab.Node("n1").Kill()
		for i := range count {
			c.write("lww", fmt.Sprint("renewed", i), 'R')
			c.write("lww", fmt.Sprint("put", i), 'P')
		}
		time.Sleep(5 * time.Second)
		c.heal()

		for name, consumer := range consumers {
			if events, _ := consumer.stop(); events != consumer.want {
				t.Errorf("%s: got %d events, want %d", name, events, consumer.want)
			}
		}
	})
}

// A consumer without values gets one event per write although the clocks differ by less than skew_ms.
func TestFeed_ClockOffsetAddsNoEvents(t *testing.T) {
	for _, bucket := range []string{"lww", "lin"} {
		for _, offset := range []time.Duration{3 * time.Second, -3 * time.Second} {
			t.Run(fmt.Sprint(bucket, offset), func(t *testing.T) {
				withFeedCluster(t, "3:nothing:-:"+bucket, func(t *testing.T, c *feedCluster) {
					must.Do(t, c.lab.Do(t.Context(), sim.Step{Do: sim.FaultClock, Node: "n1", Offset: offset}))
					time.Sleep(feedSkew)

					const count = 30
					stop := c.follow(c.node(), bucket, henge.ChangeOptions{})
					for _, key := range numberedKeys(count) {
						c.write(bucket, key, 'P')
						time.Sleep(2 * time.Second)
					}
					if events, _ := stop(); events != count {
						t.Errorf("got %d events for %d writes", events, count)
					}
				})
			})
		}
	}
}
