package redis_test

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	goclient "github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

// One sample names the keys and callers of Redis, HTTP, the Go client and embedded calls.
func TestTop_EveryAPI(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	n := openSecured(t, henge.Options{HTTP: "127.0.0.1:0"})
	const rights = `{"rights":[{"can":["admin"]}]}`
	conn := n.login(n.putToken("redis", rights))
	remote := must.Get(goclient.New(goclient.Options{URLs: []string{"http://" + n.Addrs().HTTP}, Token: n.putToken("go", rights)}))(t)
	defer func() { must.Do(t, remote.Close()) }()

	result := make(chan henge.Top, 1)
	go func() {
		top, err := remote.Top(t.Context())
		if err != nil {
			t.Error(err)
		}
		result <- top
	}()
	for len(result) == 0 {
		conn.expect("SET redis v", "+OK")
		conn.expect("INCRBY counter 0", ":0")
		n.request("PUT", "/v1/buckets/b/keys/http", "v")
		must.Get(remote.Bucket("b").Put(t.Context(), "go", nil, henge.WriteOptions{}))(t)
		must.Get(n.Bucket("b").Put(t.Context(), "embedded", nil, henge.WriteOptions{}))(t)
		time.Sleep(20 * time.Millisecond)
	}

	top := <-result
	var names []string
	for _, key := range top.Keys {
		names = append(names, key.Key)
	}
	for _, c := range slices.Concat(top.Tokens, top.Addresses) {
		names = append(names, c.Name)
	}
	slices.Sort(names)
	want := []string{"127.0.0.1", "192.0.2.1", "counter", "embedded", "go", "http", "redis", "token go", "token redis", "token root"}
	if !slices.Equal(names, want) {
		t.Errorf("the sample names %q, want %q", names, want)
	}
}
