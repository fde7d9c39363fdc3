package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// System names of Henge.
const (
	hengeCommand = "henge"  // from this source tree
	hengeBefore  = "before" // a baseline version to compare it with
	// hengeControl is a second cluster of the baseline version. Its difference from the first is the noise of the run.
	hengeControl = "control"
	// hengeLinearizable is hengeCommand with a linearizable bucket.
	hengeLinearizable = "linearizable"
	// hengeHTTP is hengeCommand through net/http instead of its own client.
	hengeHTTP = "http"
)

// The names of hengeCommand, hengeBefore and hengeControl in the results.
const (
	hengeTitle   = "Henge"
	beforeTitle  = "Henge before"
	controlTitle = "Henge before, control"
)

func hengeSystem(command, title string) system {
	const guarantee = "a put is on disk on two of three nodes, also while one node is down"
	return system{
		name: command, serve: serveHenge, ready: hengeReady, routesByKey: true, pickVictim: anyNode, growth: hengeGrowth(),
		accessPaths: []accessPath{
			{title, guarantee + "; reads see every acknowledged put as long as no node fails", openHenge(request.Default)},
			{title + ", r=1", guarantee + "; reads are served by one replica and may be stale", openHenge(1)},
		},
	}
}

func linearizableSystem() system {
	open := func(ctx context.Context, s nodeConfig) (target, error) {
		c, err := dialHenge(s)
		if err != nil {
			return nil, err
		}
		if _, err := c.CreateBucket(ctx, bucketName, client.BucketChange{Linearizable: new(true)}); err != nil {
			return nil, errors.Join(err, c.Close())
		}
		return &hengeClient{c: c, keys: c.Bucket(bucketName)}, nil
	}

	const guarantee = "a put is on disk on two of three nodes; reads and writes of a key are linearizable"
	return system{
		name: hengeLinearizable, serve: serveHenge, ready: hengeReady, routesByKey: true, pickVictim: anyNode,
		accessPaths: []accessPath{{"Henge, linearizable", guarantee, open}},
	}
}

// maxPlainConnections limits the connections to each node, so that an open loop does not run out of file descriptors. It
// is the node's own limit, so the client delays only connections that the node would not accept.
const maxPlainConnections = 4096

// plainHTTPSystem is Henge with a client that neither routes by key nor reacts to overload.
func plainHTTPSystem() system {
	open := func(_ context.Context, s nodeConfig) (target, error) {
		c := newHTTPClient(s)
		c.http.Transport = &http.Transport{MaxConnsPerHost: maxPlainConnections, MaxIdleConnsPerHost: maxPlainConnections}
		return plainClient{c}, nil
	}

	const guarantee = "as for Henge; requests go to the nodes in turn, and are neither retried nor held back under overload"
	return system{name: hengeHTTP, serve: serveHenge, ready: hengeReady, accessPaths: []accessPath{{"Henge, plain HTTP", guarantee, open}}}
}

type plainClient struct{ *httpClient }

const keysPath = "/v1/buckets/" + bucketName + "/keys/"

func (c plainClient) Get(ctx context.Context, key string) error {
	_, err := c.send(ctx, http.MethodGet, keysPath+key+"?siblings=latest", nil)
	return err
}

func (c plainClient) Put(ctx context.Context, key string, value []byte) error {
	_, err := c.send(ctx, http.MethodPut, keysPath+key, value)
	return err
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
	read request.ReadOptions
}

func openHenge(r request.Count) func(context.Context, nodeConfig) (target, error) {
	return func(_ context.Context, s nodeConfig) (target, error) {
		c, err := dialHenge(s)
		if err != nil {
			return nil, err
		}
		return &hengeClient{c, c.Bucket(bucketName), request.ReadOptions{R: r}}, nil
	}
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
	_, err := h.keys.Get(ctx, key, h.read)
	return err
}

func (h *hengeClient) Put(ctx context.Context, key string, value []byte) error {
	_, err := h.keys.Put(ctx, key, value, request.WriteOptions{})
	return err
}

func (h *hengeClient) Close() error { return h.c.Close() }

func hengeGrowth() *growthHooks {
	return &growthHooks{fill: fillHenge, settled: hengeSettled, replace: replaceHenge}
}

// unlimitedMiBps is high enough to remove the rate limit on background work.
const unlimitedMiBps = 1 << 20

// fillHenge bulk-loads the keys by ingesting sstables into the nodes' stores while the nodes are down. It kills them
// rather than stopping them, because a clean shutdown may persist state derived from the keys, which the ingestion
// would make stale.
func fillHenge(ctx context.Context, c *cluster, l loadgen.Load, logf func(string, ...any)) error {
	// Lift the limit on background transfers for the indexing after the restart, and restore it at the end.
	original, err := setTransferLimit(ctx, c.config, unlimitedMiBps)
	for i := range nodes {
		err = errors.Join(err, c.killNode(i))
	}
	if err := errors.Join(err, c.stop()); err != nil {
		return err
	}

	if err := c.ingestKeys(ctx, l, logf); err != nil {
		return err
	}
	if err := c.start(ctx); err != nil {
		return err
	}
	logf("Henge: nodes restarted, waiting for them to index the new keys")
	if err := c.waitSettled(ctx); err != nil {
		return err
	}
	_, err = setTransferLimit(ctx, c.config, original)
	return err
}

// setTransferLimit sets the rate limit for background work and returns the previous one.
func setTransferLimit(ctx context.Context, s nodeConfig, mibps int) (before int, err error) {
	err = withHengeClient(s, func(c *client.Client) error {
		settings, err := c.Settings(ctx)
		if err != nil {
			return err
		}
		before = settings.TransferMiBps
		_, err = c.SetSettings(ctx, client.SettingsChange{TransferMiBps: &mibps})
		return err
	})
	return before, err
}

// unknownTrees is the metric for the number of Merkle trees that a node has yet to build.
const unknownTrees = "henge_exchange_trees_unknown"

// hengeSettled returns an error while any node is building its Merkle trees or its key index, or counting its keys.
func hengeSettled(ctx context.Context, s nodeConfig) error {
	for _, addr := range s.addrs(clientPort) {
		text, err := fetchMetrics(ctx, addr)
		if err != nil {
			return err
		}
		if !bytes.Contains(text, []byte("\n"+unknownTrees+" 0\n")) {
			return fmt.Errorf("%s is still building Merkle trees", addr)
		}
		status, err := hengeStatus(ctx, addr)
		if err != nil {
			return err
		}
		for _, w := range status.Work {
			if w.Busy && (w.Name == "key-index" || w.Name == "bucket-usage") {
				return fmt.Errorf("%s is still running its %s worker", addr, w.Name)
			}
		}
	}
	return nil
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

// replaceHenge replaces the dead node with a layout change, as an operator would.
func replaceHenge(ctx context.Context, s *cluster) (err error) {
	if err := s.startNode(nodes); err != nil {
		return err
	}
	c, err := dialHenge(s.config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	step := request.LayoutStep{Verb: ring.VerbReplace, Node: s.config.name(s.config.Dead), With: s.config.name(nodes), Expel: true}
	// Retry staging the replacement until the existing members have learned of the new node through gossip.
	if err := poll(ctx, func() error { return c.Stage(ctx, []request.LayoutStep{step}) }); err != nil {
		return err
	}

	plan, err := c.Plan(ctx)
	if err != nil {
		return err
	}
	if err := c.Apply(ctx, plan.Hash); err != nil {
		return err
	}

	return poll(ctx, func() error {
		layout, err := c.Layout(ctx)
		if err == nil && layout.Change != nil {
			err = errors.New("the layout change is still in progress")
		}
		return err
	})
}

// PutIn implements bucketTarget.
func (h *hengeClient) PutIn(ctx context.Context, bucket, key string) error {
	_, err := h.c.Bucket(bucket).Put(ctx, key, []byte(key), request.WriteOptions{})
	return err
}

// List implements bucketTarget.
func (h *hengeClient) List(ctx context.Context, bucket string) (n int, err error) {
	for _, err := range h.c.Bucket(bucket).Scan(ctx, request.ScanOptions{AnyOrder: true}) {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}
