package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/replication/request"
)

// The names of Henge in -systems.
const (
	hengeCommand      = "henge"
	hengeLinearizable = "linearizable" // all its buckets are linearizable
)

// Values of each size have a bucket of their own. The other systems have only the first.
const (
	bucketName  = "bench"
	smallBucket = "small"
	largeBucket = "large"
)

func hengeSystem() system {
	return system{
		name: hengeCommand, title: "Henge", serve: serveHenge, ready: hengeReady, open: openHenge, pickVictim: anyNode,
		guarantee: "a put is on disk on two of three nodes, also while one node is down; reads see every acknowledged put as long as no node fails",
	}
}

func linearizableSystem() system {
	return system{
		name: hengeLinearizable, title: "Henge, linearizable bucket", serve: serveHenge, ready: linearizableReady, open: openHenge, pickVictim: anyNode,
		guarantee: "a put is on disk on two of three nodes; reads and writes of a key are linearizable",
	}
}

// linearizableReady also creates the buckets, before a put would create ordinary ones.
func linearizableReady(ctx context.Context, s nodeConfig) error {
	if err := hengeReady(ctx, s); err != nil {
		return err
	}
	return withHengeClient(s, func(c *client.Client) error {
		for _, name := range []string{bucketName, smallBucket, largeBucket} {
			if _, err := c.CreateBucket(ctx, name, client.BucketChange{Linearizable: new(true)}); err != nil {
				return err
			}
		}
		return nil
	})
}

// serveHenge runs "henge serve" with default settings.
func serveHenge(s nodeConfig) (func() error, error) {
	args := []string{
		"serve", "--data", s.Dir, "--name", s.name(s.Index), "--log-level", "warn", "--local-gossip", "--stop-at-eof",
		"--http", s.addr(s.Index, clientPort), "--rpc", s.addr(s.Index, peerPort), "--gossip", s.addr(s.Index, otherPort),
	}
	args = append(args, s.Flags...)
	if s.Index == 0 {
		args = append(args, "--init", "--expect", fmt.Sprint(nodes))
	} else {
		args = append(args, "--join", s.addr(0, otherPort))
	}
	return runBinary(s, args...)
}

// hengeReady returns an error unless every node is ready.
func hengeReady(ctx context.Context, s nodeConfig) error {
	for _, addr := range s.addrs(clientPort) {
		status, err := hengeStatus(ctx, addr)
		if err == nil && !status.Ready {
			err = fmt.Errorf("%s is waiting for %s", addr, status.Waiting)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func hengeStatus(ctx context.Context, addr string) (request.Status, error) {
	c, err := client.New(client.Options{URLs: []string{"http://" + addr}, Pinned: true})
	if err != nil {
		return request.Status{}, err
	}
	status, err := c.Status(ctx)
	return status, errors.Join(err, c.Close())
}

// hengeClient uses Henge's Go client.
type hengeClient struct {
	c    *client.Client
	keys *client.Bucket
}

func openHenge(_ context.Context, s nodeConfig) (target, error) {
	c, err := dialHenge(s)
	if err != nil {
		return nil, err
	}
	return &hengeClient{c, c.Bucket(bucketName)}, nil
}

// dialHenge returns a client for all nodes.
func dialHenge(s nodeConfig) (*client.Client, error) {
	var urls []string
	for _, addr := range s.addrs(clientPort) {
		urls = append(urls, "http://"+addr)
	}
	return client.New(client.Options{URLs: urls})
}

// withHengeClient calls use with a client for all nodes, and then closes the client.
func withHengeClient(s nodeConfig, use func(*client.Client) error) error {
	c, err := dialHenge(s)
	if err != nil {
		return err
	}
	return errors.Join(use(c), c.Close())
}

func (h *hengeClient) Get(ctx context.Context, key string) error {
	_, err := h.keys.Get(ctx, key, request.ReadOptions{})
	return err
}

func (h *hengeClient) Put(ctx context.Context, key string, value []byte) error {
	_, err := h.keys.Put(ctx, key, value, request.WriteOptions{})
	return err
}

func (h *hengeClient) Close() error { return h.c.Close() }

// Read implements conditionalStore.
func (h *hengeClient) Read(ctx context.Context, r *record) ([]byte, error) {
	v, err := h.keys.Get(ctx, r.key, request.ReadOptions{})
	if err != nil {
		return nil, err
	}
	r.etag = v.ETag
	return v.One()
}

// Swap implements conditionalStore. Several keys form a batch, which is not atomic.
func (h *hengeClient) Swap(ctx context.Context, records []*record, values [][]byte) (err error) {
	if len(records) == 1 {
		receipt, err := kv.CompareAndSwap(ctx, h.keys, records[0].key, records[0].etag, values[0])
		records[0].etag = receipt.ETag
		return err
	}

	items := make([]request.Item, len(records))
	for i, r := range records {
		items[i] = request.Item{Put: r.key, Value: values[i], Write: request.WriteOptions{IfMatch: r.etag}}
		if r.etag == "" {
			items[i].Write.IfNoneMatch = "*"
		}
	}
	for i, result := range h.keys.Batch(ctx, items, request.BatchOptions{}) {
		records[i].etag = result.Receipt.ETag
		err = errors.Join(err, result.Err)
	}
	return err
}

// Update implements conditionalStore.
func (h *hengeClient) Update(ctx context.Context, key string, modify func([]byte) []byte) error {
	_, err := h.keys.Update(ctx, key, func(siblings []request.Sibling) ([]byte, error) {
		old, err := request.Value{Siblings: siblings}.One()
		return modify(old), err
	})
	return err
}

func fetchMetrics(ctx context.Context, addr string) (text []byte, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("fetch metrics of %s: %s", addr, resp.Status)
	}
	return io.ReadAll(resp.Body)
}
