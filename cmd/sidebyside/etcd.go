package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

func etcdSystem() system {
	const synced = "a put is on disk on two of three nodes"
	return system{
		name: "etcd", serve: serveEtcd, pickVictim: etcdLeader, growth: etcdGrowth(),
		accessPaths: []accessPath{
			{"etcd, gRPC", synced + "; reads are linearizable", openEtcd()},
			{"etcd, gRPC, serializable", synced + "; reads are served by any node and may be stale", openEtcd(clientv3.WithSerializable())},
			{"etcd, HTTP gateway", synced + "; reads are linearizable", openGateway},
		},
	}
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
type etcdClient struct {
	c    *clientv3.Client
	read []clientv3.OpOption
}

// dialEtcd returns a client with logging disabled. Failures are counted instead, and a log line for each would bury the
// results.
func dialEtcd(s nodeConfig) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: s.addrs(clientPort), DialTimeout: opTimeout, Logger: zap.NewNop()})
}

func openEtcd(read ...clientv3.OpOption) func(context.Context, nodeConfig) (target, error) {
	return func(_ context.Context, s nodeConfig) (target, error) {
		c, err := dialEtcd(s)
		if err != nil {
			return nil, err
		}
		return &etcdClient{c, read}, nil
	}
}

var errNotFound = errors.New("a stored key was not found")

func (e *etcdClient) Get(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	r, err := e.c.Get(ctx, key, e.read...)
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

// gatewayClient uses etcd's JSON-over-HTTP gateway.
type gatewayClient struct{ *httpClient }

func openGateway(_ context.Context, s nodeConfig) (target, error) {
	return gatewayClient{newHTTPClient(s)}, nil
}

// keyValue is the gateway's representation of a key and value, both in base64.
type keyValue struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
}

func (g gatewayClient) Get(ctx context.Context, key string) error {
	var resp struct {
		Kvs []keyValue `json:"kvs"`
	}
	if err := g.call(ctx, "range", keyValue{Key: []byte(key)}, &resp); err != nil {
		return err
	}
	if len(resp.Kvs) == 0 {
		return errNotFound
	}
	return nil
}

func (g gatewayClient) Put(ctx context.Context, key string, value []byte) error {
	return g.call(ctx, "put", keyValue{[]byte(key), value}, &struct{}{})
}

func (g gatewayClient) call(ctx context.Context, op string, p keyValue, resp any) error {
	body, err := json.Marshal(p)
	if err != nil {
		return err
	}
	got, err := g.send(ctx, http.MethodPost, "/v3/kv/"+op, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(got, resp)
}

// maxConnections is the size of connection pools, chosen to cover the clients of the default workloads.
const maxConnections = 256

// httpClient sends plain HTTP requests to the nodes, round-robin.
type httpClient struct {
	http    *http.Client
	addrs   []string
	counter atomic.Uint64
}

func newHTTPClient(s nodeConfig) *httpClient {
	return &httpClient{addrs: s.addrs(clientPort), http: &http.Client{
		Transport: &http.Transport{MaxIdleConns: maxConnections, MaxIdleConnsPerHost: maxConnections}, Timeout: opTimeout,
	}}
}

// send sends a request to the next node and returns the response body. Any status other than 2xx is an error.
func (w *httpClient) send(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	at := "http://" + w.addrs[w.counter.Add(1)%uint64(len(w.addrs))] + path
	r, err := http.NewRequestWithContext(ctx, method, at, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := w.http.Do(r)
	if err != nil {
		return nil, err
	}
	got, err := io.ReadAll(resp.Body)
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return nil, err
	}
	if resp.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s: %s", resp.Status, got)
	}
	return got, nil
}

// Close closes the idle connections.
func (w *httpClient) Close() error { //nolint:unparam // required by target
	w.http.CloseIdleConnections()
	return nil
}

func etcdGrowth() *growthHooks { return &growthHooks{fill: fillEtcd} }

// fillEtcd stores the keys in transactions.
func fillEtcd(ctx context.Context, s *cluster, l loadgen.Load, _ func(string, ...any)) error {
	c, err := dialEtcd(s.config)
	if err != nil {
		return err
	}
	err = fillInBatches(ctx, l, func(ctx context.Context, from, to int, v *valueSource) error {
		var all []clientv3.Op
		for i := from; i < to; i++ {
			all = append(all, clientv3.OpPut(loadgen.Key(i), string(v.next())))
		}
		_, err := c.Txn(ctx).Then(all...).Commit()
		return err
	})
	return errors.Join(err, c.Close())
}

// PutIn emulates a bucket with a key prefix.
func (e *etcdClient) PutIn(ctx context.Context, bucket, key string) error {
	return e.Put(ctx, bucket+"/"+key, []byte(key))
}

// List counts the keys with the bucket's prefix. It fetches them rather than a count, to be comparable with the other
// systems.
func (e *etcdClient) List(ctx context.Context, bucket string) (int, error) {
	r, err := e.c.Get(ctx, bucket+"/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return 0, err
	}
	return len(r.Kvs), nil
}
