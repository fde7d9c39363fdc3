package redis_test

import (
	"cmp"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// A node and a real redis-server give the same replies to the scripts in testdata/scripts.lua and to random ones, and
// leave the same value. HENGE_SEED sets the seed, and HENGE_REDIS_COMMANDS the number of random scripts.
func TestDifferential_Scripts(t *testing.T) {
	must.SkipUnlessLong(t)
	reference := startRedis(t)
	n := openWithLongTimeout(t)
	node := n.login(n.root)
	seed, _ := seeds.Single()
	count := must.Get(strconv.Atoi(cmp.Or(os.Getenv("HENGE_REDIS_COMMANDS"), "2000")))(t)
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1)), keys: keyNames}

	sources := strings.Split(string(must.Get(os.ReadFile("testdata/scripts.lua"))(t)), "\n")
	for range count {
		sources = append(sources, g.expandLua("<script>", 0))
	}

	differences, luaErrors := 0, 0
	for _, source := range sources {
		for _, args := range [][]string{{"EVAL", source, "1", "k", "7", "a\x00\xff"}, {"MGET", "k"}, {"HGET", "k", "f"}, {"PEXPIRETIME", "k"}} {
			got, want := node.exchange(encodeArray(args)), reference.exchange(encodeArray(args))
			if !isSameScriptReply(got, want) {
				t.Errorf("seed %d: %s after\n%s\nHenge: %q\nRedis: %q", seed, args[0], source, got, want)
				differences++
			}
			if isLuaError(want) {
				luaErrors++
			}
		}
		if differences >= 20 {
			t.FailNow()
		}
	}

	t.Logf("%d scripts were compared with Redis, of which %d end with a Lua error; seed %d", len(sources), luaErrors, seed)
	if luaErrors > len(sources)/2 {
		t.Error("most scripts end with a Lua error, so they compare little")
	}
}

// isLuaError reports whether a reply is an error of the interpreter, whose wording docs/redis.md lists as a difference.
func isLuaError(r reply) bool {
	return strings.HasPrefix(r.text, "-ERR user_script:") || strings.HasPrefix(r.text, "-ERR Error compiling script")
}

func isSameScriptReply(got, want reply) bool {
	return isLuaError(got) && isLuaError(want) || isSameReply("EVAL", nil, got, want)
}

// luaGrammar lists the alternatives of each nonterminal. The first never leads back to it, and ends deep recursion.
//
// Scripts that write use redis.pcall and cannot fail, because only Redis keeps the writes of a failed script. No number
// is NaN or -0, whose sign depends on the compiler and the processor.
var luaGrammar = map[string][]string{
	"script": {
		"return <value>", "return {<value>, <value>, <value>}", "return {<matches>}", "return {<matches>}",
		"local a, b, t = <number>, <number>, {<number>, <number>} <statement> <statement> <statement> return {a .. '', b .. '', cjson.encode(t)}",
		"return {redis.pcall(<command>), redis.pcall(<command>), redis.pcall(<command>)}", "return redis.call(<command>)",
	},
	"statement": {
		"a, b = b, a", "a = <number>", "b = math.max(a, b) + 1", "t[#t + 1] = a", "t[1], t[2] = b, t[1]", "table.insert(t, 1, b)", "table.sort(t)",
		"table.remove(t, 3)", "if <condition> then <statement> else <statement> end", "for i = 1, '2' do a = a + i <statement> end",
		"for _, v in ipairs({a, b}) do b = b + v end", "pcall(function() <statement> error('x') end)", "repeat local c = a <statement> until c",
		"do local function f(x) local y = b x = math.floor(x) return x + y end a = f(a) end", "a = <condition> and a or b",
		"while true do if a then local c = a local function f() return c end b = f() break end end",
	},
	"value": {
		"<string>", "<number>", "<string>", "<condition>", "nil", "{<value>, <value>}", "redis.status_reply('fine')", "tonumber(<string>) ~= nil",
		"cjson.encode(<json>)", "cjson.encode(cjson.decode(cjson.encode(<json>)))", "type(<value>)", "select('#', <value>, <value>)",
	},
	"json":      {"<number>", "<string>", "true", "cjson.null", "{}", "{<json>, <json>}", "{name = <json>}"},
	"condition": {"true", "false", "(<number> < <number>)", "(<string> == <string>)", "(not <condition>)", "(<condition> and <condition> or <condition>)"},
	"number": {
		"<literal>", "<literal>", "(<number> + <number>)", "(<number> - <number>)", "(<number> * 3)", "(<number> / 7)", "(<number> % 0.3)", "(<number> % 5)",
		"math.floor(<number>)", "math.min(<number>, <number>)", "#(<string>)", "('010' + <number>)", "(ARGV[1] - <number>)", "tonumber(tostring(<number>))",
	},
	"literal": {"1", "0", "2", "(-3)", "0.1", "2.5", "010", "0xff", "1e15", "9007199254740991", "1e-7", "123456789.125"},
	"index":   {"1", "0", "2", "3", "-1", "-2", "-9", "9", "'2'", "1.5"},
	"string": {
		"<text>", "<text>", "(<string> .. <number> .. <string>)", "tostring(<number>)", "string.sub(<string>, <index>, <index>)", "(<string>):upper()",
		"string.lower(<string>)", "string.reverse(<string>)", "string.rep(<string>, <index>)", "table.concat({<number>, <string>}, <text>)",
		"redis.sha1hex(<string>)", "string.format('%q', <string>)", "string.format('<format>', <number>)", "string.format('%-5s|%4.2s%%', 'é', <number>)",
		"string.char(string.byte(<string>, <index>, <index>))",
	},
	"text":   {"'abc'", "''", "'a,b;;c'", "'(a(b)c) 12'", "'Hello World'", "'aaab'", "' 1e2 '", "'0x1F'", `'"/\\\n'`, "ARGV[2]", "KEYS[1]", "'a]-^%'"},
	"format": {"%d", "%5d", "%-+5i|", "%05d", "%.3f", "%f", "%e", "%g", "%10.4g", "%.17g", "%s"},
	"matches": {
		"string.find(<text>, '<pattern>')", "string.find(<text>, '<pattern>', <index>)", "string.find(<text>, <text>, <index>, true)",
		"string.match(<text>, '<pattern>', <index>)", "string.gsub(<text>, '<pattern>', <replacement>)", "string.gsub(<text>, '<pattern>', <replacement>, <index>)",
		"(function() local all = {} for x, y in string.gmatch(<text>, '<pattern>') do all[#all + 1] = {x, y} end return all end)()",
	},
	"pattern":     {"<item>", "<item><item>", "^<item><item>", "<item><item>$", "(<item>)<item>", "(<item>(<item>))<item>", "(<item>)%1", "()<item>()"},
	"item":        {"<class>", "<class>", "<class>*", "<class>+", "<class>-", "<class>?", "%b()", "%f[%w]", ""},
	"class":       {"a", "b", ".", "%a", "%d", "%s", "%W", "%p", "%u", "%x", "%z", "%c", "%%", "%(", "[a-c]", "[^a,]", "[]a]", "[%d;]", "[a-]", "[^%s%]]"},
	"replacement": {"'x'", "''", "'%0%0'", "'[%1]'", "'%2'", "'%%'", "1.5", "{a = 'A', b = false}", "string.upper", "function() end"},
	"command": {
		"'get', KEYS[1]", "'set', KEYS[1], <string>", "'SET', KEYS[1], <number>", "'set', KEYS[1], 5, 'nx', 'pxat', 4102444800123", "'incr', KEYS[1]",
		"'incrby', KEYS[1], <number>", "'append', KEYS[1], <text>", "'del', KEYS[1]", "'del', KEYS[1], KEYS[1]", "'exists', KEYS[1]", "'type', KEYS[1]",
		"'pexpireat', KEYS[1], 4102444800000 + <index>", "'pexpiretime', KEYS[1]", "'persist', KEYS[1]", "'expire', KEYS[1], 0", "'mget', KEYS[1], KEYS[1]",
		"'hset', KEYS[1], 'f', <number>", "'hincrby', KEYS[1], 'f', <index>", "'hgetall', KEYS[1]", "'hmget', KEYS[1], 'f', 'g'", "'get'", "'get', {}",
	},
}

var luaNonterminal = regexp.MustCompile(`<[a-z]+>`)

// expandLua replaces the nonterminals in text by random alternatives.
func (g *generator) expandLua(text string, depth int) string {
	const maxDepth = 4
	return luaNonterminal.ReplaceAllStringFunc(text, func(nonterminal string) string {
		alternatives := luaGrammar[strings.Trim(nonterminal, "<>")]
		if depth > maxDepth {
			return g.expandLua(alternatives[0], depth+1)
		}
		return g.expandLua(g.pick(alternatives...), depth+1)
	})
}
