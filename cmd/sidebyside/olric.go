package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/olric-data/olric"
	"github.com/olric-data/olric/config"
)

func olricSystem() system {
	return system{
		name: "olric", serve: serveOlric, ready: olricReady, routesByKey: true, pickVictim: anyNode,
		accessPaths: []accessPath{{
			"Olric", "a put is in memory on two of three nodes, and never on disk; reads use two replicas", openOlric,
		}},
	}
}

const olricQuorum = 2

// serveOlric starts an embedded Olric node with three replicas and read and write quorums of two.
func serveOlric(s nodeConfig) (func() error, error) {
	c := config.New("local")
	c.BindAddr = "127.0.0.1"
	c.BindPort = s.port(s.Index, clientPort)
	c.MemberlistConfig.BindAddr = "127.0.0.1"
	c.MemberlistConfig.BindPort = s.port(s.Index, peerPort)
	c.MemberlistConfig.AdvertiseAddr = "127.0.0.1"
	c.MemberlistConfig.AdvertisePort = s.port(s.Index, peerPort)

	c.ReplicaCount = nodes
	c.WriteQuorum = olricQuorum
	c.ReadQuorum = olricQuorum
	c.MemberCountQuorum = olricQuorum
	c.ReplicationMode = config.SyncReplicationMode
	c.LogLevel = config.LogLevelError
	c.LogVerbosity = 1
	c.LogOutput = os.Stderr
	for i, addr := range s.addrs(peerPort) {
		if i != s.Index {
			c.Peers = append(c.Peers, addr)
		}
	}

	started := make(chan struct{})
	c.Started = func() { close(started) }
	o, err := olric.New(c)
	if err != nil {
		return nil, err
	}

	// Start blocks for as long as the node runs.
	ended := make(chan error, 1)
	go func() { ended <- o.Start() }()
	select {
	case <-started:
	case err := <-ended:
		return nil, fmt.Errorf("start: %w", err)
	}

	return func() error {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		defer cancel()
		return o.Shutdown(ctx)
	}, nil
}

// olricReady checks that all three nodes have joined. A successful put does not prove that, because its quorum is two.
func olricReady(ctx context.Context, s nodeConfig) error {
	c, err := olric.NewClusterClient(s.addrs(clientPort))
	if err != nil {
		return err
	}
	members, err := c.Members(ctx)
	if err == nil && len(members) != nodes {
		err = fmt.Errorf("%d members, want %d", len(members), nodes)
	}
	if cerr := c.Close(ctx); err == nil {
		err = cerr
	}
	return err
}

// olricClient uses Olric's cluster client.
type olricClient struct {
	c    *olric.ClusterClient
	keys olric.DMap
}

func openOlric(ctx context.Context, s nodeConfig) (target, error) {
	c, err := olric.NewClusterClient(s.addrs(clientPort))
	if err != nil {
		return nil, err
	}
	keys, err := c.NewDMap(bucketName)
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", bucketName, errors.Join(err, c.Close(ctx)))
	}
	return &olricClient{c, keys}, nil
}

func (o *olricClient) Get(ctx context.Context, key string) error {
	r, err := o.keys.Get(ctx, key)
	if err != nil {
		return err
	}
	_, err = r.Byte()
	return err
}

func (o *olricClient) Put(ctx context.Context, key string, value []byte) error {
	return o.keys.Put(ctx, key, value)
}

const closeTimeout = 5 * time.Second

func (o *olricClient) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return o.c.Close(ctx)
}
