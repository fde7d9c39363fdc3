package redis_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// openWithLongTimeout opens a single node, so that a busy machine causes neither failovers nor timeouts.
func openWithLongTimeout(t *testing.T) *securedNode {
	t.Helper()
	n := openSecured(t, henge.Options{})
	n.request("PUT", "/v1/cluster/settings", `{"timeout_ms":60000}`)
	return n
}

// MSET and MULTI store nothing if a key, a value or a bucket is unusable.
func TestMultiKey_CheckedBeforeFirstWrite(t *testing.T) {
	n := openWithLongTimeout(t)
	n.request("PUT", "/v1/cluster/settings", `{"max_value_bytes":1000}`)
	n.request("PUT", "/v1/buckets/b-2", `{"policy":"siblings"}`)
	c, long := n.login(n.root), strings.Repeat("x", 1025)
	c.expect("MSET a 1 "+long+" 2", "-ERR bad key")
	c.expect("MSET a 1 b "+long, "-ERR value too large")
	for _, last := range []string{"INCR " + long, "SETEX k 99 " + long, "MSET b 1 $ 2", "SELECT 2|GET k"} {
		c.expect("MULTI", "+OK")
		c.expect("SET a 1", "+QUEUED")
		for command := range strings.SplitSeq(last, "|") {
			c.do(command)
		}
		c.expect("EXEC", "-EXECABORT")
	}
	c.expect("EXISTS a b", ":0")
}

// A key that cannot be stored is missing for the commands that do not create it.
func TestKeys_InvalidIsMissing(t *testing.T) {
	n := openWithLongTimeout(t)
	c, long := n.login(n.root), strings.Repeat("x", 1025)
	for command, want := range map[string]string{
		"GET K": "nil", "MGET K $": "[nil nil]", "TTL K": ":-2", "DEL K": ":0", "EXPIRE K 9": ":0", "PERSIST K": ":0", "GETDEL K": "nil", "KEYS K*": "[]",
	} {
		c.expect(strings.Replace(command, " K", " "+long, 1), want)
	}
}

// A large multi-key command is served, or rejected with its limit, and the connection stays open.
func TestMultiKey_Limits(t *testing.T) {
	must.SkipUnlessLong(t)
	n := openSecured(t, henge.Options{MaxBodies: 9 << 20})
	n.request("PUT", "/v1/cluster/settings", `{"max_value_bytes":100000,"timeout_ms":60000}`)
	c, pair := n.login(n.root), " k "+strings.Repeat("v", 100_000)
	c.expect("MSET"+strings.Repeat(pair, 20), "+OK")
	c.expect("MSET"+strings.Repeat(pair, 40), "-ERR the command is too large: the limit of a multi-key command is 3145728 bytes")
	c.expect("DEL"+strings.Repeat(" k", 1<<17), "-ERR the command has 131073 arguments; the limit is 131072")
	c.expect("KEYS "+strings.Repeat("*", 5000), "-ERR the pattern has 5000 bytes; the limit is 4096")
	del := []byte("DEL k")
	for i := range 70_000 {
		del = fmt.Appendf(del, " k%d", i)
	}
	must.Do(t, c.SetDeadline(time.Now().Add(5*time.Minute)))
	c.expect(string(del), ":1")
	n.awaitBuffered(func(bytes int) bool { return bytes == 0 })
}

// Commands whose replies do not contain the values can together read more than fits into the memory for responses.
func TestMultiKey_LargeValuesNotRetained(t *testing.T) {
	must.SkipUnlessLong(t)
	const count, size = 40, 256 << 10
	n := openSecured(t, henge.Options{MaxBodies: count * size / 2})
	n.request("PUT", "/v1/cluster/settings", `{"max_value_bytes":1000000,"timeout_ms":60000}`)
	c := n.login(n.root)
	var keys []string
	for i := range count {
		keys = append(keys, fmt.Sprint("k", i))
		c.expect("SET "+keys[i]+" "+strings.Repeat("v", size), "+OK")
	}

	c.expect("EXISTS "+strings.Join(keys, " "), fmt.Sprint(":", count))

	for _, command := range []string{"STRLEN %s", "TTL %s", "GETRANGE %s 0 1", "SET %s v NX", "APPEND %s v"} {
		c.expect("MULTI", "+OK")
		for _, key := range keys {
			c.expect(fmt.Sprintf(command, key), "+QUEUED")
		}
		if got := c.do("EXEC"); len(strings.Fields(got)) != count || got[0] != '[' {
			t.Errorf("a transaction of %q returned %.200q", command, got)
		}
	}
}
