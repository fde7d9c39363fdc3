package redis_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

const hour, day = 3600, 86400 // in seconds

// creations are the commands that give the key k a value without an expiry.
var creations = []string{
	"INCR k", "INCRBYFLOAT k 1", "APPEND k 1", "SET k 1", "SET k 1 NX", "SET k 1 KEEPTTL", "MSET k 1", "MSETNX k 1", "GETSET k 1", "HSET k f 1",
}

func openWithDefaultTTL(t *testing.T) (*securedNode, *client) {
	t.Helper()
	n := openWithLongTimeout(t)
	n.request("PUT", "/v1/buckets/b", `{"policy":"lww","ttl":"24h"}`)
	return n, n.login(n.root)
}

// expectTTL checks the TTL of the key k, of which up to a minute may have passed.
func (c *client) expectTTL(seconds int) {
	c.t.Helper()
	if got := must.Get(strconv.Atoi(c.do("TTL k")[1:]))(c.t); got > seconds || got < seconds-60 {
		c.t.Errorf("the TTL is %d, want %d", got, seconds)
	}
}

// expectExec runs commands in a transaction, and checks that the reply to EXEC contains want.
func (c *client) expectExec(want string, commands ...string) {
	c.t.Helper()
	c.expect("MULTI", "+OK")
	for _, command := range commands {
		c.expect(command, "+QUEUED")
	}
	if got := c.do("EXEC"); !strings.Contains(got, want) {
		c.t.Errorf("%q: got %s, want %s", commands, got, want)
	}
}

// The options of EXPIRE treat a default expiry as none, however the key was created.
func TestDefaultTTL_ExpireOptions(t *testing.T) {
	_, c := openWithDefaultTTL(t)
	for _, create := range creations {
		c.do(create)
		c.expect("EXPIRE k 3600 XX", ":0")
		c.expect("EXPIRE k 999999 GT", ":0")
		c.expectTTL(day)

		c.expect("EXPIRE k 3600 NX", ":1")
		c.expect("EXPIRE k 7200 NX", ":0")
		c.expectTTL(hour)
		c.expect("DEL k", ":1")
	}

	// An expiry remains the default through later writes, and an explicit one is not mistaken for it.
	c.expect("INCR other", ":1")
	c.expect("INCR other", ":2")
	c.expect("RENAME other k", "+OK")
	c.expect("EXPIRE k 999999 LT", ":1")
	c.expect("SET k 1 EX 86400", "+OK")
	c.expect("EXPIRE k 3600 NX", ":0")
}

// A script or transaction sees no expiry on a key that it creates, and the true one on a stored key.
func TestDefaultTTL_AppliesAtCommit(t *testing.T) {
	_, c := openWithDefaultTTL(t)
	const readTTL = "return redis.call('TTL', 'k')"
	for _, create := range creations {
		c.eval("EVAL", "redis.call('"+strings.ReplaceAll(create, " ", "','")+"') "+readTTL, "1 k", ":-1")
		c.expectTTL(day)
		c.expect("DEL k", ":1")

		c.expectExec(" :-1 :-1]", create, "TTL k", "PEXPIRETIME k")
		c.expectTTL(day)
		c.expect("DEL k", ":1")
	}

	c.expect("INCR k", ":1")
	c.eval("EVAL", "redis.call('INCR', 'k') "+readTTL, "1 k", ":86")
	c.expectExec("[:3 :86", "INCR k", "TTL k")
	c.expectExec("[:1 :1 :1 :3", "DEL k", "INCR k", "EXPIRE k 3600 NX", "TTL k")
	c.eval("EVAL", "redis.call('SET', 'k', 1) redis.call('EXPIRE', 'k', 86400) "+readTTL, "1 k", ":86400")

	// The manual's limiter.
	c.expect("DEL k", ":1")
	c.eval("EVAL", "local n = redis.call('INCR', KEYS[1]) redis.call('EXPIRE', KEYS[1], 60, 'NX') return n", "1 k", ":1")
	c.expectTTL(60)
}

// The mark of a default expiry never pushes metadata beyond its limits, or the value could not be copied or restored.
func TestDefaultTTL_FullMetadata(t *testing.T) {
	n, c := openWithDefaultTTL(t)
	meta := map[string]string{}
	for i := range 64 {
		meta[fmt.Sprint("name", i)] = "x"
	}
	must.Get(n.Bucket("b").Put(t.Context(), "other", nil, henge.WriteOptions{Meta: meta}))(t)

	c.expect("SET other 1 XX", "+OK")
	c.expect("RENAME other k", "+OK")
	c.expectTTL(day)
}
