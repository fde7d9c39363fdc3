package script

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/internal/testutil/must"
)

// underMemoryCap reports whether the kernel limits this process's memory. Otherwise it runs the test again in a child
// process that has the limit, where a script that escapes its budget crashes the Go runtime.
func underMemoryCap(t *testing.T) bool {
	t.Helper()
	const variable, limit = "HENGE_TEST_MEMORY_CAP", 384 << 20
	if info, _ := debug.ReadBuildInfo(); slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("skipped: the race detector needs more memory than the cap")
	}

	if os.Getenv(variable) != "" {
		must.Do(t, syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: limit, Max: limit}))
		return true
	}

	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"=1", "GOMAXPROCS=2", "GOGC=100", "GOMEMLIMIT=128MiB")
	output, err := child.CombinedOutput()
	t.Logf("%.8000s", output)
	must.Do(t, err)
	return false
}

// In virtual time the time limit never applies, so each script must be stopped by a deterministic limit.
func TestRun_Limits(t *testing.T) {
	must.SkipUnlessLong(t)
	if !underMemoryCap(t) {
		return
	}

	const steps, memory = "limit of 5000000 steps", "memory limit"
	const megabyte = "local s = string.rep('x', 1e6) "
	keepAll := func(value string) string { return "local t = {} for i = 1, 1e9 do t[i] = " + value + " end" }
	for _, test := range []struct{ name, source, want string }{
		{"source", strings.Repeat(" ", MaxSourceBytes+1), "the limit is 32768"},
		{"nested constructors", "return " + strings.Repeat("{", 16000) + strings.Repeat("}", 16000), "syntax levels"},
		{"nested blocks", strings.Repeat("do ", 4000) + strings.Repeat("end ", 4000), "syntax levels"},
		{"long sum", "return 1" + strings.Repeat("+1", 16000), "syntax levels"},
		{"variables", strings.Repeat("local a ", 2000), "255 local variables"},
		{"nested calls", strings.Repeat("f(", 9000) + strings.Repeat(")", 9000), "syntax levels"},
		{"goto", "::again:: goto again", "no goto"},

		{"loop", "while true do end", steps},
		{"loop in pcall", "while true do pcall(function() while true do end end) end", steps},
		{"loop in handler", "while true do xpcall(error, function() while true do end end) end", steps},
		{"errors in pcall", "while true do pcall(error) end", steps},
		{"tail calls", "local function f() return f() end f()", steps},
		{"commands", "while true do redis.call('') end", steps},
		{"backtracking", "string.find(string.rep('a', 99), string.rep('a*', 30) .. 'b')", steps},
		{"plain search", megabyte + "string.find(s .. s, s .. 'y', 1, true)", steps},
		{"balanced search", megabyte + "string.find(s, '%bxy')", steps},
		{"insert far below", "table.insert({}, -1e15, 1)", steps},

		{"recursion", "local function f() return 1 + f() end f()", "stack overflow"},
		{"recursion in metamethod", "return setmetatable({}, {__index = function(t, k) return (t[k]) end}).x", "stack overflow"},
		{"recursion in gsub", "local function f() string.gsub('a', 'a', f) end f()", "stack overflow"},
		{"recursion in pcall", "local function f() error(select(2, pcall(f)), 0) end f()", "stack overflow"},
		{"growing arguments", "local function f(...) return f(1, ...) end f(unpack({}, 1, 8000))", "overflow"},
		{"unpack", "unpack({}, 1, 1e9)", "overflow"},
		{"byte", megabyte + "s:byte(1, -1)", "overflow"},
		{"deep pattern", "string.find(string.rep('a', 1e5), string.rep('a?', 1e5))", "too complex"},
		{"deep JSON input", "cjson.decode(string.rep('[', 1e6))", "too many nested"},
		{"cyclic JSON output", "local t = {} t[1] = t cjson.encode(t)", "excessive nesting"},
		{"cyclic reply", "local t = {} t[1] = t return t", "nested more than"},

		{"rep", "string.rep('x', 1e10)", memory},
		{"rep overflow", "string.rep('xxxx', 2^62)", memory},
		{"rep in pcall", "pcall(string.rep, 'x', 1e10) return 1", memory},
		{"doubling", "local s = 'x' while true do s = s .. s end", memory},
		{"array", keepAll("i"), memory},
		{"hash", "local t = {} for i = 1, 1e9 do t[-i] = i end", memory},
		{"insert", "local t = {} while true do table.insert(t, 1) end", memory},
		{"sparse keys", "local t = {} for i = 1, 1e9 do t[i * 1000] = i end", memory},
		{"nested expressions in recursion", "local function f() return " + strings.Repeat("not ", 190) + "f() end f()", memory},
		{"arguments in recursion", "local function f(...) f(...) end f(unpack({}, 1, 8000))", memory},
		{"pending arguments in recursion", "local function f() f(" + strings.Repeat("1,", 8000) + "f()) end f()", memory},
		{"implicit argument tables", "local function f(...) return arg end " + keepAll("f(unpack({}, 1, 7000))"), memory},
		{"linked tables", "local t while true do t = {t} t.x = 1 end", memory},
		{"tables of nils", keepAll("{unpack({}, 1, 7000)}"), memory},
		{"closures", "local f while true do local g = f f = function() return g end end", memory},
		{"local functions", "local f while true do local g = f local function h() return g end f = h end", memory},
		{"table.concat", megabyte + "local t = {} for i = 1, 9999 do t[i] = s end table.concat(t)", memory},
		{"format width", "string.format('%999999999d', 1)", "invalid option, width"},
		{"format", megabyte + keepAll("string.format('%s%q', s, s)"), memory},
		{"gsub", megabyte + "string.gsub(s, '.', s)", memory},
		{"upper", megabyte + keepAll("s:upper()"), memory},
		{"error messages", megabyte + keepAll("select(2, pcall(function() error(s) end))"), memory},
		{"command replies", megabyte + keepAll("redis.call('get', s)"), memory},
		{"JSON input", "cjson.decode('[' .. string.rep('{},', 1e6) .. '1]')", memory},
		{"JSON output", megabyte + "local t = {s} for i = 1, 50 do t = {t, t} end cjson.encode(t)", memory},
		{"exponential reply", "local t = {} for i = 1, 50 do t = {t, t} end return t", memory},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if _, err := evaluate(t.Context(), NewEngine(), test.source); !strings.Contains(fmt.Sprint(err), test.want) {
					t.Errorf("got the error %.200v, want %q", err, test.want)
				}
			})
		})
	}
}

// Instructions whose cost depends on their operands would take hours to reach maxSteps.
func TestRun_TimeLimit(t *testing.T) {
	must.SkipUnlessLong(t)
	if !underMemoryCap(t) {
		return
	}

	_, err := evaluate(t.Context(), NewEngine(), "local a, b = string.rep('x', 1e6), string.rep('x', 1e6) while a <= b do end")
	if !errors.Is(err, errTime) {
		t.Errorf("got the error %v, want %v", err, errTime)
	}
}
