package redis_test

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api/redis"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// A node and a real redis-server give the same replies to random commands, including malformed ones. The generator
// avoids only the differences that docs/redis.md lists. HENGE_SEED sets the seed, and HENGE_REDIS_COMMANDS the length.
func TestDifferential_MatchesRedis(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Run("many keys", func(t *testing.T) { compareWithRedis(t, &generator{keys: keyNames}) })
	t.Run("transactions", func(t *testing.T) {
		compareWithRedis(t, &generator{keys: keyNames[:2], favoursMulti: true})
	})
}

func compareWithRedis(t *testing.T, g *generator) {
	reference := startRedis(t)
	n := openWithLongTimeout(t)
	node := n.login(n.root)
	seed, _ := seeds.Single()
	count := must.Get(strconv.Atoi(cmp.Or(os.Getenv("HENGE_REDIS_COMMANDS"), "5000")))(t)
	g.Rand = rand.New(rand.NewPCG(seed, 0))
	var history, queued []string
	for i := range count {
		args, wire := g.command(queued != nil)
		name := strings.ToUpper(args[0])
		history = append(history[max(0, len(history)-20-len(queued)):], fmt.Sprintf("%q", args))
		got, want := node.exchange(wire), reference.exchange(wire)
		if !isSameReply(name, queued, got, want) {
			t.Fatalf("seed %d, command %d:\n%s\nsent as %q\nHenge: %q\nRedis: %q", seed, i, strings.Join(history, "\n"), wire, got, want)
		}
		switch {
		case want.text == "+QUEUED":
			queued = append(queued, name)
		case name == "MULTI" && want.text == "+OK":
			queued = []string{}
		case name == "EXEC", name == "DISCARD" && want.text == "+OK":
			queued = nil
		}
	}
	t.Logf("%d commands were compared with Redis, seed %d", count, seed)
}

// Every command is either generated or documented as different.
func TestDifferential_CoversCommandTable(t *testing.T) {
	covered := strings.Fields("AUTH CLIENT COMMAND CONFIG INFO QUIT RESET WAIT")
	covered = append(covered, "DELIFEQ") // Redis lacks it
	for _, template := range templates {
		covered = append(covered, strings.Fields(template)[0])
	}
	for _, name := range redis.CommandNames() {
		if !slices.Contains(covered, name) {
			t.Errorf("the differential test has no template for %s", name)
		}
	}
}

// startRedis starts redis-server on loopback and connects to it. It skips the test without Redis 7.0, the version that
// nodes report, because other versions differ from it too.
func startRedis(t *testing.T) *client {
	t.Helper()
	version, err := exec.CommandContext(t.Context(), "redis-server", "--version").Output()
	if !strings.Contains(string(version), " v=7.0.") {
		t.Skipf("skipped: the comparison with Redis needs redis-server 7.0 on the PATH: %s", cmp.Or(strings.TrimSpace(string(version)), fmt.Sprint(err)))
	}
	var log strings.Builder
	for range 5 { // another process may take the port before Redis does
		free := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
		must.Do(t, free.Close())
		_, port, _ := strings.Cut(free.Addr().String(), ":")
		cmd := exec.CommandContext(t.Context(), "redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", t.TempDir(), "--save", "")
		lines := bufio.NewScanner(must.Get(cmd.StdoutPipe())(t))
		must.Do(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context kills it
		for lines.Scan() {
			if log.WriteString(lines.Text() + "\n"); strings.Contains(lines.Text(), "Ready to accept connections") {
				conn := must.Get(net.Dial("tcp", free.Addr().String()))(t)
				t.Cleanup(func() { must.Do(t, conn.Close()) })
				c := &client{conn, t, bufio.NewReader(conn)}
				c.exchange(encodeArray([]string{"SCRIPT", "LOAD", unlockScript})) // a node knows this script from the start
				return c
			}
		}
	}
	t.Fatalf("redis-server did not start:\n%s", &log)
	return nil
}

// reply is a RESP value with its type byte, and the elements of an array or map.
type reply struct {
	text     string
	elements []reply
}

func (c *client) exchange(wire string) reply {
	c.t.Helper()
	must.Do(c.t, c.SetDeadline(time.Now().Add(2*time.Minute)))
	must.Get(io.WriteString(c, wire))(c.t)
	return c.readTyped()
}

func (c *client) readTyped() reply {
	r := reply{text: strings.TrimSuffix(must.Get(c.in.ReadString('\n'))(c.t), "\r\n")}
	n, _ := strconv.Atoi(r.text[1:]) // unused for reply types without a length
	if r.text[0] == '$' && n >= 0 {
		value := make([]byte, n+2)
		must.Get(io.ReadFull(c.in, value))(c.t)
		r.text = "$" + string(value)
	}
	for range n * map[byte]int{'*': 1, '%': 2}[r.text[0]] {
		r.elements = append(r.elements, c.readTyped())
	}
	return r
}

// isSameReply compares two replies to the named command. For EXEC, queued has the names of the queued commands.
func isSameReply(name string, queued []string, got, want reply) bool {
	gotN, _ := strconv.ParseInt(got.text[1:], 10, 64)
	wantN, _ := strconv.ParseInt(want.text[1:], 10, 64)
	perSecond := int64(1 + 999*strings.Count(name[:1], "P"))
	switch {
	case got.text[0] != want.text[0] || len(got.elements) != len(want.elements):
		return false
	case name == "HELLO" && want.elements != nil, name == "RANDOMKEY" && want.text[0] == '$' && wantN == 0:
		return gotN == wantN
	case wantN > 0 && (strings.HasSuffix(name, "TTL") || strings.HasSuffix(name, "EXPIRETIME") && wantN < firstAbsoluteExpiry*perSecond):
		return max(gotN-wantN, wantN-gotN) < 600*perSecond // the two ran the command at different times
	case name == "TIME" && want.elements != nil:
		return true // the two ran the command at different times
	case name == "HGETALL" && want.elements != nil: // the order of fields is unspecified
		return slices.Equal(sortedPairs(got.elements), sortedPairs(want.elements))
	case name == "KEYS", name == "HKEYS", name == "HVALS":
		for _, keys := range [][]reply{got.elements, want.elements} {
			slices.SortFunc(keys, func(a, b reply) int { return strings.Compare(a.text, b.text) })
		}
	}
	for i := range want.elements {
		inner := map[string]string{"SCAN": "KEYS", "HSCAN": "HGETALL"}[name]
		if name == "EXEC" {
			inner = queued[i]
		}
		if !isSameReply(cmp.Or(inner, "GET"), nil, got.elements[i], want.elements[i]) {
			return false
		}
	}
	return got.text == want.text
}

func sortedPairs(elements []reply) []string {
	var pairs []string
	for pair := range slices.Chunk(elements, 2) {
		pairs = append(pairs, fmt.Sprintf("%q %q", pair[0].text, pair[1].text))
	}
	slices.Sort(pairs)
	return pairs
}

// templates are the commands to generate. A lowercase word is replaced by generator.expand. A "+" after the
// name means that the command is never malformed.
var templates = []string{
	"GET key", "MGET key key key", "GETRANGE key index index", "STRLEN key", "TYPE key", "EXISTS key key", "TOUCH key key",
	"TTL key", "PTTL key", "EXPIRETIME key", "PEXPIRETIME key",
	"SET key value", "SET key value", "SET key value set", "SET key value set set", "SET key value set set set",
	"SETEX key s value", "PSETEX key ms value", "SETNX key value", "MSET key value key value key value", "GETSET key value",
	"APPEND key value", "INCR key", "DECR key", "INCRBY key value", "DECRBY key value",
	"DEL key key", "UNLINK key", "GETDEL key", "GETEX key", "GETEX key getex", "GETEX key getex getex", "PERSIST key",
	"EXPIRE key s", "EXPIRE key s if", "PEXPIRE key ms if if", "EXPIREAT key at if", "PEXPIREAT key msat", "PEXPIREAT key msat if",
	"HSET key field value", "HSET key field value field value", "HMSET key field value field value field value", "HSETNX key field value",
	"HGET key field", "HMGET key field field field", "HGETALL key", "HKEYS key", "HVALS key", "HEXISTS key field", "HLEN key", "HSTRLEN key field",
	"HDEL key field", "HDEL key field field field", "HINCRBY key field value", "HINCRBYFLOAT key field float", "INCRBYFLOAT key float",
	"HSCAN + key cursor", "HSCAN + key 0 MATCH pattern", "HSCAN + key 0 COUNT count", "RENAME key key", "MSETNX + key value", "TIME",
	"KEYS pattern", "KEYS pattern", "KEYS pattern", "SCAN + cursor COUNT 1000 scan scan", "SCAN + 0 COUNT count",
	"DBSIZE", "RANDOMKEY", "FLUSHDB flush",
	"EVAL + script 1 key value", "EVALSHA + digest 1 key value", "SCRIPT + LOAD script",
	"EVAL_RO + script 1 key value", "EVALSHA_RO + digest 1 key value", "SCRIPT + EXISTS digest digest",
	"MULTI", "EXEC", "EXEC", "EXEC", "DISCARD", "SELECT + db", "HELLO + proto", "PING", "ECHO value",
}

// firstAbsoluteExpiry is the year 2100 in Unix seconds. Relative expiries end earlier, so that EXPIRETIME can be
// compared exactly from here on.
const firstAbsoluteExpiry = 4_102_444_800

var keyNames = []string{"a", "b", "c", "ab", "aab", "a/b", "a-b", "a b", "é", "a\x00", "*", "[", "]", "^", "-", `\`, `'"`, "junk"}

type generator struct {
	*rand.Rand
	keys         []string
	favoursMulti bool  // most commands are in short transactions
	expiries     int64 // relative expiries generated so far
	dbsizeIsNext bool
}

func (g *generator) pick(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g *generator) join(maxParts int, choices ...string) (text string) {
	for range 1 + g.IntN(maxParts) {
		text += g.pick(choices...)
	}
	return text
}

func canCompare(name string, inMulti bool) bool {
	if strings.HasSuffix(name, "FLOAT") {
		return runtime.GOARCH == "amd64" // elsewhere, Redis has another precision
	}
	return !inMulti || name != "HELLO" // Redis would switch protocols in the middle of the reply to EXEC
}

// command returns a random command and its encoding.
func (g *generator) command(inMulti bool) (args []string, wire string) {
	words := strings.Fields(g.pick(templates...))
	for !canCompare(words[0], inMulti) {
		words = strings.Fields(g.pick(templates...))
	}
	switch {
	case g.favoursMulti && !inMulti && g.IntN(2) == 0:
		words = []string{"MULTI"}
	case g.favoursMulti && inMulti && g.IntN(4) == 0:
		words = []string{"EXEC"}
	}
	if g.dbsizeIsNext {
		words, g.dbsizeIsNext = []string{"DBSIZE"}, false
	} else if words[0] == "DBSIZE" { // Redis counts an expired key until a command has touched it
		args, g.dbsizeIsNext = append([]string{"EXISTS"}, keyNames...), true
		return args, encodeArray(args)
	}
	args = []string{words[0]}
	for _, word := range words[1:] {
		args = append(args, g.expand(word)...)
	}
	// A node rejects these two with a wrong number of arguments when they are queued, and Redis when they run.
	keepArity := slices.Contains(words, "+") || inMulti && (words[0] == "MSET" || words[0] == "PING")
	if !keepArity && g.IntN(20) == 0 {
		args = append(args[:1+g.IntN(len(args))], []string{"junk", "junk"}[:g.IntN(3)]...)
	}
	if g.IntN(10) == 0 {
		args[0] = strings.ToLower(args[0])
	}
	if g.IntN(5) > 0 {
		return args, encodeArray(args)
	}
	for _, arg := range args {
		wire += g.quote(arg) + g.pick(" ", "  ", "\t")
	}
	return args, wire + g.pick("\n", "\r\n")
}

func encodeArray(args []string) string {
	wire := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		wire = fmt.Appendf(wire, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return string(wire)
}

// quote encodes an argument of an inline command in one of the possible ways.
func (g *generator) quote(arg string) string {
	switch {
	case arg != "" && !strings.ContainsAny(arg, " \t\r\n\x00\"'") && g.IntN(2) == 0:
		return arg
	case !strings.ContainsAny(arg, "\n\x00") && !strings.HasSuffix(arg, `\`) && g.IntN(2) == 0:
		return "'" + strings.ReplaceAll(arg, "'", `\'`) + "'"
	}
	return strconv.Quote(arg)
}

// expand returns the arguments for a word of a template.
func (g *generator) expand(word string) []string {
	options := map[string][]string{
		"+":      {""},
		"set":    {"NX", "XX", "GET", "KEEPTTL", "keepTTL", "EX s", "PX ms", "EXAT at", "PXAT msat", "PERSIST"},
		"getex":  {"EX s", "PX ms", "EXAT at", "PXAT msat", "PERSIST", "KEEPTTL"},
		"if":     {"", "NX", "XX", "GT", "LT", "Gt", "GET"},
		"scan":   {"", "MATCH pattern", "MATCH pattern", "TYPE string", "TYPE STRING", "TYPE hash", "LIMIT"},
		"count":  {"0", "-1", "x", "1000"},
		"flush":  {"3", "bogus", "SYNC ASYNC", "SYNC", "Async"},
		"cursor": {"0", "0", "0", "x"},
		"db":     {"0", "0", "1", "-1", "x"},
		"proto":  {"2", "3", "4"},
	}[word]
	if options == nil {
		return []string{g.argument(word)}
	}
	var args []string
	for inner := range strings.FieldsSeq(g.pick(options...)) {
		args = append(args, g.expand(inner)...)
	}
	return args
}

func (g *generator) argument(word string) string {
	switch word {
	case "key":
		return g.pick(g.keys...)
	case "value":
		return g.pick("", "0", "1", "1", "-7", "42", "007", "+1", " 1", "1.5", "text", "a\r\nb\xff", `\'`, "9223372036854775807", "-9223372036854775808")
	case "field":
		return g.pick("f", "f", "g", "g", "", "é", "\xff\x00", `<"\>`, "base64:", "base64:Zg==")
	case "float":
		return g.pick("1", "0.1", "0.2", "-0.3", "1.5", "-1.5", ".5", "5.", "+1", "-0", "1e3", "1E-5", "-1e-30", "3.0e20", "123456789.123456789",
			"1e4932", "1e4933", "1e-4950", "1e-4960", "1e9999999", "inf", "-Infinity", "nan", "", " 1", "1 ", "1e", ".", "1_0", "x")
	case "index":
		return g.pick("0", "1", "2", "-1", "-2", "-100", "-200", "100", "x", "9223372036854775807", "-9223372036854775808")
	case "pattern":
		return g.join(4, "*", "*", "*", "?", "a", "b", "/", "-", "[", "]", "^", `\`, "[a-c]", "[c-a]", "[^a]", "[a-]", "[-a]", `[\]]`)
	case "script":
		return unlockScript
	case "digest":
		return g.pick(unlockDigest, unlockDigest, strings.ToUpper(unlockDigest), strings.Repeat("0", 40))
	case "s", "ms", "at", "msat":
		return g.expiry(word)
	}
	return word
}

// expiry returns a time that is invalid, past, or at least an hour away. Relative times differ by hours from each other,
// so that no reply depends on when a command runs.
func (g *generator) expiry(word string) string {
	perSecond := int64(1 + 999*strings.Count(word, "ms"))
	switch {
	case g.IntN(6) == 0:
		return g.pick("0", "-1", "x", "1.5", "", "-9223372036854775808", map[bool]string{true: "9223372036854775807", false: "9223372036854775808"}[word != "msat"])
	case !strings.HasSuffix(word, "at"):
		g.expiries++
		return fmt.Sprint((1 + g.expiries*7919%200_003) * 3600 * perSecond)
	case g.IntN(6) == 0:
		return "1000"
	}
	return fmt.Sprint(firstAbsoluteExpiry*perSecond + g.Int64N(3*perSecond))
}
