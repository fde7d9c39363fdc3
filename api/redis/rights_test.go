package redis_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/redis"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

// securedNode is a single node that requires tokens. It has the lww buckets "b" and "b-1".
type securedNode struct {
	*henge.Node
	t    *testing.T
	root string
}

func openSecured(t *testing.T, opts henge.Options) *securedNode {
	t.Helper()
	opts.Redis = "127.0.0.1:0"
	n := &securedNode{Node: must.Get(henge.OpenInMemory(t.Context(), opts))(t), t: t}
	t.Cleanup(func() { must.Do(t, n.Close()) })
	must.Do(t, n.Ready(t.Context()))
	n.root = n.putToken("root", `{"rights":[{"can":["admin"]}]}`)
	n.request("PUT", "/v1/buckets/b", `{"policy":"lww"}`)
	n.request("PUT", "/v1/buckets/b-1", `{"policy":"lww"}`)
	n.request("PUT", "/v1/cluster/settings", `{"anonymous":"none"}`)
	return n
}

// request sends an HTTP request with the admin token, and fails the test unless it succeeds.
func (n *securedNode) request(method, path, body string) []byte {
	n.t.Helper()
	r := httptest.NewRequestWithContext(n.t.Context(), method, path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+n.root)
	w := httptest.NewRecorder()
	n.Handler().ServeHTTP(w, r)
	if w.Code >= http.StatusMultipleChoices {
		n.t.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
	}
	return w.Body.Bytes()
}

func (n *securedNode) putToken(name, change string) string {
	n.t.Helper()
	var made wire.NewToken
	must.Do(n.t, json.Unmarshal(n.request("PUT", "/v1/tokens/"+name, change), &made))
	return made.Secret
}

// login returns a connection for the bucket "b". Without a token it stays unauthenticated.
func (n *securedNode) login(token string) *client {
	n.t.Helper()
	c := dial(n.t, n.Node)
	if token != "" {
		c.expect("AUTH b "+token, "+OK")
	}
	return c
}

// bufferedBytes returns how much of the node's budget for request bodies is in use.
func (n *securedNode) bufferedBytes() int {
	n.t.Helper()
	for _, family := range must.Get(n.Metrics().Gather())(n.t) {
		if family.GetName() == "henge_http_bodies_bytes" {
			return int(family.GetMetric()[0].GetGauge().GetValue())
		}
	}
	n.t.Fatal("the gauge of buffered bytes is missing")
	return 0
}

// awaitBuffered waits until the number of buffered bytes satisfies a condition.
func (n *securedNode) awaitBuffered(done func(bytes int) bool) {
	n.t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(n.bufferedBytes()); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			n.t.Fatalf("%d bytes are buffered", n.bufferedBytes())
		}
	}
}

// expect sends a command and checks the beginning of the reply.
func (c *client) expect(command, prefix string) {
	c.t.Helper()
	if got := c.do(command); !strings.HasPrefix(got, prefix) {
		c.t.Errorf("%.40s: got %.200q, want %q", command, got, prefix)
	}
}

// requiredRights is written from the manual, not derived from the command table. "login" is any valid token.
var requiredRights = map[string][]string{
	"read": {
		"GET k", "MGET k l", "GETRANGE k 0 1", "STRLEN k", "TYPE k", "EXISTS k", "TOUCH k", "TTL k", "PTTL k", "EXPIRETIME k", "PEXPIRETIME k",
		"HGET h f", "HMGET h f", "HGETALL h", "HSCAN h 0", "HKEYS h", "HVALS h", "HEXISTS h f", "HLEN h", "HSTRLEN h f",
		"EVAL_RO return 1 k", "EVALSHA_RO " + unlockDigest + " 1 k v", "SCRIPT LOAD return", "SCRIPT EXISTS x",
	},
	"write": {
		"SET k 1", "SET k 1 EX 99", "SET k 1 NX", "SET k 1 KEEPTTL", "SETEX k 99 1", "PSETEX k 99000 1", "SETNX k 1", "MSET k 1 l 2", "APPEND k 1",
		"DEL k", "UNLINK k", "EXPIRE k 99", "EXPIRE k 99 GT", "PEXPIRE k 99000", "EXPIREAT k 1", "PEXPIREAT k 1", "PERSIST k",
		"MSETNX k 1", "HSET h f 1", "HMSET h f 1", "HSETNX h f 1", "HDEL h f",
	},
	"read write": {
		"SET k 1 GET", "SET k 1 EX 99 NX get", "GETSET k 1", "GETDEL k", "GETEX k", "INCR k", "DECR k", "INCRBY k 2", "DECRBY k 2",
		"INCRBYFLOAT k 1", "SET k 1 IFEQ 2", "SET k 1 EX 99 IFEQ 2", "DELIFEQ k 1", "RENAME k l", "HINCRBY h f 1", "HINCRBYFLOAT h f 1",
		"EVAL " + strings.ReplaceAll(unlockScript, " ", "\t") + " 1 k v", "EVALSHA " + unlockDigest + " 1 k v",
	},
	"list":       {"SCAN 0", "KEYS *", "DBSIZE", "RANDOMKEY"},
	"list write": {"FLUSHDB"},
	"login":      {"MULTI"},
	"": {
		"PING", "TIME", "ECHO x", "HELLO 2", "AUTH b $", "SELECT 0", "INFO", "COMMAND", "CLIENT ID", "CONFIG GET save", "WAIT 0 0", "EXEC", "DISCARD", "RESET", "QUIT",
	},
}

func TestCommandTable_AllCommandsHaveRights(t *testing.T) {
	var listed []string
	for _, commands := range requiredRights {
		for _, command := range commands {
			listed = append(listed, strings.Fields(command)[0])
		}
	}
	slices.Sort(listed)
	if listed, table := slices.Compact(listed), redis.CommandNames(); !slices.Equal(listed, table) {
		t.Errorf("requiredRights and the command table differ:\n%v\n%v", listed, table)
	}
}

// Every command is sent with every combination of rights, directly and inside MULTI, and is denied exactly if
// a required right is missing.
func TestCommandTable_RequiredRights(t *testing.T) {
	n := openSecured(t, henge.Options{})
	for i, granted := range []string{"", "watch own", "read", "write", "list", "read write", "read list", "write list", "read write list"} {
		token, denial, has := "", "-NOAUTH", strings.Fields(granted)
		if granted != "" {
			// All rights on another bucket must not help.
			change := `{"rights":[{"bucket":"b","can":%s},{"bucket":"redis","can":["read","write","list"]}]}`
			token = n.putToken(fmt.Sprint("t", i), fmt.Sprintf(change, must.Get(json.Marshal(has))(t)))
			denial, has = "-NOPERM", append(has, "login")
		}
		for required, commands := range requiredRights {
			denied := slices.ContainsFunc(strings.Fields(required), func(right string) bool { return !slices.Contains(has, right) })
			for _, command := range commands {
				c := n.login(token)
				got := c.do(command)
				if isDenial := strings.HasPrefix(got, "-NO") || strings.HasPrefix(got, "-WRONGPASS"); isDenial != denied || denied && !strings.HasPrefix(got, denial) {
					t.Errorf("%s requires %q, and returns %q with %q", command, required, got, granted)
				}
				if token != "" && required != "" && required != "login" {
					checkQueued(c, command, denied)
				}
				must.Do(t, c.Close())
			}
		}
	}
}

func checkQueued(c *client, command string, denied bool) {
	c.t.Helper()
	queued, executed := "+QUEUED", "["
	if denied {
		queued, executed = "-NOPERM", "-EXECABORT"
	}
	c.expect("MULTI", "+OK")
	c.expect(command, queued)
	c.expect("EXEC", executed)
}

// A transaction stores nothing if one of its commands lacks a right, whether at queue time or at EXEC.
func TestMulti_DeniedCommandAbortsAll(t *testing.T) {
	n := openSecured(t, henge.Options{})
	c := n.login(n.putToken("app", `{"rights":[{"bucket":"b","can":["read","write"]},{"bucket":"b-1","can":["list"]}]}`))
	run := func(steps ...string) {
		t.Helper()
		for _, step := range steps {
			command, want, _ := strings.Cut(step, "|")
			c.expect(command, want)
		}
	}
	run("MULTI|+OK", "SET k v|+QUEUED", "KEYS *|-NOPERM", "SET l v|+QUEUED", "EXEC|-EXECABORT")
	run("MULTI|+OK", "SET k v|+QUEUED", "SELECT 1|+QUEUED", "DBSIZE|+QUEUED", "SET k v|-NOPERM", "EXEC|-EXECABORT")
	run("MULTI|+OK", "SET k v|+QUEUED", "GET k|+QUEUED")
	n.putToken("app", `{"rights":[{"bucket":"b","can":["write"]}],"overlap":"1h"}`)
	run("EXEC|-NOPERM", "EXEC|-ERR EXEC without MULTI")
	n.login(n.root).expect("EXISTS k l", ":0")
	n.awaitBuffered(func(bytes int) bool { return bytes == 0 })
}

// A large command that the client may not run is skipped without taking any memory.
func TestLargeCommand_AuthorizedBeforeBuffering(t *testing.T) {
	n := openSecured(t, henge.Options{})
	reader := n.putToken("reader", `{"rights":[{"bucket":"b","can":["read"]}]}`)
	// This exceeds the socket buffers, so the write returns only after the node has seen the length.
	value := strings.Repeat("v", 15<<20)
	for _, tc := range []struct{ token, head, want string }{
		{"", "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n", "-NOAUTH"},
		{"", "*2\r\n$4\r\nECHO\r\n", "-NOAUTH"},
		{"", "*2\r\n$4\r\nNONE\r\n", "-NOAUTH"},
		{"", "*1\r\n", "-NOAUTH"},
		{reader, "*3\r\n$3\r\nset\r\n$1\r\nk\r\n", "-NOPERM"},
	} {
		c := n.login(tc.token)
		must.Get(fmt.Fprintf(c, "%s$%d\r\n%s", tc.head, len(value), value))(t)
		if held := n.bufferedBytes(); held != 0 {
			t.Errorf("%q: %d bytes are buffered", tc.head, held)
		}
		must.Get(io.WriteString(c, "\r\n"))(t)
		if got := c.readReply(); !strings.HasPrefix(got, tc.want) {
			t.Errorf("%q: got %.80q, want %s", tc.head, got, tc.want)
		}
		c.expect("PING", "+PONG")
	}
}

// Overflowing the queue, with large commands or with small ones, frees it at once and leaves the connection usable.
func TestMulti_QueueLimit(t *testing.T) {
	n := openSecured(t, henge.Options{MaxBodies: 9 << 20})
	n.request("PUT", "/v1/cluster/settings", `{"max_value_bytes":500000}`)
	c := n.login(n.root)
	for _, size := range []int{500_000, 3000} {
		c.expect("MULTI", "+OK")
		got, queued := "+QUEUED", -size
		for ; got == "+QUEUED"; queued += size {
			got = c.do("SET k " + strings.Repeat("v", size))
		}
		if !strings.HasPrefix(got, "-ERR MULTI queue limit of 3145728 bytes") || queued > 3<<20 || queued < 2<<20 {
			t.Errorf("after %d queued bytes: %q", queued, got)
		}
		n.awaitBuffered(func(bytes int) bool { return bytes == 0 })
		c.expect("EXEC", "-EXECABORT")
		c.expect("GET k", "nil")
	}
}

// Connections that stall with ever smaller commands, half-sent or queued, block neither HTTP nor Redis puts.
func TestInputBudget_StalledConnections(t *testing.T) {
	must.SkipUnlessLong(t)
	const maxBodies = 6 << 20
	for name, stall := range map[string]func(c *client, size int){
		"half-sent": func(c *client, size int) {
			must.Get(fmt.Fprintf(c, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\nv", size))(c.t)
		},
		"queued": func(c *client, size int) { c.send("MULTI", "SET k "+strings.Repeat("v", size)) },
	} {
		t.Run(name, func(t *testing.T) {
			n := openSecured(t, henge.Options{MaxBodies: maxBodies})
			var stalled []*client
			for held := 0; maxBodies*2/3-held > 20_000; held = n.bufferedBytes() {
				c := n.login(n.root)
				stall(c, (maxBodies*2/3-held)/2-1000)
				stalled = append(stalled, c)
				n.awaitBuffered(func(bytes int) bool { return bytes > held })
			}
			value := strings.Repeat("v", 900_000)
			n.request("PUT", "/v1/buckets/b/keys/http", value)
			n.login(n.root).expect("SET redis "+value, "+OK")
			for _, c := range stalled {
				must.Do(t, c.Close())
			}
			n.awaitBuffered(func(bytes int) bool { return bytes == 0 })
		})
	}
}
