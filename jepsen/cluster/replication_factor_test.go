//go:build unix && long

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

// Under load, the replication factor goes from 1 to 3, 5 and 3. No request fails, no write is lost, and no condition is
// granted twice. After each change, the stores are audited.
func TestRebalance_ReplicationFactor(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	c := cluster.Run(t, cluster.Options{Binary: hengeBinary(t), Nodes: 5, Args: []string{"--replicas", "1", "--partitions", "64"}})
	nodes := c.Nodes()
	all := importAll(t, c)
	runHenge(t, c, "bucket", "create", "claims", "--policy", "lww")
	runHenge(t, c, "bucket", "create", "registers", "--linearizable")
	load := startLoad(t, nodes...)

	for stage, replicas := range []string{"3", "5", "3"} {
		runHenge(t, c, "layout", "stage", "replicas", replicas)
		func() {
			ctx, stop := context.WithCancel(t.Context())
			var races sync.WaitGroup
			defer races.Wait()
			defer stop()
			for _, name := range []string{"claims", "registers"} {
				var buckets []*client.Bucket
				for _, n := range nodes {
					buckets = append(buckets, must.Get(n.Client(client.Options{Attempts: 1, Timeout: requestTimeout}))(t).Bucket(name))
				}
				races.Go(func() { raceForKeys(ctx, t, fmt.Sprint(name, stage), buckets) })
			}

			if out := runHenge(t, c, "layout", "apply", "--yes", "--wait"); !strings.Contains(out, "the replication factor is "+replicas) {
				t.Fatalf("layout apply printed:\n%s", out)
			}
		}()

		load.waitForProgress()
		load.whilePaused(func() { auditStores(t, "N="+replicas, nodes...) })
		load.routeTo(nodes...)
	}

	load.stopAndCheck()
	checkRecords(t, importBucket, all, nodes[0])
}

// raceForKeys has all clients race to create one key after another until ctx is done, and then checks that each key has
// its winner's value.
func raceForKeys(ctx context.Context, t *testing.T, prefix string, buckets []*client.Bucket) {
	winners := make(map[string]byte)
	races := 0
	for ; ctx.Err() == nil; races++ {
		key := fmt.Sprint(prefix, "-", races)
		errs := make([]error, len(buckets))
		var racers sync.WaitGroup
		for i, b := range buckets {
			racers.Go(func() { _, errs[i] = b.Put(t.Context(), key, []byte{byte(i)}, request.WriteOptions{IfNoneMatch: "*"}) })
		}
		racers.Wait()

		for i, err := range errs {
			switch _, isTaken := winners[key]; {
			case err == nil && isTaken:
				t.Errorf("%s was created twice", key)
			case err == nil:
				winners[key] = byte(i)
			case !errors.Is(err, request.ErrPrecondition) && !errors.Is(err, request.ErrWriteConflict):
				t.Errorf("create %s: %v", key, err)
			}
		}
		time.Sleep(time.Millisecond)
	}

	t.Logf("%s: %d of %d races had a winner", prefix, len(winners), races)
	if len(winners) == 0 {
		t.Errorf("%s: no race had a winner", prefix)
	}
	for key, winner := range winners {
		v, err := buckets[0].Get(t.Context(), key, request.ReadOptions{Strict: request.On})
		if err != nil || len(v.Siblings) != 1 || v.Siblings[0].Data[0] != winner {
			t.Errorf("client %d created %s, but a read returns %+v, %v", winner, key, v.Siblings, err)
		}
	}
}
