package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

func etcdSystem() system {
	return system{
		name: etcdName, title: "etcd", serve: serveEtcd, ready: etcdReady, open: openEtcd, pickVictim: etcdLeader,
		guarantee: "a put is on disk on two of three nodes; reads are linearizable",
	}
}

const etcdName = "etcd"

// etcdReady returns an error unless every node has caught up, which a linearizable read waits for.
func etcdReady(ctx context.Context, s nodeConfig) error {
	for i := range nodes {
		c, err := dialEtcd(s.onlyNode(i))
		if err != nil {
			return err
		}
		_, err = c.Get(ctx, loadgen.Key(0))
		if err := errors.Join(err, c.Close()); err != nil {
			return err
		}
	}
	return nil
}

var errNoLeader = errors.New("the cluster has no leader")

func etcdLeader(ctx context.Context, s nodeConfig) (leader int, err error) {
	c, err := dialEtcd(s)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	for i, addr := range s.addrs(clientPort) {
		status, err := c.Status(ctx, "http://"+addr)
		if err != nil {
			return 0, err
		}
		if status.Leader == status.Header.MemberId {
			return i, nil
		}
	}
	return 0, errNoLeader
}

// etcdQuota replaces etcd's default storage quota of 2 GiB, which the benchmark would exceed.
const etcdQuota = 8 << 30

// serveEtcd starts an embedded etcd node with default settings, except for the quota.
func serveEtcd(s nodeConfig) (func() error, error) {
	at := func(port int) []url.URL { return []url.URL{{Scheme: "http", Host: s.addr(s.Index, port)}} }
	c := embed.NewConfig()
	c.Name = s.name(s.Index)
	c.Dir = s.Dir
	c.LogLevel = "error"
	c.QuotaBackendBytes = etcdQuota
	c.ListenClientUrls = at(clientPort)
	c.AdvertiseClientUrls = at(clientPort)
	c.ListenPeerUrls = at(peerPort)
	c.AdvertisePeerUrls = at(peerPort)

	var members []string
	for i := range nodes {
		members = append(members, fmt.Sprintf("%s=http://%s", s.name(i), s.addr(i, peerPort)))
	}
	c.InitialCluster = strings.Join(members, ",")

	e, err := embed.StartEtcd(c)
	if err != nil {
		return nil, err
	}
	return func() error {
		// All nodes stop together, so a leader that tried to hand over its role would wait for a timeout of 7 s.
		e.Server.HardStop()
		e.Close()
		return nil
	}, nil
}

// opTimeout is the request timeout for clients that have none by default.
const opTimeout = 10 * time.Second

// etcdClient uses etcd's gRPC client.
type etcdClient struct{ c *clientv3.Client }

// dialEtcd returns a client with logging disabled. Failures are counted instead, and a log line for each would bury the
// results.
func dialEtcd(s nodeConfig) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: s.addrs(clientPort), DialTimeout: opTimeout, Logger: zap.NewNop()})
}

func openEtcd(_ context.Context, s nodeConfig) (target, error) {
	c, err := dialEtcd(s)
	if err != nil {
		return nil, err
	}
	return &etcdClient{c}, nil
}

var errNotFound = errors.New("a stored key was not found")

func (e *etcdClient) Get(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	r, err := e.c.Get(ctx, key)
	if err == nil && len(r.Kvs) == 0 {
		err = errNotFound
	}
	return err
}

func (e *etcdClient) Put(ctx context.Context, key string, value []byte) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	_, err := e.c.Put(ctx, key, string(value))
	return err
}

func (e *etcdClient) Close() error { return e.c.Close() }

// Read implements conditionalStore.
func (e *etcdClient) Read(ctx context.Context, r *record) ([]byte, error) {
	resp, err := e.c.Get(ctx, r.key)
	if err != nil {
		return nil, err
	}
	if len(resp.Kvs) == 0 {
		return nil, errNotFound
	}
	r.revision = resp.Kvs[0].ModRevision
	return resp.Kvs[0].Value, nil
}

var errRevisionChanged = errors.New("the transaction's comparison failed")

// Swap implements conditionalStore with one transaction. The revision of an absent key is 0.
func (e *etcdClient) Swap(ctx context.Context, records []*record, values [][]byte) error {
	conditions := make([]clientv3.Cmp, len(records))
	writes := make([]clientv3.Op, len(records))
	for i, r := range records {
		conditions[i] = clientv3.Compare(clientv3.ModRevision(r.key), "=", r.revision)
		writes[i] = clientv3.OpPut(r.key, string(values[i]))
	}

	resp, err := e.c.Txn(ctx).If(conditions...).Then(writes...).Commit()
	if err != nil {
		return err
	}
	if !resp.Succeeded {
		return errRevisionChanged
	}
	for _, r := range records {
		r.revision = resp.Header.Revision
	}
	return nil
}

// Update implements conditionalStore with the loop of etcd's STM: a linearizable read, and a transaction that compares the
// revision. A transaction that loses returns the new value, so that the retry needs no further read.
func (e *etcdClient) Update(ctx context.Context, key string, modify func([]byte) []byte) error {
	read, err := e.c.Get(ctx, key)
	if err != nil {
		return err
	}

	for found := read.Kvs; len(found) > 0; {
		isUnchanged := clientv3.Compare(clientv3.ModRevision(key), "=", found[0].ModRevision)
		write := clientv3.OpPut(key, string(modify(found[0].Value)))
		resp, err := e.c.Txn(ctx).If(isUnchanged).Then(write).Else(clientv3.OpGet(key)).Commit()
		if err != nil || resp.Succeeded {
			return err
		}
		found = resp.Responses[0].GetResponseRange().Kvs
	}
	return errNotFound
}
