package integration

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// The context deadline serves as the timeout if neither the request nor the cluster settings specify one. An
// unresponsive replica makes each request use all of its time.
func TestTimeout_ContextDeadline(t *testing.T) {
	must.SkipUnlessLong(t)
	type bounds struct{ context, request, cluster time.Duration }
	for name, tc := range map[string]struct {
		bounds
		want time.Duration
	}{
		"nothing":                          {bounds{}, time.Second},
		"a deadline":                       {bounds{context: 4 * time.Second}, 4 * time.Second},
		"a near deadline":                  {bounds{context: 300 * time.Millisecond}, 300 * time.Millisecond},
		"a deadline and a timeout":         {bounds{context: 4 * time.Second, request: 2 * time.Second}, 2 * time.Second},
		"a deadline and a setting":         {bounds{context: 4 * time.Second, cluster: 3 * time.Second}, 3 * time.Second},
		"a near deadline and a timeout":    {bounds{context: time.Second, request: 2 * time.Second}, time.Second},
		"a deadline, a timeout, a setting": {bounds{4 * time.Second, 3 * time.Second, 2 * time.Second}, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				if _, err := c.nodes[0].SetSettings(t.Context(), func(s henge.Settings) (henge.Settings, error) {
					s.TimeoutMillis = tc.cluster.Milliseconds()
					return s, nil
				}); err != nil {
					t.Fatal(err)
				}
				b, key := c.nodes[0].Bucket("default"), keysCoordinatedBy(c.nodes[0], "k", 1)[0] // another coordinator could still reach n3
				if _, err := b.Put(t.Context(), key, nil, henge.WriteOptions{W: henge.All}); err != nil {
					t.Fatal(err)
				}
				for what, call := range map[string]func(context.Context) error{
					"get": func(ctx context.Context) error {
						_, err := b.Get(ctx, key, henge.ReadOptions{R: henge.All, Timeout: tc.request})
						return err
					},
					"put": func(ctx context.Context) error {
						_, err := b.Put(ctx, key, nil, henge.WriteOptions{W: henge.All, Timeout: tc.request})
						return err
					},
					"delete": func(ctx context.Context) error {
						_, err := b.Delete(ctx, key, henge.WriteOptions{W: henge.All, Timeout: tc.request})
						return err
					},
				} {
					c.net.Cut("n1", "n3") // n3 is unresponsive, so the request runs until its timeout
					took, err := timeCall(t, tc.context, call)
					c.net.Mend("n1", "n3")
					if err == nil || took != tc.want {
						t.Errorf("%s: failed after %v, want %v: %v", what, took, tc.want, err)
					}
					synctest.Wait()
					time.Sleep(time.Minute)
				}
			})
		})
	}
}

// timeCall runs call with a context timeout of d, or none if d is 0, and returns its duration.
func timeCall(t *testing.T, d time.Duration, call func(context.Context) error) (time.Duration, error) {
	t.Helper()
	ctx, cancel := t.Context(), context.CancelFunc(func() {})
	if d != 0 {
		ctx, cancel = context.WithTimeout(ctx, d)
	}
	defer cancel()
	began := time.Now()
	err := call(ctx)
	return time.Since(began), err
}

// A context deadline outside the valid range of timeouts is not rejected as an invalid option.
func TestTimeout_DeadlineOutOfRange(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		put := func(ctx context.Context) error {
			_, err := c.nodes[0].Bucket("default").Put(ctx, "k", nil, henge.WriteOptions{})
			return err
		}
		if _, err := timeCall(t, 24*time.Hour, put); err != nil {
			t.Errorf("deadline in a day: %v", err)
		}
		if _, err := timeCall(t, -time.Second, put); !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, henge.ErrTimeout) {
			t.Errorf("after the deadline: %v", err)
		}
	})
}
