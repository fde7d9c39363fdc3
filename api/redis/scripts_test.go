package redis_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// The script with which phpredis releases a session lock, and its SHA-1.
const (
	unlockScript = `if redis.call("get",KEYS[1]) == ARGV[1] then return redis.call("del",KEYS[1]) else return 0 end`
	unlockDigest = "b70c2384248f88e6b75b9f89241a180f856ad852"
)

// eval sends a script with the given further arguments, and checks the beginning of the reply.
func (c *client) eval(command, source, rest, prefix string) {
	c.t.Helper()
	c.expect(command+" "+strings.ReplaceAll(source, " ", "\t")+" "+rest, prefix)
}

// The unlock scripts of phpredis and redis-py need no SCRIPT LOAD, even after a flush.
func TestEvalSHA_PreloadedDigests(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)
	for _, digest := range []string{unlockDigest, "C3F8721CBB97F72BC19E972846BD7AAF91901658"} {
		c.expect("SCRIPT FLUSH", "+OK")
		c.expect("SET lock mine NX EX 9999", "+OK")
		c.expect("EVALSHA "+digest+" 1 lock theirs", ":0")
		c.expect("GET lock", "mine")
		c.expect("EVALSHA "+digest+" 1 lock mine", ":1")
		c.expect("GET lock", "nil")
	}
}

// A script that raises an error or exceeds a limit stores nothing. One that returns an error has not failed.
func TestEval_FailureStoresNothing(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)
	const write = "redis.call('set', KEYS[1], 'new', 'px', 99999) "
	c.expect("SET k old", "+OK")
	for _, test := range []struct{ source, want string }{
		{"error('oops')", "-ERR user_script:1: oops script: "},
		{"redis.call('incr', KEYS[1])", "-ERR value is not an integer"},
		{"redis.call('get', 'other')", "-ERR unsupported command 'eval': GET uses an undeclared key"},
		{"redis.call('del', KEYS[1], 'other')", "-ERR unsupported command 'eval': DEL uses an undeclared key"},
		{"redis.call('lpush', KEYS[1], 1)", "-ERR unsupported command 'lpush'"},
		{"redis.call('eval', 'return 1', 0)", "-ERR This Redis command is not allowed"},
		{"redis.call('keys', '*')", "-ERR This Redis command is not allowed"},
		{"pcall(string.rep, 'x', 1e9)", "-ERR the script exceeded the memory limit"},
		{"return string.rep('x', 20e6)", "-ERR the script exceeded the memory limit"},
		{"local s = string.rep('x', 7e6) return {s, s, s}", "-ERR the script's reply has"},
	} {
		c.eval("EVAL", write+test.source, "1 k", test.want)
		c.expect("GET k", "old")
		c.expect("TTL k", ":-1")
	}

	c.eval("EVAL", write, "2 k other", "-ERR unsupported command 'eval': the script has 2 keys")
	c.eval("EVAL", "redis.call('set', 'k', 'new')", "0", "-ERR unsupported command 'eval': SET uses an undeclared key")
	c.eval("EVAL_RO", write, "1 k", "-ERR Write commands are not allowed")
	c.expect("GET k", "old")

	c.eval("EVAL", write+"return {err = 'LIMITED'}", "1 k", "-LIMITED")
	c.expect("GET k", "new")
}

// The expected replies are those of Redis 7.0, so that these cases also run where it is not installed.
func TestEval_Semantics(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)
	const write = "\nreturn redis.call('set', KEYS[1], 1)"
	for _, test := range []struct{ source, want string }{
		{"local t = {} t[#t+1], t[#t+2] = 'a', 'b' return cjson.encode(t)", `["a","b"]`},
		{"local t, o = {'k','v'}, {} o[table.remove(t,1)] = table.remove(t,1) return cjson.encode(o)", `{"k":"v"}`},
		{"local tonumber = function(x) return tonumber(x) or 0 end return {tonumber('5'), tonumber('7')}", "[:5 :7]"},
		{"local n=0 while true do if false then n=0 end n=redis.call('INCR',KEYS[1]) if n>=10 then break end end return n", ":10"},
		{"local t = {" + strings.Repeat("1, ", 50) + "tostring(51)} return {#t, t[1], t[51]}", "[:51 :1 51]"},
		{"local t = {} t[20261228] = 1 t[600000] = true return {t[20261228], t[600000], table.maxn(t)}", "[:1 :1 :20261228]"},
		{"local t = {[200]='ok', [404]='no'} local n = #t table.insert(t, 'x') return {n, t[1]}", "[:0 x]"},
		{"return {tostring(cjson.decode('NaN')), tonumber('0XFF', 16), math.floor(8^(1/3)), math.log10(1e15)}", "[nan :255 :2 :15]"},

		{"#!lua flags=no-write" + write, "-ERR Unexpected flag in script shebang: no-write"},
		{"#!lua flag=no-writes" + write, "-ERR Unknown lua shebang option: flag=no-writes"},
		{"#!luajit" + write, "-ERR Unexpected engine in script shebang: #!luajit"},
		{"#!lua return 1", "-ERR Invalid script shebang"},
		{"#!lua flags=allow-oom,no-writes\r" + write, "-ERR Write commands are not allowed"},
		{"#!lua flags=\nreturn {redis.call('get', KEYS[1])}", "[10]"},
	} {
		c.eval("EVAL", test.source, "1 k", test.want)
	}
}

// A node finds a script that another node has loaded, but only in the same bucket, and a flush reaches all nodes.
func TestScriptLoad_SharedByNodes(t *testing.T) {
	nodes := openCluster(t)
	a, b, c := dial(t, nodes[0]), dial(t, nodes[1]), dial(t, nodes[2])
	digest := a.do("SCRIPT LOAD return(ARGV[1])")
	b.expect("EVALSHA "+digest+" 0 hello", "hello")

	c.expect("SELECT 1", "+OK")
	c.expect("EVALSHA "+digest+" 0 hello", "-NOSCRIPT")
	c.expect("SCRIPT FLUSH", "+OK")
	c.expect("SELECT 0", "+OK")
	c.expect("SCRIPT EXISTS "+digest+" "+strings.Repeat("0", 40), "[:1 :0]")

	c.expect("SCRIPT FLUSH", "+OK")
	for _, client := range []*client{a, b, c} {
		client.expect("EVALSHA "+digest+" 0 hello", "-NOSCRIPT")
	}
}

func TestScriptLoad_SurvivesNodeLoss(t *testing.T) {
	nodes := openCluster(t)
	digest := dial(t, nodes[0]).do("SCRIPT LOAD return(7)")
	must.Do(t, nodes[0].Close())
	dial(t, nodes[1]).expect("EVALSHA "+digest+" 0", ":7")
}

func TestScriptFlush_NeedsWriteRight(t *testing.T) {
	n := openSecured(t, henge.Options{})
	c := n.login(n.putToken("reader", `{"rights":[{"bucket":"b","can":["read"]}]}`))
	digest := c.do("SCRIPT LOAD return(1)")
	c.expect("SCRIPT FLUSH", "-NOPERM")
	c.expect("EVALSHA_RO "+digest+" 0", ":1")
}

func TestEval_Disabled(t *testing.T) {
	n := openSecured(t, henge.Options{DisableScripts: true})
	c := n.login(n.root)
	c.expect("EVAL return 0", "-ERR unsupported command 'eval': the operator has disabled scripts")
	c.expect("EVALSHA "+unlockDigest+" 1 k v", "-ERR unsupported command 'evalsha'")
	c.expect("SCRIPT LOAD return", "-ERR unsupported command 'script'")
}

// A release that races with a takeover never deletes the new holder's lock.
func TestEval_ReleaseRacesWithSet(t *testing.T) {
	n := openWithLongTimeout(t)
	clients := []*client{n.login(n.root), n.login(n.root)}
	for i := range 100 {
		key := fmt.Sprint("lock", i)
		clients[0].expect("SET "+key+" old", "+OK")
		replies := raceCommands(clients, "EVALSHA "+unlockDigest+" 1 "+key+" old", "SET "+key+" new")
		if got := clients[0].do("GET " + key); got != "new" {
			t.Fatalf("the key holds %s after the replies %q", got, replies)
		}
	}
}
