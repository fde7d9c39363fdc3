package write_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
)

// The only replica acknowledges a put after its fsync, however long that takes, and never if the fsync fails or
// outlasts the timeout.
func TestSingleReplica_AcknowledgesOnlyAfterFsync(t *testing.T) {
	const timeout = time.Second
	for name, tc := range map[string]struct {
		delay time.Duration
		fault string
		want  error
	}{
		"fast fsync":    {delay: time.Millisecond},
		"slow fsync":    {delay: timeout / 2},
		"hanging fsync": {delay: 2 * timeout, want: request.ErrTimeout},
		"failing fsync": {fault: "a failing fsync", want: request.ErrQuorum},
	} {
		t.Run(name, func(t *testing.T) {
			var faulty atomic.Bool
			inject := nodetest.DiskFaults[tc.fault]
			if inject == nil {
				inject = func(op errorfs.Op) error {
					if strings.Contains(op.Path, ".log") && op.Kind == errorfs.OpFileSyncData {
						time.Sleep(tc.delay)
					}
					return nil
				}
			}
			nodetest.RunWithDisks(t, 1, func(int) vfs.FS { return nodetest.FaultyFS(&faulty, inject) }, func(t *testing.T, c *nodetest.Cluster) {
				n := c.Nodes[0]
				n.MustPut(t, "k", "old", request.WriteOptions{})
				faulty.Store(true)
				defer faulty.Store(false)
				started := time.Now()
				receipt, err := n.Put(t.Context(), "default", "k", []byte("new"), request.WriteOptions{Timeout: timeout})
				elapsed := time.Since(started)
				if tc.want != nil {
					if !errors.Is(err, tc.want) || request.OutcomeOf(err) != request.Unknown || elapsed > timeout {
						t.Errorf("after %v: %v; want %v with an unknown outcome, within the timeout", elapsed, err, tc.want)
					}
					return
				}
				if err != nil || elapsed < tc.delay {
					t.Fatalf("after %v: %v; want success after the fsync", elapsed, err)
				}
				if receipt.Acks != 1 || receipt.Primary != 1 || receipt.Durable != 1 || receipt.ETag == "" || receipt.Results[0].Result != request.ResultOK {
					t.Errorf("receipt %+v; want one durable ack", receipt)
				}
				n.MustGet(t, "k", "new", request.ReadOptions{})
			})
		})
	}
}

func TestSingleReplica_UnsyncedPutIsNotDurable(t *testing.T) {
	nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		if receipt := c.Nodes[0].MustPut(t, "k", "v", request.WriteOptions{Unsynced: request.On}); receipt.Acks != 1 || receipt.Durable != 0 {
			t.Errorf("receipt %+v; want one ack, which is not durable", receipt)
		}
		c.Nodes[0].MustGet(t, "k", "v", request.ReadOptions{})
	})
}
