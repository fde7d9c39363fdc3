package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// feedConsumer reads a bucket's change feed during a run. It switches between nodes at random, and resumes from the
// cursor of the last event that it received.
type feedConsumer struct {
	lab    *Lab
	bucket string
	rand   *rand.Rand

	mu          sync.Mutex // guards the fields below
	cursor      string
	events      []checker.Event
	lastEventAt time.Time
}

// feedMonitor runs the two change feed consumers of a scenario and checks what they receive.
type feedMonitor struct {
	*feedConsumer
	tokenConsumer *tokenConsumer
	cancel        context.CancelFunc
	tasks         sync.WaitGroup
}

// startConsumers creates bucket with a change feed and starts two consumers on it. The access token of the second
// consumer expires or is revoked before length has elapsed.
func (l *Lab) startConsumers(ctx context.Context, bucket string, length time.Duration) (*feedMonitor, error) {
	on := true
	if _, err := l.nodes[0].Process().CreateBucket(ctx, bucket, henge.BucketChange{Changes: &on}); err != nil {
		return nil, err
	}
	tokenReader, err := l.newTokenConsumer(ctx, bucket, length)
	if err != nil {
		return nil, err
	}
	m := &feedMonitor{tokenConsumer: tokenReader, feedConsumer: &feedConsumer{lab: l, bucket: bucket, rand: rand.New(rand.NewPCG(l.opts.Seed, hashString("consumer"))), lastEventAt: time.Now()}}
	ctx, m.cancel = context.WithCancel(ctx)
	for _, task := range []func(context.Context){m.follow, tokenReader.follow, tokenReader.endToken} {
		m.tasks.Go(func() { task(ctx) })
	}
	return m, nil
}

// stop cancels both consumers and waits for them to exit.
func (m *feedMonitor) stop() {
	m.cancel()
	m.tasks.Wait()
}

// stopAndCheck waits for the change feed to go idle, stops both consumers, and returns two results: whether the feed
// was complete, and whether nodes stopped serving the consumer whose token became invalid.
func (m *feedMonitor) stopAndCheck(ctx context.Context, h history.History) checker.Report {
	m.waitUntilIdle(ctx)
	m.stop()
	return checker.Report{checker.FeedComplete(h, m.events), m.tokenConsumer.result}
}

// follow reads the feed from one random node after another until ctx is done.
func (c *feedConsumer) follow(ctx context.Context) {
	for ctx.Err() == nil {
		nodes := c.lab.Members()
		if n := nodes[c.rand.IntN(len(nodes))]; n.Serving() {
			c.followNode(ctx, n)
		}
		sleep(ctx, time.Duration(c.rand.Int64N(int64(time.Second)))+1)
	}
}

// followNode reads the feed from n for up to 20 seconds. It discards events from a process that has been killed,
// because a real client would never receive them.
func (c *feedConsumer) followNode(ctx context.Context, n *Node) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(c.rand.Int64N(int64(20*time.Second)))+1)
	defer cancel()
	node := n.Process()
	if node == nil {
		return
	}
	c.mu.Lock()
	o := henge.ChangeOptions{Since: c.cursor, Values: true}
	c.mu.Unlock()
	if o.Since == "" {
		o.Since = henge.SinceStart
	}
	for change, err := range node.Bucket(c.bucket).Changes(ctx, o) {
		if err != nil || !n.Alive(node) {
			return
		}
		c.recordChange(change)
	}
}

func (c *feedConsumer) recordChange(change henge.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cursor, c.lastEventAt = change.Cursor, time.Now()
	switch {
	case change.Reset:
		c.lab.Sometimes.Saw("a change feed was reset")
		return
	case change.Current:
		return
	}
	e := checker.Event{Bucket: c.bucket, Key: change.Key, At: change.At, T: c.lab.Now()}
	for _, s := range change.Value.Siblings {
		e.Values = append(e.Values, string(s.Data))
	}
	c.events = append(c.events, e)
}

// waitUntilIdle blocks until no event has arrived for a minute.
func (c *feedConsumer) waitUntilIdle(ctx context.Context) {
	for {
		c.mu.Lock()
		since := time.Since(c.lastEventAt)
		c.mu.Unlock()
		if since > time.Minute || !sleep(ctx, time.Second) {
			return
		}
	}
}

// feedCloseTimeout is how long a feed may stay open after its token has become invalid. Feeds send a heartbeat every
// two seconds, and a revocation takes a few seconds to propagate.
const feedCloseTimeout = 10 * time.Second

// tokenConsumer is a change feed consumer whose token expires or is revoked during the run. It checks that nodes stop
// serving it.
type tokenConsumer struct {
	lab        *Lab
	bucket     string
	rand       *rand.Rand
	adminToken string
	token      string
	lifetime   time.Duration
	expires    bool // if false, the token is revoked instead

	mu      sync.Mutex // guards the fields below
	endedAt time.Time  // when the token became invalid; zero until then
	result  checker.Result
}

// newTokenConsumer creates an admin token and the consumer's token, and disables anonymous access to the cluster.
func (l *Lab) newTokenConsumer(ctx context.Context, bucket string, length time.Duration) (*tokenConsumer, error) {
	r := rand.New(rand.NewPCG(l.opts.Seed, hashString("guest")))
	c := &tokenConsumer{lab: l, bucket: bucket, rand: r, lifetime: logUniform(r, length/8, length/2).Truncate(time.Second), expires: l.opts.Seed%2 == 0}
	c.result = checker.Result{Checker: "token", Valid: checker.Valid, Stats: make(map[string]int)}
	ttl := "none"
	if c.expires {
		ttl = c.lifetime.String()
	}
	var root, watcher wire.NewToken
	for _, step := range []struct {
		path, body string
		made       any
	}{
		{"/v1/tokens/root", `{"rights":[{"can":["admin"]}]}`, &root},
		{"/v1/tokens/guest", fmt.Sprintf(`{"rights":[{"bucket":%q,"can":["watch"]}],"ttl":%q}`, bucket, ttl), &watcher},
		{"/v1/cluster/settings", `{"anonymous":"none"}`, &struct{}{}},
	} {
		w := httptest.NewRecorder()
		c.sendRequest(ctx, l.nodes[0].Process(), w, c.adminToken, http.MethodPut, step.path, step.body)
		if err := json.Unmarshal(w.Body.Bytes(), step.made); err != nil || w.Code != http.StatusOK {
			return nil, fmt.Errorf("PUT %s: %d %s", step.path, w.Code, w.Body)
		}
		c.adminToken = root.Secret
	}
	c.token = watcher.Secret
	return c, nil
}

// sendRequest calls the HTTP handler of p directly, bypassing the simulated network.
func (c *tokenConsumer) sendRequest(ctx context.Context, p *henge.Node, w http.ResponseWriter, token, method, path, body string) {
	r := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	p.Handler().ServeHTTP(w, r)
}

// endToken waits until the token's lifetime is over, and revokes the token unless it expires by itself.
func (c *tokenConsumer) endToken(ctx context.Context) {
	if !sleep(ctx, c.lifetime) {
		return
	}
	event := "a token expired"
	if !c.expires {
		event = "a token was revoked"
		revoked := c.lab.retryOnAnyNode(ctx, func(ctx context.Context, p *henge.Node) bool {
			w := httptest.NewRecorder()
			c.sendRequest(ctx, p, w, c.adminToken, http.MethodDelete, "/v1/tokens/guest", "")
			return w.Code == http.StatusNoContent || w.Code == http.StatusNotFound // 404 means that an earlier attempt revoked the token
		})
		if !revoked {
			return
		}
	}
	c.lab.Sometimes.Saw(event)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endedAt = time.Now()
}

// follow requests the feed from one random node after another until ctx is done.
func (c *tokenConsumer) follow(ctx context.Context) {
	for sleep(ctx, time.Duration(c.rand.Int64N(int64(time.Second)))+1) {
		nodes := c.lab.Members()
		n := nodes[c.rand.IntN(len(nodes))]
		p := n.Process()
		if p == nil || !n.Serving() {
			continue
		}
		reqCtx, cancel := context.WithTimeout(ctx, time.Duration(c.rand.Int64N(int64(time.Minute)))+1)
		f := &feedResponse{tokenConsumer: c, node: n, process: p, header: make(http.Header)}
		c.sendRequest(reqCtx, p, f, c.token, http.MethodGet, "/v1/buckets/"+c.bucket+"/changes?values=true", "")
		c.mu.Lock()
		c.lab.Sometimes.SawIf(f.chunks > 0 && !c.endedAt.IsZero() && reqCtx.Err() == nil, "a feed was closed when its token became invalid")
		c.mu.Unlock()
		cancel()
	}
}

// feedResponse is an http.ResponseWriter that checks one streamed response to a tokenConsumer.
type feedResponse struct {
	*tokenConsumer
	node    *Node
	process *henge.Node
	header  http.Header
	status  int
	chunks  int
}

// Header implements http.ResponseWriter.
func (f *feedResponse) Header() http.Header { return f.header }

// WriteHeader implements http.ResponseWriter.
func (f *feedResponse) WriteHeader(status int) { f.status = status }

// Write implements http.ResponseWriter. It records an anomaly if a node still streams the change feed feedCloseTimeout
// after the consumer's token became invalid. A node always detects expiry locally, but is guaranteed to learn of a
// revocation only if it can reach a majority, so other nodes are exempt for a revoked token.
func (f *feedResponse) Write(chunk []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.status != http.StatusOK || !f.node.Alive(f.process) {
		return len(chunk), nil
	}
	f.chunks++
	f.result.Stats["pieces"]++
	late := !f.endedAt.IsZero() && time.Since(f.endedAt) > feedCloseTimeout
	if late && (f.expires || f.lab.Side(f.node) > len(f.lab.Members())/2) {
		f.result.Valid = checker.Invalid
		f.result.Anomalies = append(f.result.Anomalies, checker.Anomaly{
			Bucket: f.bucket, Text: fmt.Sprintf("%s sent %.60q %v after the token became invalid", f.node.name, chunk, time.Since(f.endedAt)),
		})
	}
	return len(chunk), nil
}
