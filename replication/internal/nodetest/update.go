package nodetest

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/feature/update"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// applyTestCommand is the update function of test clusters. A command is a verb and an argument, and its result is the
// key's value afterwards. "add" appends a word to the value, "set" replaces the value, "sleep" takes the given number of
// milliseconds, and "expire" sets a TTL of as many. "take" deletes the value and returns it. Any other verb changes
// nothing.
func applyTestCommand(_ context.Context, state *update.State, command []byte) []byte {
	verb, arg, _ := strings.Cut(string(command), " ")
	millis, _ := strconv.Atoi(arg)
	value := func() []byte {
		if state.Value == nil {
			return nil
		}
		return state.Value.Data
	}

	switch verb {
	case "add":
		state.Set(slices.Concat(value(), []byte(arg+" ")))
	case "set":
		state.Set([]byte(arg))
	case "take":
		if state.Value != nil {
			defer state.Delete()
		}
	case "delete":
		state.Delete()
	case "sleep":
		time.Sleep(time.Duration(millis) * time.Millisecond)
	case "expire":
		state.SetExpiry(state.Now.Add(time.Duration(millis) * time.Millisecond))
	}
	return value()
}

// LWWBucket is the last-write-wins bucket of RunWithUpdates.
var LWWBucket = ring.Bucket{Name: "b", Policy: ring.PolicyLWW}

// RunWithUpdates runs f once with each kind of bucket.
func RunWithUpdates(t *testing.T, size int, f func(t *testing.T, c *Cluster, key storage.Key, p []*Node)) {
	t.Helper()
	t.Run("lww", func(t *testing.T) { RunWithUpdateBucket(t, size, LWWBucket, f) })
	t.Run("linearizable", func(t *testing.T) { RunWithUpdateBucket(t, size, LinearizableBucket, f) })
}

// RunWithUpdateBucket runs f on a slow network whose nodes are connected. The key has an empty value, and p has the nodes in
// its preference order.
func RunWithUpdateBucket(t *testing.T, size int, bucket ring.Bucket, f func(t *testing.T, c *Cluster, key storage.Key, p []*Node)) {
	t.Helper()
	RunWithEnv(t, size, Env{Write: AddLatency}, func(t *testing.T, c *Cluster) {
		must.Get(c.Nodes[0].CreateBucket(t.Context(), bucket))(t)
		time.Sleep(time.Second)

		key := storage.Key{Bucket: bucket.Name, Key: "k"}
		placement := c.Nodes[0].Locator.WriteListFor(c.Nodes[0].Agent.ClusterState(), key.Position())
		p := slices.Clone(c.Nodes)
		slices.SortStableFunc(p, func(a, b *Node) int { return placement.PreferenceRank(a.Self) - placement.PreferenceRank(b.Self) })

		for _, n := range p {
			n.MustRunCommand(t, key, "set ")
		}
		time.Sleep(time.Second)
		f(t, c, key, p)
	})
}

// IsLinearizable reports whether the key's bucket is linearizable.
func (n *Node) IsLinearizable(key storage.Key) bool {
	b, _ := n.Agent.ClusterState().Bucket(key.Bucket)
	return b.Linearizable
}

// RunCommand submits an atomic update; applyTestCommand describes the commands.
func (n *Node) RunCommand(ctx context.Context, key storage.Key, command string) (string, error) {
	result, _, err := n.Update(ctx, key.Bucket, key.Key, []byte(command))
	return string(result), err
}

// MustRunCommand is RunCommand, and fails the test on an error.
func (n *Node) MustRunCommand(t *testing.T, key storage.Key, command string) string {
	t.Helper()
	return must.Get(n.RunCommand(t.Context(), key, command))(t)
}

// ReadValue returns the value that a strict read finds.
func (n *Node) ReadValue(t *testing.T, key storage.Key) string {
	t.Helper()
	return string(must.Get(n.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{Strict: request.On}))(t).Latest())
}
