package redis_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/ring/secret"
)

// openCluster opens three in-memory nodes with Redis listeners.
func openCluster(t *testing.T) []*henge.Node {
	t.Helper()
	m, nodes := henge.NewMemory(3), make([]*henge.Node, 3)
	for i := range nodes {
		n, err := m.Open(t.Context(), fmt.Sprint("n", i+1), henge.Options{Redis: "127.0.0.1:0"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() }) // some tests close it themselves
		nodes[i] = n
	}
	for _, n := range nodes {
		if err := n.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return nodes
}

// client is a minimal Redis client.
type client struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

func dial(t *testing.T, n *henge.Node) *client {
	t.Helper()
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", n.Addrs().Redis)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() }) // some tests close it themselves
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return &client{conn, t, bufio.NewReader(conn)}
}

// send writes commands, whose arguments are separated by spaces. "$" stands for an empty argument.
func (c *client) send(commands ...string) {
	c.t.Helper()
	var b strings.Builder
	for _, command := range commands {
		args := strings.Split(command, " ")
		fmt.Fprintf(&b, "*%d\r\n", len(args))
		for _, arg := range args {
			arg = strings.TrimPrefix(arg, "$")
			fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(arg), arg)
		}
	}
	if _, err := io.WriteString(c, b.String()); err != nil {
		c.t.Fatal(err)
	}
}

// readReply reads one reply and formats it as a single line.
func (c *client) readReply() string {
	c.t.Helper()
	line, err := c.in.ReadString('\n')
	if err != nil {
		c.t.Fatalf("read reply: %v after %q", err, line)
	}
	line = strings.TrimSuffix(line, "\r\n")
	n, _ := strconv.Atoi(line[1:]) // unused for reply types without a length
	switch line[0] {
	case '$':
		if n < 0 {
			return "nil"
		}
		value := make([]byte, n+2)
		if _, err := io.ReadFull(c.in, value); err != nil {
			c.t.Fatal(err)
		}
		return string(value[:n])
	case '_':
		return "nil"
	case '%':
		n *= 2
	case '*':
	default:
		return line
	}
	all := make([]string, n)
	for i := range all {
		all[i] = c.readReply()
	}
	return "[" + strings.Join(all, " ") + "]"
}

func (c *client) do(command string) string {
	c.t.Helper()
	c.send(command)
	return c.readReply()
}

// Consecutive commands go to different nodes, round robin. Virtual time keeps the TTLs exact on a slow machine.
func TestCommands_Replies(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, testReplies)
}

func testReplies(t *testing.T, l *lab.Lab) {
	in, past := strconv.FormatInt(time.Now().Unix()+1000, 10), strconv.FormatInt(time.Now().Unix()-1000, 10)
	for name, steps := range map[string][]string{
		"strings": {
			"SET k v|+OK", "GET k|v", "get k|v", "GET none|nil", "STRLEN k|:1", "STRLEN none|:0", "TYPE k|+string", "TYPE none|+none",
			"EXISTS k none k|:2", "TOUCH k|:1", "APPEND k alue|:5", "APPEND new x|:1", "GET k|value", "GETRANGE k 1 2|al", "GETRANGE k -2 -1|ue",
			"GETRANGE k 3 99|ue", "GETRANGE k 9 10|", "GETRANGE k 2 1|", "GETRANGE none 0 1|", "GETSET k 2|value", "GETDEL k|2", "GETDEL k|nil", "EXISTS k|:0",
			"SET k $|+OK", "GET k|",
		},
		"many keys": {
			"MSET a 1 b 2 a 3|+OK", "MGET a none b|[3 nil 2]", "DEL a b none|:2", "UNLINK a|:0", "MGET a b|[nil nil]",
		},
		"conditions": {
			"SET c 1 XX|nil", "SET c 1 NX|+OK", "SET c 2 NX|nil", "SET c 2 XX|+OK", "GET c|2", "SETNX c 3|:0", "SETNX d 3|:1",
			"SET c 4 GET|2", "SET c 5 NX GET|4", "GET c|4", "SET e 1 GET|nil", "SET e 1 NX XX|-ERR syntax error",
		},
		"compare and set": {
			"SET c 1 IFEQ $|nil", "SET c 1|+OK", "SET c 2 IFEQ 0|nil", "SET c 2 ifeq 1 EX 100|+OK", "TTL c|:100", "SET c 3 IFEQ 0 GET|2", "SET c 3 IFEQ 2 GET|2", "TTL c|:-1",
			"SET c 4 IFEQ 3 NX|-ERR syntax error", "SET c 4 XX IFEQ 3|-ERR syntax error", "SET c 4 IFEQ|-ERR syntax error",
			"DELIFEQ c 2|:0", "DELIFEQ c 3|:1", "DELIFEQ c $|:0", "HSET h f 1|:1", "DELIFEQ h 1|" + wrongType, "SET h 1 IFEQ 1|" + wrongType,
			"MSETNX m 1|:1", "MSETNX m 2|:0", "GET m|1", "MSETNX n 1 o|-ERR wrong number of arguments for 'msetnx' command",
		},
		"hashes": {
			"HSET h b 1 a 2|:2", "HGETALL h|[a 2 b 1]", "TYPE h|+hash", "GET h|" + wrongType, "MGET h|[nil]", "EXPIRE h 100|:1", "HINCRBY h a 3|:5", "TTL h|:100",
			"HSCAN h 0|[0 [a 5 b 1]]", "HSCAN h 0 MATCH b* COUNT 1|[0 [b 1]]", "HSCAN none 0|[0 []]", "HSCAN h 0 TYPE x|-ERR syntax error",
			"SET s v|+OK", "SCAN 0 TYPE hash|[0 [h]]", "SCAN 0 TYPE string|[0 [s]]", "HGET s f|" + wrongType,
			"RENAME h s|+OK", "EXISTS h|:0", "HVALS s|[5 1]", "TTL s|:100", "RENAME h s|-ERR no such key", "RENAME s s|+OK",
			"SET s v KEEPTTL|+OK", "TYPE s|+string", "TTL s|:100", "HSET h f 1|:1", "HDEL h f|:1", "EXISTS h|:0",
		},
		"floats": {
			"INCRBYFLOAT f 0.1|0.1", "INCRBYFLOAT f 0.2|0.3", "INCRBYFLOAT f -0.3|0", "INCRBYFLOAT f 5e3|5000", "HINCRBYFLOAT h f 10.5|10.5",
			"INCRBYFLOAT f inf|-ERR increment would produce NaN or Infinity", "INCRBYFLOAT f 0x10|-ERR value is not a valid float",
		},
		"counters": {
			"INCR n|:1", "INCRBY n 10|:11", "DECR n|:10", "DECRBY n 20|:-10", "SET s x|+OK", "INCR s|-ERR value is not an integer or out of range",
			"SET m 9223372036854775807|+OK", "INCR m|-ERR increment or decrement would overflow", "INCRBY n x|-ERR value is not an integer or out of range",
		},
		"expiry": {
			"SET x 1 EX 100|+OK", "TTL x|:100", "SET x 2 KEEPTTL|+OK", "TTL x|:100", "GET x|2", "INCR x|:3", "TTL x|:100", "SET x 1|+OK", "TTL x|:-1",
			"EXPIRE x 50|:1", "TTL x|:50", "EXPIRE x 60 NX|:0", "EXPIRE x 60 GT|:1", "EXPIRE x 70 LT|:0", "EXPIRE x 70 XX|:1", "EXPIREAT x 99999999999 LT|:0", "TTL x|:70", "PERSIST x|:1", "PERSIST x|:0", "TTL x|:-1",
			"EXPIREAT x " + in + "|:1", "EXPIRETIME x|:" + in, "GETEX x EX 10|1", "TTL x|:10", "GETEX x PERSIST|1", "TTL x|:-1", "SETEX x 5 v|+OK", "TTL x|:5", "EXPIREAT x 99999999999 GT|:1", "TTL x|:-1",
			"PSETEX x 900 v|+OK", "TTL x|:1", "EXPIRE x -1|:1", "EXISTS x|:0", "EXPIRE x 10|:0", "TTL x|:-2", "SET x 1 EXAT " + past + "|+OK", "EXISTS x|:0",
			"SETEX x 0 v|-ERR invalid expire time in 'setex' command", "SET x 1 EX|-ERR syntax error", "SET x 1 EX 9223372036854775807|-ERR invalid expire time in 'set' command",
		},
		"connections": {
			"PING|+PONG", "PING hi|hi", "ECHO hi|hi", "CLIENT SETNAME me|+OK", "COMMAND|[]", "CONFIG GET save|[]", "SELECT 1|+OK", "SELECT x|-ERR value is not an integer or out of range", "SELECT -1|-ERR DB index is out of range", "ECHO|-ERR wrong number of arguments for 'echo' command",
		},
		"errors": {
			"GET|-ERR wrong number of arguments for 'get' command", "MSET a 1 b|-ERR wrong number of arguments for 'mset' command", "GET .|nil", "SET . v|-ERR bad key: \".\" cannot be used in a URL, even if escaped; choose another key",
			"SET lock theirs|+OK", "EXPIRE lock 9 GET|-ERR Unsupported option GET", "SET lock mine NX PXAT 1000|nil", "GET lock|theirs", "SET lock mine XX PXAT 1000|+OK", "GET lock|nil", "GETEX k FOO 10|-ERR syntax error",
			"SADD s a|-ERR unsupported command 'sadd': Henge implements only a subset of the commands for strings, hashes and connections; see https://github.com/hengedb/henge/blob/main/docs/redis.md",
		},
	} {
		var clients []*client
		for _, n := range l.Nodes() {
			conn := must.Get(l.Net.Host("client").Dial(t.Context(), n.RedisAddr()))(t)
			c := &client{conn, t, bufio.NewReader(conn)}
			c.expect("AUTH "+strings.ReplaceAll(name, " ", "-")+" any", "+OK")
			clients = append(clients, c)
		}

		for i, step := range steps {
			command, want, _ := strings.Cut(step, "|")
			if got := clients[i%3].do(command); got != want {
				t.Errorf("%s: %s: %q, want %q", name, command, got, want)
			}
		}
		for _, c := range clients {
			must.Do(t, c.Close())
		}
	}
}

func TestScan_ListingCommands(t *testing.T) {
	must.SkipUnlessLong(t)
	nodes := openCluster(t)
	c := dial(t, nodes[0])
	const all = 2500
	for i := range all {
		c.send(fmt.Sprintf("SET sess/%d %d", i, i))
	}
	for range all {
		if got := c.readReply(); got != "+OK" {
			t.Fatal(got)
		}
	}

	seen, cursor := make(map[string]bool), "0"
	for i := 0; i == 0 || cursor != "0"; i++ { // fetch each page from a different node
		page := strings.Fields(strings.Trim(dial(t, nodes[i%3]).do("SCAN "+cursor+" MATCH s*s/* COUNT 300"), "[]"))
		cursor = page[0]
		for _, key := range page[1:] {
			if key = strings.Trim(key, "[]"); key != "" && seen[key] {
				t.Errorf("%s was returned twice", key)
			}
			seen[key] = true
		}
	}
	delete(seen, "")
	if len(seen) != all {
		t.Errorf("SCAN returned %d of %d keys", len(seen), all)
	}

	for command, want := range map[string]string{"DBSIZE": ":2500", "KEYS sess/[12]?9": "20", "KEYS none*": "[]", "SCAN 0 TYPE hash COUNT 3000": "[0 []]"} {
		got := c.do(command)
		if strings.HasPrefix(got, "[sess") {
			got = strconv.Itoa(len(strings.Fields(got)))
		}
		if got != want {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}

	if got := c.do("RANDOMKEY"); !strings.HasPrefix(got, "sess/") {
		t.Errorf("RANDOMKEY: %q", got)
	}
	if got := c.do("FLUSHDB") + c.do("DBSIZE") + c.do("RANDOMKEY"); got != "+OK:0nil" {
		t.Errorf("FLUSHDB, DBSIZE and RANDOMKEY: %q", got)
	}
}

// Replies arrive in command order, and each command sees the effect of earlier commands on its key.
func TestPipeline_Ordering(t *testing.T) {
	c := dial(t, openCluster(t)[1])
	var want []string
	for i := range 300 {
		key := fmt.Sprint("k", i%7)
		c.send(fmt.Sprintf("SET %s %d", key, i), "GET "+key, "STRLEN other", "INCR count")
		want = append(want, "+OK", strconv.Itoa(i), ":0", ":"+strconv.Itoa(i+1))
	}
	for i := range want {
		if got := c.readReply(); got != want[i] {
			t.Fatalf("reply %d is %q, want %q", i, got, want[i])
		}
	}
	c.send("MULTI", "SET a 1", "INCR a", "SET b x", "INCR b", "MGET a b", "EXEC", "GET a", "EXEC")
	for _, want := range []string{"+OK", "+QUEUED", "+QUEUED", "+QUEUED", "+QUEUED", "+QUEUED", "[+OK :2 +OK -ERR value is not an integer or out of range [2 x]]", "2", "-ERR EXEC without MULTI"} {
		if got := c.readReply(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	c.send("MULTI", "SADD h", "SET a 9", "EXEC", "MULTI", "SET a 9", "DISCARD", "GET a")
	for _, want := range []string{"+OK", "-ERR unsupported", "+QUEUED", "-EXECABORT", "+OK", "+QUEUED", "+OK", "2"} {
		if got := c.readReply(); !strings.HasPrefix(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestHello_RESP3(t *testing.T) {
	c := dial(t, openCluster(t)[0])
	for _, step := range []string{
		"HELLO 3 AUTH default any SETNAME me|[server henge version 7.0.0 proto :3 id :1 mode standalone role master modules []]", "CLIENT GETNAME|me", "GET none|nil",
		"HELLO 4|-NOPROTO unsupported protocol version", "RESET|+RESET", "CLIENT GETNAME|nil", "QUIT|+OK",
	} {
		command, want, _ := strings.Cut(step, "|")
		if got := c.do(command); got != want {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}
	if _, err := c.in.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("after QUIT: %v", err)
	}
}

// A bucket with another policy is rejected. The first SET creates an lww bucket, whose values are visible through the
// other APIs.
func TestBuckets_RequireLWW(t *testing.T) {
	n := openCluster(t)[0]
	if _, err := n.Bucket("carts").Put(t.Context(), "k", nil, henge.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	c := dial(t, n)
	for _, step := range []string{"AUTH carts any|+OK", "GET k|-ERR bucket carts has the policy siblings: Redis clients need lww", "AUTH My any|-WRONGPASS", "AUTH sessions any|+OK", "SELECT 2|+OK", "SET k v|+OK"} {
		command, want, _ := strings.Cut(step, "|")
		if got := c.do(command); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}
	value, err := n.Bucket("sessions-2").Get(t.Context(), "k", henge.ReadOptions{})
	if data, _ := value.Bytes(); string(data) != "v" || err != nil {
		t.Errorf("the value is %q: %v", data, err)
	}
	if p, err := n.BucketProperties(t.Context(), "sessions-2"); p.Policy != "lww" {
		t.Errorf("the policy is %q: %v", p.Policy, err)
	}
}

// Neither an idle connection nor one with a partial command delays a shutdown.
func TestShutdown_IdleAndPartialConns(t *testing.T) {
	n := openCluster(t)[0]
	idle, half := dial(t, n), dial(t, n)
	if got := idle.do("SET k v"); got != "+OK" {
		t.Fatal(got)
	}
	if _, err := io.WriteString(half, "*2\r\n$3\r\nGET\r\n$100\r\nk"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // half of the read timeout for a command
	defer cancel()
	if err := n.Drain(ctx); err != nil {
		t.Error(err)
	}
	if _, err := idle.in.ReadByte(); err == nil {
		t.Error("the connection is open after the shutdown")
	}
}

// An EXPIRE that races with a SET never restores the old value, whichever nodes receive them, even while a node is
// down. Web frameworks renew sessions in this way.
func TestRenewal_NeverUndoesSet(t *testing.T) {
	nodes := openCluster(t)
	for _, dead := range []*henge.Node{nil, nodes[2]} {
		if dead != nil {
			if err := dead.Close(); err != nil {
				t.Fatal(err)
			}
		}
		a, b := dial(t, nodes[0]), dial(t, nodes[1])
		for i := range seeds.Count(t, 400) {
			key := fmt.Sprint("session", i)
			if got := a.do("SET " + key + " old EX 100"); got != "+OK" {
				t.Fatal(got)
			}
			a.send("SET " + key + " new EX 200")
			b.send("EXPIRE " + key + " 300")
			if got := a.readReply() + b.readReply(); got != "+OK:1" {
				t.Errorf("SET and EXPIRE returned %q", got)
			}
			if got := a.do("GET "+key) + b.do("GET "+key); got != "newnew" {
				t.Errorf("the nodes return %q", got)
			}
			a, b = b, a
		}
	}
}

// Each command needs the same right as its HTTP equivalent. Revoking a token also affects open connections.
func TestAuth_RightsAndRevocation(t *testing.T) {
	n := openCluster(t)[0]
	sendHTTP := func(token, method, path, body string) string {
		t.Helper()
		r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
		r.Header.Set("Authorization", "Bearer "+token)
		w := httptest.NewRecorder()
		n.Handler().ServeHTTP(w, r)
		var made wire.NewToken
		if err := json.Unmarshal(w.Body.Bytes(), &made); err != nil && w.Code != http.StatusNoContent || w.Code >= 300 {
			t.Fatalf("%s %s: %d %s: %v", method, path, w.Code, w.Body, err)
		}
		return made.Secret
	}
	root := sendHTTP("", "PUT", "/v1/tokens/root", `{"rights":[{"can":["admin"]}]}`)
	reader := sendHTTP(root, "PUT", "/v1/tokens/reader", `{"rights":[{"bucket":"sessions","can":["read"]}]}`)
	writer := sendHTTP(root, "PUT", "/v1/tokens/writer", `{"rights":[{"bucket":"sessions","can":["write"]}]}`)
	sendHTTP(root, "PUT", "/v1/cluster/settings", `{"anonymous":"none"}`)
	c := dial(t, n)
	for _, step := range []string{
		"PING|+PONG", "GET k|-NOAUTH", "AUTH sessions wrong|-WRONGPASS", "GET k|-NOAUTH",
		"AUTH sessions " + writer + "|+OK", "SET k v|+OK", "SET k v GET|-NOPERM the token lacks the right read on the bucket sessions", "GET k|-NOPERM", "INCR k|-NOPERM", "KEYS *|-NOPERM the token lacks the right list",
		"AUTH sessions " + writer + "\n|+OK", "SET k v|+OK", "AUTH sessions " + writer + "\nx|-WRONGPASS",
		"HELLO 2 AUTH sessions " + reader + "\r\n|[server", "GET k|v", "TTL k|:-1", "SET k w|-NOPERM the token lacks the right write on the bucket sessions", "EXPIRE k 1|-NOPERM", "DEL k|-NOPERM", "SELECT 1|+OK", "GET k|-NOPERM", "SELECT 0|+OK",
	} {
		command, want, _ := strings.Cut(step, "|")
		if got := c.do(command); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}
	sendHTTP(root, "DELETE", "/v1/tokens/reader", "")
	if got := c.do("GET k"); !strings.HasPrefix(got, "-WRONGPASS") {
		t.Errorf("a revoked token reads %q", got)
	}
}

// A node with a secret requires TLS, and says so to a plaintext client.
func TestTLS_RequiredWithSecret(t *testing.T) {
	n, err := henge.OpenInMemory(t.Context(), henge.Options{Redis: "127.0.0.1:0", Secret: []byte(secret.New())})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	if err := n.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := dial(t, n).do("PING"); got != "-ERR this port speaks TLS only: use a URL that begins with rediss://" {
		t.Errorf("without TLS: %q", got)
	}
	c := dial(t, n)
	c.Conn = tls.Client(c.Conn, &tls.Config{InsecureSkipVerify: true})
	c.in.Reset(c.Conn)
	if got := c.do("PING") + c.do("GET k"); !strings.HasPrefix(got, "+PONG-NOAUTH") {
		t.Errorf("with TLS: %q", got)
	}
}

// Unknown commands share one metric label, because clients could otherwise create unbounded label cardinality.
func TestMetrics_UnknownCommandsShareLabel(t *testing.T) {
	n := openCluster(t)[0]
	c := dial(t, n)
	for i := range 5 {
		c.do(fmt.Sprint("nonsense", i))
	}
	families, err := n.Metrics().Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "henge_redis_commands_total" && len(f.GetMetric()) != 1 {
			t.Errorf("five unknown commands created %d series: %v", len(f.GetMetric()), f.GetMetric())
		}
	}
}

// Commands pipelined before QUIT are executed and get their replies.
func TestQuit_FinishesEarlierCommands(t *testing.T) {
	nodes := openCluster(t)
	c := dial(t, nodes[0])
	c.send("SET k v", "QUIT")
	if got := c.readReply() + c.readReply(); got != "+OK+OK" {
		t.Errorf("replies: %q", got)
	}
	if got := dial(t, nodes[1]).do("GET k"); got != "v" {
		t.Errorf("the key holds %q", got)
	}
}

// Clients such as redigo check the reply to EXEC, but ignore errors nested in it. A failed write must therefore fail
// EXEC itself.
func TestMulti_ExecReportsQuorumFailure(t *testing.T) {
	must.SkipUnlessLong(t)
	nodes := openCluster(t)
	c := dial(t, nodes[0])
	if got := c.do("SET k old"); got != "+OK" {
		t.Fatal(got)
	}
	must.Get(nodes[0].CreateBucket(t.Context(), "redis-1", henge.BucketChange{Policy: new("lww"), W: new("1")}))(t)
	for _, n := range nodes[1:] {
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for began := time.Now(); !strings.HasSuffix(c.do("SET k new"), "; not stored") && time.Since(began) < time.Minute; { // wait until the node has detected that the others are down
	}

	for commands, want := range map[string]string{
		"SET k new|EXPIRE k 100":                "-TRYAGAIN ...; not stored",
		"SELECT 1|SET k one|SELECT 0|SET k new": "-UNAVAILABLE ...; may be stored", // the other bucket has W=1
		"SELECT 1|SET k one|SELECT 0|GET k":     "-UNAVAILABLE ...; may be stored",
	} {
		c.expect("MULTI", "+OK")
		for command := range strings.SplitSeq(commands, "|") {
			c.expect(command, "+QUEUED")
		}

		begin, end, _ := strings.Cut(want, "...")
		if got := c.do("EXEC"); !strings.HasPrefix(got, begin) || !strings.HasSuffix(got, end) {
			t.Errorf("%s: %q, want %q", commands, got, want)
		}
	}
}

// Invalid RESP gets a protocol error, and closes the connection.
func TestProtocol_ErrorClosesConn(t *testing.T) {
	c := dial(t, openCluster(t)[0])
	if _, err := io.WriteString(c, "*1\r\n:3\r\n"); err != nil {
		t.Fatal(err)
	}
	if got := c.readReply(); got != "-ERR Protocol error: expected '$' and a length, got ':3'" {
		t.Errorf("reply: %q", got)
	}
	if _, err := c.in.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("read after the error: %v", err)
	}
}

// redis-cli --pipe sends its input as inline commands.
func TestProtocol_QuotedInline(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)
	must.Get(io.WriteString(c, `SET k "{\"a b\":\x31}"`+"\r\nSET l 'it\\'s'\n"))(t)
	if got := c.readReply() + c.readReply() + c.do("MGET k l"); got != `+OK+OK[{"a b":1} it's]` {
		t.Errorf("replies: %q", got)
	}
}

func TestSet_ExpiredInFlightReplacesOldValue(t *testing.T) {
	c := dial(t, openCluster(t)[0])
	for range 20 {
		if got := c.do("SET x old") + c.do("SET x new PX 1"); got != "+OK+OK" {
			t.Fatal(got)
		}
		for c.do("GET x") == "new" { // the value lives for a millisecond
		}
		if got := c.do("GET x"); got != "nil" {
			t.Fatalf("the key holds %s", got)
		}
	}
}

// No command fails because its expiry passes before the write is stored.
func TestExpiry_PassesInFlight(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)
	for i := range 150 {
		command, want, _ := strings.Cut([]string{"PEXPIRE k 1|:1", "GETEX k PX 1|old", "SET k new XX PX 1|+OK"}[i%3], "|")
		c.expect("SET k old", "+OK")
		c.expect(command, want)
	}
}

// If a node learns of a bucket only when it tries to create it, the command still follows the bucket's properties, and
// sees its keys.
func TestBuckets_CreatedOnOtherSide(t *testing.T) {
	for _, tc := range []struct{ policy, ttl, command, want string }{
		{"lww", "1h", "SET k v", "+OK"},
		{"lww", "1h", "MSET k v other v", "+OK"},
		{"lww", "1h", "INCR k", ":1"},
		{"lww", "1h", "INCR old", ":8"},
		{"lww", "", "INCR old", ":8"},
		{"siblings", "", "SET k v", "-ERR"},
	} {
		lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *lab.Lab) {
			l.Net.Split([]string{"n1", "n2"}, []string{"n3"})
			properties := henge.BucketChange{Policy: &tc.policy, Linearizable: new(tc.policy == "lww")}
			if tc.ttl != "" {
				properties.TTL = &tc.ttl
			}
			must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "sessions", properties))(t)
			bucket := l.Node("n1").Process().Bucket("sessions")
			must.Get(bucket.Put(t.Context(), "old", []byte("7"), henge.WriteOptions{}))(t)

			conn := must.Get(l.Net.Host("client").Dial(t.Context(), l.Node("n3").RedisAddr()))(t)
			defer func() { must.Do(t, conn.Close()) }()
			c := &client{conn, t, bufio.NewReader(conn)}
			c.expect("AUTH sessions any", "+OK")

			time.AfterFunc(10*time.Millisecond, l.Net.Heal)
			if got := c.do(tc.command); !strings.HasPrefix(got, tc.want) {
				t.Fatalf("%+v: the reply is %q", tc, got)
			}
			if tc.ttl == "" {
				return
			}
			if value := must.Get(bucket.Get(t.Context(), strings.Fields(tc.command)[1], henge.ReadOptions{}))(t); value.Siblings[0].Expires.IsZero() {
				t.Errorf("%+v: the value lacks the default TTL", tc)
			}
		})
	}
}
