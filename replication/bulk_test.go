package replication

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/request"
)

// Bulk puts through one node are delayed only while a node has other clients, and a peer is asked only at format level 3.
// No put fails, although the delay exceeds its timeout.
func TestBulk_YieldsToClientsOfAnyNode(t *testing.T) {
	const noClients = -1
	for name, tc := range map[string]struct {
		clientsAt        int
		level3, throttle bool
	}{
		"alone":              {noClients, true, false},
		"same node":          {0, false, true},
		"another node":       {1, true, true},
		"older format level": {1, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *cluster) {
				if tc.level3 {
					c.raiseLevel(t)
				}
				n := c.nodes[0]
				n.mustPut(t, "k", "v", request.WriteOptions{})
				ctx, cancel := context.WithCancel(t.Context())
				var clients, importers sync.WaitGroup
				defer clients.Wait()
				defer cancel()
				clients.Go(func() {
					for ; tc.clientsAt != noClients && ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
						c.nodes[tc.clientsAt].Work.Governor.Observe(background.Read, time.Now(), time.Millisecond)
					}
				})
				time.Sleep(time.Second)
				for worker := range 32 {
					importers.Go(func() {
						for i := range 8 {
							if _, err := n.Put(request.WithBulk(ctx), "default", fmt.Sprint(worker, i), []byte("v"), request.WriteOptions{Timeout: 20 * time.Millisecond}); err != nil {
								t.Error(err)
							}
							time.Sleep(bulkPollInterval)
						}
					})
				}
				importers.Wait()
				if stats := n.Work.Governor.Stats(); stats.BulkDelay > 0 != tc.throttle || stats.Requests[background.Write] != 1 {
					t.Errorf("bulk puts were delayed by %v, and %d puts count as client requests", stats.BulkDelay, stats.Requests[background.Write])
				}
				began := time.Now()
				must.Get(n.Put(ctx, "default", "k", []byte("w"), request.WriteOptions{}))(t)
				if took := time.Since(began); took > 0 {
					t.Errorf("an ordinary put was delayed by %v", took)
				}
			})
		})
	}
}
