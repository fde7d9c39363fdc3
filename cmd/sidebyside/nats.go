package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func natsSystem(synced bool) system {
	name := "nats"
	title := "NATS KV"
	guarantee := "a put is in the page cache on two of three nodes, and is fsynced every two minutes"
	if synced {
		name = "nats-sync"
		title = "NATS KV, synced"
		guarantee = "a put is on disk on two of three nodes (sync always)"
	}
	sys := system{
		name:       name,
		serve:      func(s nodeConfig) (func() error, error) { return serveNATS(s, synced) },
		pickVictim: natsLeader,
		accessPaths: []accessPath{{
			title,
			guarantee + "; reads are served by any replica and may be stale", openNATS,
		}},
	}
	if synced {
		sys.growth = natsGrowth()
	}
	return sys
}

// natsLeader returns the leader of the bucket's stream.
func natsLeader(ctx context.Context, s nodeConfig) (int, error) {
	c, err := nats.Connect("nats://" + s.addr(0, clientPort))
	if err != nil {
		return 0, err
	}
	defer c.Close()

	js, err := jetstream.New(c)
	if err != nil {
		return 0, err
	}
	stream, err := js.Stream(ctx, "KV_"+bucketName)
	if err != nil {
		return 0, err
	}
	for i := range nodes {
		if cluster := stream.CachedInfo().Cluster; cluster != nil && cluster.Leader == s.name(i) {
			return i, nil
		}
	}
	return 0, errNoLeader
}

// serveNATS starts an embedded NATS server with JetStream.
func serveNATS(s nodeConfig, synced bool) (func() error, error) {
	o := &server.Options{
		ServerName: s.name(s.Index), Host: "127.0.0.1", Port: s.port(s.Index, clientPort), NoSigs: true, NoLog: true,
		JetStream: true, StoreDir: filepath.Join(s.Dir, "jetstream"), SyncAlways: synced,
		Cluster: server.ClusterOpts{Name: "sidebyside", Host: "127.0.0.1", Port: s.port(s.Index, peerPort), NoAdvertise: true},
	}
	for i, addr := range s.addrs(peerPort) {
		if i != s.Index {
			o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: addr})
		}
	}
	n, err := server.NewServer(o)
	if err != nil {
		return nil, err
	}
	n.Start()
	return func() error {
		n.Shutdown()
		n.WaitForShutdown()
		return nil
	}, nil
}

// natsClient uses one connection per node, round-robin.
type natsClient struct {
	conns   []*nats.Conn
	kv      []jetstream.KeyValue
	counter atomic.Uint64

	others map[string]jetstream.KeyValue // cache for otherBucket
}

const bucketName = "bench"

func openNATS(ctx context.Context, s nodeConfig) (target, error) {
	n := &natsClient{others: make(map[string]jetstream.KeyValue)}
	for _, addr := range s.addrs(clientPort) {
		c, err := nats.Connect("nats://" + addr)
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		n.conns = append(n.conns, c)
		kv, err := openNATSBucket(ctx, c, bucketName)
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		n.kv = append(n.kv, kv)
	}
	return n, nil
}

// openNATSBucket opens a bucket, creating it if necessary.
func openNATSBucket(ctx context.Context, c *nats.Conn, name string) (jetstream.KeyValue, error) {
	js, err := jetstream.New(c)
	if err != nil {
		return nil, err
	}
	kv, err := js.KeyValue(ctx, name)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		kv, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, History: 1, Storage: jetstream.FileStorage, Replicas: nodes})
	}
	if err != nil {
		return nil, fmt.Errorf("bucket %s: %w", name, err)
	}
	return kv, nil
}

func (n *natsClient) nextBucket() jetstream.KeyValue { return n.kv[n.counter.Add(1)%uint64(len(n.kv))] }

func (n *natsClient) Get(ctx context.Context, key string) error {
	_, err := n.nextBucket().Get(ctx, key)
	return err
}

func (n *natsClient) Put(ctx context.Context, key string, value []byte) error {
	_, err := n.nextBucket().Put(ctx, key, value)
	return err
}

func (n *natsClient) Close() error {
	for _, c := range n.conns {
		c.Close()
	}
	return nil
}

func natsGrowth() *growthHooks { return &growthHooks{fill: fillNATS, replace: replaceNATS} }

// fillNATS restarts the nodes without fsync and publishes the keys asynchronously.
func fillNATS(ctx context.Context, s *cluster, l loadgen.Load, _ func(string, ...any)) (err error) {
	original := s.config.System
	s.config.System = natsSystem(false).name
	defer func() { s.config.System = original }()
	if err := errors.Join(s.stop(), s.start(ctx)); err != nil {
		return err
	}

	c, js, err := dialJetStream(s.config)
	if err != nil {
		return err
	}
	defer c.Close()
	return fillInBatches(ctx, l, func(ctx context.Context, from, to int, v *valueSource) error {
		// Publish the whole batch before waiting for any acknowledgement.
		var all []jetstream.PubAckFuture
		for i := from; i < to; i++ {
			f, err := js.PublishAsync("$KV."+bucketName+"."+loadgen.Key(i), v.next())
			if err != nil {
				return err
			}
			all = append(all, f)
		}

		for _, f := range all {
			select {
			case <-f.Ok():
			case err := <-f.Err():
				return err
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return nil
	})
}

func dialJetStream(s nodeConfig) (*nats.Conn, jetstream.JetStream, error) {
	c, err := nats.Connect(strings.Join(s.addrs(clientPort), ","))
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(c)
	return c, js, err
}

// replaceNATS removes the dead peer from the bucket's stream, which makes NATS move the replica to the new node.
func replaceNATS(ctx context.Context, s *cluster) error {
	if err := s.startNode(nodes); err != nil {
		return err
	}
	c, js, err := dialJetStream(s.config)
	if err != nil {
		return err
	}
	defer c.Close()

	body, err := json.Marshal(server.JSApiStreamRemovePeerRequest{Peer: s.config.name(s.config.Dead)})
	if err != nil {
		return err
	}
	const stream = "KV_" + bucketName
	// Retry the peer removal until the existing NATS nodes have discovered the replacement node.
	err = poll(ctx, func() error {
		m, err := c.RequestWithContext(ctx, fmt.Sprintf(server.JSApiStreamRemovePeerT, stream), body)
		if err != nil {
			return err
		}
		var resp server.JSApiStreamRemovePeerResponse
		if err := json.Unmarshal(m.Data, &resp); err != nil {
			return err
		}
		if resp.Error != nil {
			return resp.Error
		}
		return nil
	})
	if err != nil {
		return err
	}

	return poll(ctx, func() error {
		found, err := js.Stream(ctx, stream)
		if err != nil {
			return err
		}
		if in := found.CachedInfo().Cluster; in != nil {
			for _, r := range in.Replicas {
				if r.Name == s.config.name(nodes) && r.Current && r.Lag == 0 {
					return nil
				}
			}
		}
		return errors.New("the new node is not an up-to-date replica yet")
	})
}

// PutIn implements bucketTarget.
func (n *natsClient) PutIn(ctx context.Context, bucket, key string) error {
	kv, err := n.otherBucket(ctx, bucket)
	if err == nil {
		_, err = kv.PutString(ctx, key, key)
	}
	return err
}

// List implements bucketTarget.
func (n *natsClient) List(ctx context.Context, bucket string) (int, error) {
	kv, err := n.otherBucket(ctx, bucket)
	if err != nil {
		return 0, err
	}
	keys, err := kv.Keys(ctx)
	return len(keys), err
}

// otherBucket returns a cached handle for a bucket, creating the bucket if necessary.
func (n *natsClient) otherBucket(ctx context.Context, bucket string) (jetstream.KeyValue, error) {
	if kv, ok := n.others[bucket]; ok {
		return kv, nil
	}
	kv, err := openNATSBucket(ctx, n.conns[0], bucket)
	if err == nil {
		n.others[bucket] = kv
	}
	return kv, err
}
