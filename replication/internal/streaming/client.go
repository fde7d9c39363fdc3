package streaming

import (
	"context"
	"iter"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// Cluster is the view of the cluster that a Client needs.
type Cluster interface {
	background.Node
	// SendRequest sends a request about a partition to another node and returns the response. The receiver first
	// catches up with this node's cluster state.
	SendRequest(ctx context.Context, to ring.NodeID, p ring.Partition, body []byte) ([]byte, error)
}

// Client sends throttled requests to other replicas. All fields but OnCall are required.
type Client struct {
	Cluster Cluster
	Clock   clock.Clock
	Budget  background.Budget
	OnCall  func(out, in int) // called with the sizes of each request and its response
}

// rpcTimeout bounds one request. It is generous because the replica may be throttled.
const rpcTimeout = 10 * time.Second

// Call waits until the background bandwidth budget allows it, sends a request and returns the response.
func (c *Client) Call(ctx context.Context, to ring.NodeID, p ring.Partition, body []byte) ([]byte, error) {
	if err := c.Budget.Wait(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := clock.WithTimeout(ctx, c.Clock, rpcTimeout)
	defer cancel()
	raw, err := c.Cluster.SendRequest(ctx, to, p, body)
	c.Budget.Pay(len(body) + len(raw))
	if c.OnCall != nil {
		c.OnCall(len(body), len(raw))
	}
	return raw, err
}

// ReadPage requests a page from a replica and validates it. It is a PageReader.
func (c *Client) ReadPage(ctx context.Context, from ring.NodeID, req *Request) (Page, error) {
	f := FormatRange
	switch {
	case req.Keys != nil:
		f = FormatObjects
	case req.Digests:
		f = FormatDigests
	}
	raw, err := c.Call(ctx, from, req.Partition, f.EncodeRequest(req))
	if err != nil {
		return Page{}, err
	}
	page, err := f.DecodePage(raw)
	if err == nil {
		err = req.ValidatePage(&page, c.Cluster.ClusterState().Partitions)
	}
	return page, err
}

// PageReader requests a page from a replica. Implementations must validate the page against the request.
type PageReader func(ctx context.Context, from ring.NodeID, req *Request) (Page, error)

// Fetch reads the objects for keys from a replica, in as many pages as necessary, and calls visit for each. A row's
// Object is nil if the replica does not have the key.
func (read PageReader) Fetch(ctx context.Context, from ring.NodeID, p ring.Partition, keys []storage.Key, visit func(Row) error) error {
	for len(keys) > 0 {
		page, err := read(ctx, from, &Request{Partition: p, Keys: keys})
		if err != nil {
			return err
		}
		for _, r := range page.Rows {
			if err := visit(r); err != nil {
				return err
			}
		}
		keys = keys[len(page.Rows):]
	}
	return nil
}

// Cursor iterates over one replica's digests in ring order.
type Cursor struct {
	// Read returns the page that follows the given key.
	Read  func(after storage.Key) (Page, error)
	After storage.Key // the last key received from the replica, after which the next page starts

	rows      []Row
	exhausted bool
}

// Load reads the next page if the current one has been consumed.
func (c *Cursor) Load() error {
	for len(c.rows) == 0 && !c.exhausted {
		page, err := c.Read(c.After)
		if err != nil {
			return err
		}
		if n := len(page.Rows); n > 0 {
			c.After = page.Rows[n-1].Key
		}
		c.rows = page.Rows
		c.exhausted = !page.More
	}
	return nil
}

// consume advances the cursor past the given key and returns its digest, or zero if the replica does not have the key.
func (c *Cursor) consume(key storage.Key) (digest causal.Digest) {
	if len(c.rows) > 0 && c.rows[0].Key == key {
		digest = c.rows[0].Digest
		c.rows = c.rows[1:]
	}
	return digest
}

// KeyDigests is a key with its digest on each of several replicas.
type KeyDigests struct {
	Key     storage.Key
	Digests []causal.Digest // one digest per replica, zero where the key is missing; the next iteration reuses the slice
}

// Compare merges the cursors and yields, in ring order, every key that at least one replica has. It stops after the
// first error.
func Compare(replicas ...*Cursor) iter.Seq2[KeyDigests, error] {
	return func(yield func(KeyDigests, error) bool) {
		current := KeyDigests{Digests: make([]causal.Digest, len(replicas))}
		for {
			// Find the lowest key among the cursors' next rows.
			found := false
			for _, c := range replicas {
				if err := c.Load(); err != nil {
					yield(KeyDigests{}, err)
					return
				}
				if len(c.rows) > 0 && (!found || c.rows[0].Key.Compare(current.Key) < 0) {
					current.Key = c.rows[0].Key
					found = true
				}
			}
			if !found {
				return
			}

			for i, c := range replicas {
				current.Digests[i] = c.consume(current.Key)
			}
			if !yield(current, nil) {
				return
			}
		}
	}
}
