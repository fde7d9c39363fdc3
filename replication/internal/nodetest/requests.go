package nodetest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// MustPut fails the test unless the put is acknowledged by a quorum.
func (n *Node) MustPut(t *testing.T, key, value string, o request.WriteOptions) request.Receipt {
	t.Helper()
	receipt, err := n.Put(t.Context(), "default", key, []byte(value), o)
	if err != nil {
		t.Fatalf("put %s=%s at %s: %v", key, value, n.Host, err)
	}
	if receipt.Acks < receipt.Need {
		t.Errorf("put %s=%s at %s was acknowledged by %d of %d nodes", key, value, n.Host, receipt.Acks, receipt.Need)
	}
	return receipt
}

// MustGet fails the test unless a quorum read returns want: the sorted values, joined by "+".
func (n *Node) MustGet(t *testing.T, key, want string, o request.ReadOptions) request.Value {
	t.Helper()
	v, err := n.Get(t.Context(), "default", key, o)
	var got []string
	for _, s := range v.Siblings {
		got = append(got, string(s.Data))
	}
	slices.Sort(got)
	if text := strings.Join(got, "+"); text != want {
		t.Fatalf("get %s at %s: %q, %v; want %q", key, n.Host, text, err, want)
	}
	if v.Answers.Got < v.Answers.Need {
		t.Errorf("get %s at %s had responses from %d of %d nodes", key, n.Host, v.Answers.Got, v.Answers.Need)
	}
	return v
}

// MustMiss reads a key that has no value, and returns the context of that read.
func (n *Node) MustMiss(t *testing.T, bucket, key string) request.Context {
	t.Helper()
	v, err := n.Get(t.Context(), bucket, key, request.ReadOptions{})
	if !errors.Is(err, request.ErrNotFound) || v.Context == "" {
		t.Fatalf("get %s/%s at %s: %+v, %v; want ErrNotFound with a context", bucket, key, n.Host, v, err)
	}
	return v.Context
}

// CreateOnce returns the options of a create whose operation ID is its value.
func CreateOnce(value string) request.WriteOptions {
	return request.WriteOptions{IfNoneMatch: "*", OpID: value}
}

// ExpectValues fails the test unless all replicas together have exactly the given values.
func (n *Node) ExpectValues(t *testing.T, key storage.Key, want ...string) {
	t.Helper()
	v, err := n.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All})
	if err != nil && !errors.Is(err, request.ErrNotFound) {
		t.Fatal(err)
	}

	var got []string
	for _, s := range v.Siblings {
		got = append(got, string(s.Data))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the key has the values %q, want %q", got, want)
	}
}

// MergeUpdate applies a JSON update to a document through n.
func (n *Node) MergeUpdate(t *testing.T, key storage.Key, text string, o request.WriteOptions) error {
	t.Helper()
	_, err := n.Merge(t.Context(), key.Bucket, key.Key, []byte(text), o)
	return err
}

// ValueAndTTL returns the value and remaining TTL that a read with r=all returns.
func (n *Node) ValueAndTTL(t *testing.T, bucket, key string) (value string, left time.Duration) {
	t.Helper()
	v, err := n.Get(t.Context(), bucket, key, request.ReadOptions{R: request.All})
	if err != nil && !errors.Is(err, request.ErrNotFound) {
		t.Fatal(err)
	}
	data, _ := v.Bytes()
	if len(v.Siblings) == 1 && !v.Siblings[0].Expires.IsZero() {
		left = time.Until(v.Siblings[0].Expires).Round(time.Second)
	}
	return string(data), left
}

// MustRenew fails the test unless a renewal of the TTL succeeds.
func (n *Node) MustRenew(t *testing.T, key storage.Key, ttl time.Duration) {
	t.Helper()
	must.Get(n.Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: ttl}))(t)
}

// UnitKeys is the number of puts that UnitPuts returns.
const UnitKeys = 24

// RunWithUnits is Run, after the nodes have measured the distances that units depend on.
func RunWithUnits(t *testing.T, size int, f func(t *testing.T, c *Cluster)) {
	t.Helper()
	Run(t, size, func(t *testing.T, c *Cluster) {
		time.Sleep(2 * time.Second)
		f(t, c)
	})
}

// UnitPuts returns puts of the keys of Cluster.NthKey.
func UnitPuts(value string) []request.Item {
	puts := make([]request.Item, UnitKeys)
	for i := range puts {
		puts[i] = request.Item{Put: fmt.Sprintf("key-%d", i), Value: []byte(value)}
	}
	return puts
}
