//go:build long

package runbooks

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

var loadBuckets = map[string]client.BucketChange{
	"shop-orders":   {Changes: new(true)},
	"shop-sessions": {Policy: new("lww"), TTL: new("24h"), Changes: new(true)},
	"shop-baskets":  {Policy: new("merge"), Changes: new(true)},
	"shop-names":    {Linearizable: new(true)},
}

const (
	writePause = 250 * time.Millisecond
	// minKeysPerStep is the number of keys that each bucket must get after every step of the drill.
	minKeysPerStep = 3
)

// load is an application that writes through nginx with a token. It creates one key after another, overwrites a third
// of them, and deletes another third.
type load struct {
	t      *testing.T
	client *client.Client
	stop   func()

	mu sync.Mutex // guards the fields below
	// allowed lists the values that each finished key may have, by "bucket/key". There are two if its last write failed.
	// The empty string stands for no value.
	allowed   map[string][]string
	completed map[string]int // by bucket: the keys whose writes were all acknowledged, since the last check began
	acked     int
	failures  map[string]int // by error code
}

// newClient returns a client on the host that has nginx and the application's token.
func newClient(h *host) *client.Client {
	t := h.t
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(h.readFile("/etc/nginx/site.pem")))
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: 16,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return h.network.Dial(ctx, h.number-1, network, addr)
		},
	}
	c := must.Get(client.New(client.Options{
		URLs: []string{"https://" + h.address()}, Pinned: true, Token: strings.TrimSpace(h.readFile("shop.token")),
		HTTP: &http.Client{Transport: transport}, Timeout: 20 * time.Second,
	}))(t)
	t.Cleanup(func() { must.Do(t, c.Close()) })
	return c
}

func startLoad(t *testing.T, c *client.Client) *load {
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	l := &load{t: t, client: c, allowed: map[string][]string{}, completed: map[string]int{}, failures: map[string]int{}}
	l.stop = func() {
		cancel()
		writers.Wait()
	}
	t.Cleanup(l.stop)

	for bucket, settings := range loadBuckets {
		must.Get(c.EnsureBucket(ctx, bucket, settings))(t)
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				l.writeKey(bucket, i)
			}
		})
	}
	return l
}

// writeKey sends the writes of one key, up to the first that fails.
func (l *load) writeKey(bucket string, i int) {
	key := fmt.Sprintf("a//b %d%%", i) // changes if the proxy decodes or normalizes the path
	first := fmt.Sprintf(`{"n":%d}`, i)
	values := [][]string{{first}, {first, `{"n":-1}`}, {first, ""}}[i%3]

	var receipt request.Receipt
	var err error
	allowed := []string{""}
	acked := 0
	for _, value := range values {
		time.Sleep(writePause)
		o := request.WriteOptions{Context: receipt.Context}
		if value == "" {
			receipt, err = l.client.Bucket(bucket).Delete(l.t.Context(), key, o)
		} else {
			o.ContentType = "application/json"
			receipt, err = l.client.Bucket(bucket).Put(l.t.Context(), key, []byte(value), o)
		}
		if err != nil {
			allowed = append(allowed, value)
			break
		}
		allowed = []string{value}
		acked++
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.allowed[bucket+"/"+key] = allowed
	l.acked += acked
	if err != nil {
		l.t.Logf("write failed: %v", err)
		l.failures[request.CodeOf(err)]++
	} else {
		l.completed[bucket]++
	}
}

// awaitProgress waits until every bucket has accepted more writes.
func (l *load) awaitProgress() {
	l.mu.Lock()
	clear(l.completed)
	l.mu.Unlock()

	cluster.Eventually(l.t, stepTimeout, "the application can write", func() (bool, string) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for bucket := range loadBuckets {
			if l.completed[bucket] < minKeysPerStep {
				return false, fmt.Sprintf("completed keys: %v; failures: %v", l.completed, l.failures)
			}
		}
		return true, ""
	})
}

// check verifies that no acknowledged write is lost. It may have to wait for hinted handoff, but no later write can hide
// a loss, because finished keys are not written again.
func (l *load) check() {
	l.mu.Lock()
	allowed := maps.Clone(l.allowed)
	l.t.Logf("so far, %d writes were acknowledged; failures: %v", l.acked, l.failures)
	l.mu.Unlock()

	cluster.Eventually(l.t, stepTimeout, "all acknowledged writes are readable", func() (bool, string) {
		stored, err := l.readAll(func(s request.Sibling) string { return string(s.Data) })
		if err != nil {
			return false, err.Error()
		}
		for key, values := range allowed {
			if !slices.Contains(values, stored[key]) {
				return false, fmt.Sprintf("%s has the value %q, want one of %q", key, stored[key], values)
			}
		}
		return true, ""
	})
}

// readAll returns the formatted siblings of every key, by "bucket/key".
func (l *load) readAll(format func(request.Sibling) string) (map[string]string, error) {
	stored := make(map[string]string)
	for bucket := range loadBuckets {
		for entry, err := range l.client.Bucket(bucket).Scan(l.t.Context(), request.ScanOptions{Values: true}) {
			if err != nil {
				return nil, err
			}
			for _, sibling := range entry.Value.Siblings {
				stored[bucket+"/"+entry.Key] += format(sibling)
			}
		}
	}
	return stored, nil
}

// snapshot returns what a restore must preserve of every key.
func (l *load) snapshot() map[string]string {
	return must.Get(l.readAll(func(s request.Sibling) string {
		return fmt.Sprintf("%s %s %v %d;", s.Data, s.ContentType, s.Meta, s.Expires.UnixMilli())
	}))(l.t)
}
