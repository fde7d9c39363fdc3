package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func natsSystem(synced bool) system {
	sys := system{
		name: "nats", title: "NATS KV, unsynced", ready: natsReady, open: openNATS, pickVictim: natsLeader,
		serve:     func(s nodeConfig) (func() error, error) { return serveNATS(s, synced) },
		guarantee: "a put is in the page cache on two of three nodes, and is fsynced every two minutes",
	}
	if synced {
		sys.name = "nats-sync"
		sys.title = "NATS KV"
		sys.guarantee = "a put is on disk on two of three nodes (sync always)"
	}
	sys.guarantee += "; reads are served by any replica and may be stale"
	return sys
}

func natsReady(ctx context.Context, s nodeConfig) error {
	_, err := natsLeader(ctx, s)
	return err
}

// natsLeader returns the leader of the bucket's stream, which it creates if necessary. It fails while a replica lags.
func natsLeader(ctx context.Context, s nodeConfig) (int, error) {
	c, err := nats.Connect("nats://" + s.addr(0, clientPort))
	if err != nil {
		return 0, err
	}
	defer c.Close()

	if _, err := openNATSBucket(ctx, c); err != nil {
		return 0, err
	}
	js, err := jetstream.New(c)
	if err != nil {
		return 0, err
	}
	stream, err := js.Stream(ctx, "KV_"+bucketName)
	if err != nil {
		return 0, err
	}

	group := stream.CachedInfo().Cluster
	for i := range nodes {
		if group == nil || group.Leader != s.name(i) {
			continue
		}
		if slices.ContainsFunc(group.Replicas, func(r *jetstream.PeerInfo) bool { return !r.Current }) {
			return 0, errors.New("a replica of the stream has not caught up")
		}
		return i, nil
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
}

func openNATS(ctx context.Context, s nodeConfig) (target, error) {
	n := &natsClient{}
	for _, addr := range s.addrs(clientPort) {
		c, err := nats.Connect("nats://" + addr)
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		n.conns = append(n.conns, c)
		kv, err := openNATSBucket(ctx, c)
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		n.kv = append(n.kv, kv)
	}
	return n, nil
}

// openNATSBucket opens the bucket, creating it if necessary.
func openNATSBucket(ctx context.Context, c *nats.Conn) (jetstream.KeyValue, error) {
	js, err := jetstream.New(c)
	if err != nil {
		return nil, err
	}
	kv, err := js.KeyValue(ctx, bucketName)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		kv, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: bucketName, History: 1, Storage: jetstream.FileStorage, Replicas: nodes})
	}
	if err != nil {
		return nil, fmt.Errorf("bucket %s: %w", bucketName, err)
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
