package script

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"unicode/utf8"

	"github.com/hengedb/henge/internal/testutil/must"
)

// The semantics of scripts are tested against Redis, in package redis.

// evaluate runs a script whose redis.call returns its last argument.
func evaluate(ctx context.Context, e *Engine, source string, args ...string) (any, error) {
	program, err := e.Compile(ctx, source)
	if err != nil {
		return nil, err
	}

	input := Input{Call: func(args [][]byte) (any, int) { return args[len(args)-1], 0 }}
	for _, arg := range args {
		input.Args = append(input.Args, []byte(arg))
	}
	return e.Run(ctx, program, input)
}

func TestRun_NoAccessToHost(t *testing.T) {
	e := NewEngine()
	for name := range strings.FieldsSeq(`io os debug package coroutine channel require module dofile loadfile load loadstring
		getfenv setfenv newproxy collectgarbage print _printregs`) {
		if _, err := evaluate(t.Context(), e, "return "+name); !strings.Contains(fmt.Sprint(err), "nonexistent global variable") {
			t.Errorf("%s: got the error %v", name, err)
		}
	}
}

// Concurrent scripts cannot change anything that they share, or that a later script sees.
func TestRun_NoSharedState(t *testing.T) {
	e := NewEngine()
	var scripts sync.WaitGroup
	for _, source := range []string{
		"x = 1", "_G.x = 1", "redis = 1", "string.x = 1", "string.len = nil", "function math.x() end", "rawset(_G, 'x', 1)",
		"table.insert(string, 1)", "setmetatable(string, {})", "setmetatable('', {})", "setmetatable(cjson.null, {})",
		"getmetatable('').__index.x = 1", "getmetatable(string).__index.x = 1", "string.__index.x = 1", "('').__index.x = 1",
		"setmetatable({}, {__newindex = string}).x = 1", "getmetatable('').x = 1", "getmetatable(_G).__index = nil",
	} {
		scripts.Go(func() {
			if _, err := evaluate(t.Context(), e, source); !strings.HasPrefix(fmt.Sprint(err), "ERR user_script:1: ") {
				t.Errorf("%s: got the error %v", source, err)
			}
		})
	}
	scripts.Wait()

	const probe = "local was = {#ARGV, #KEYS, (pcall(function() return x end)), string.x or math.x or ('a'):len()} ARGV[1], KEYS[1] = 1, 1 return was"
	program := must.Get(e.Compile(t.Context(), probe))(t)
	for range 2 {
		if got := must.Get(e.Run(t.Context(), program, Input{}))(t); !reflect.DeepEqual(got, []any{0, 0, nil, 1}) {
			t.Errorf("a later script sees %v", got)
		}
	}
}

// While expensive scripts occupy all slots, a cheap one still runs, and another expensive one is rejected.
func TestRun_CheapScriptNeedsNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := NewEngine()
		const expensive = "for i = 1, 1e5 do end return redis.call('wait')"
		program := must.Get(e.Compile(t.Context(), expensive))(t)

		release := make(chan struct{})
		wait := func([][]byte) (any, int) {
			<-release
			return nil, 0
		}
		var holders sync.WaitGroup
		for range cap(e.slots) {
			holders.Go(func() {
				if _, err := e.Run(t.Context(), program, Input{Call: wait}); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()

		must.Get(evaluate(t.Context(), e, "return {redis.call('incr', 'k'), pcall(tonumber, '1')}"))(t)
		if _, err := evaluate(t.Context(), e, expensive); !errors.Is(err, errBusy) {
			t.Errorf("got the error %v, want %v", err, errBusy)
		}

		close(release)
		holders.Wait()
		must.Get(evaluate(t.Context(), e, expensive))(t)
	})
}

func TestRun_ContextCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := evaluate(ctx, NewEngine(), "return 1"); !errors.Is(err, context.Canceled) {
		t.Errorf("got the error %v", err)
	}
}

// A sparse key costs one entry however it is stored, and a queue is not rehashed for every key.
func TestRun_SparseTablesAreCheap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, source := range []string{
			"local t = {} for id = 6e7, 1, -2000 do t[id] = 1 end return t[6e7]",
			"return ({[6e7] = 1})[6e7]",
			"return rawset({}, 6e7, 1)[6e7]",
			"local t = {} table.insert(t, 6e7, 1) return t[6e7]",
			"local t = {} setmetatable({}, {__newindex = t})[6e7] = 1 return t[6e7]",
			"local t = {} for i = 1, 5e4 do t[i] = 1 t[i - 1023] = nil end return t[5e4]",
		} {
			if got, err := evaluate(t.Context(), NewEngine(), source); got != 1 {
				t.Errorf("%s: got %v and the error %v, want 1", source, got, err)
			}
		}
	})
}

func TestRun_ErrorNamesMissingFunction(t *testing.T) {
	for _, name := range []string{"redis.setresp", "redis.set_repl", "table.foreach"} {
		if _, err := evaluate(t.Context(), NewEngine(), name+"(2)"); !strings.Contains(fmt.Sprint(err), "'"+name+"'") {
			t.Errorf("%s: got the error %v", name, err)
		}
	}
}

// No source makes Compile or Run panic, or keeps a slot.
func FuzzRun(f *testing.F) {
	f.Add("local t = {1, x = 2, ...} for k, v in pairs(t) do t[k] = function() return v .. k end break end return #t % 2")
	f.Add("#!lua flags=no-writes\nreturn {pcall(redis.call, 'get', KEYS[1])}")
	e := NewEngine()
	f.Fuzz(func(t *testing.T, source string) {
		if _, err := evaluate(t.Context(), e, source); len(e.slots) > 0 {
			t.Fatalf("a slot is still in use after the error %v", err)
		}
	})
}

// Matching any pattern is safe, and replacing each match by itself changes nothing.
func FuzzPattern(f *testing.F) {
	f.Add("a(b)c 12", "^(%a+)%b()[^%d-]-%f[%d]()(.)%3?$")
	f.Add("]", "[]")
	e := NewEngine()
	f.Fuzz(func(t *testing.T, subject, pattern string) {
		got, err := evaluate(t.Context(), e, "string.find(ARGV[1], ARGV[2]) return (string.gsub(ARGV[1], ARGV[2], '%0'))", subject, pattern)
		if err == nil && !reflect.DeepEqual(got, []byte(subject)) {
			t.Errorf("got %q", got)
		}
	})
}

func FuzzFormat(f *testing.F) {
	f.Add("%-5.2s %% %q %#x", "12.5")
	e := NewEngine()
	f.Fuzz(func(t *testing.T, format, arg string) {
		_, err := evaluate(t.Context(), e, "return string.format(ARGV[1], ARGV[2], ARGV[2], ARGV[2])", format, arg)
		if err != nil && !strings.HasPrefix(err.Error(), "ERR ") {
			t.Errorf("the error %q is not a Redis reply", err)
		}
	})
}

// What cjson decodes it encodes as valid JSON, and it decodes a string as encoding/json does.
func FuzzJSON(f *testing.F) {
	f.Add(`{"a": [1, -2e1, true, null, {}], "b": "\u00e9"}`)
	f.Add(`"\ud83d\ude00\n\/"`)
	e := NewEngine()
	f.Fuzz(func(t *testing.T, text string) {
		reply, err := evaluate(t.Context(), e, "return cjson.encode(cjson.decode(ARGV[1]))", text)
		encoded, _ := reply.([]byte)
		if err != nil || !utf8.ValidString(text) {
			return
		}

		var got, want any
		must.Do(t, json.Unmarshal(encoded, &got))
		if _, isString := got.(string); isString && json.Unmarshal([]byte(text), &want) == nil && got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func BenchmarkRun_Limiter(b *testing.B) {
	e := NewEngine()
	program := must.Get(e.Compile(b.Context(), `
		local count = redis.call('incrby', KEYS[1], ARGV[1])
		if count == 1 then redis.call('pexpire', KEYS[1], ARGV[2]) end
		return {count, redis.call('pttl', KEYS[1])}`))(b)
	input := Input{Keys: [][]byte{[]byte("k")}, Args: [][]byte{[]byte("1"), []byte("60000")}, Call: func([][]byte) (any, int) { return 2, 0 }}

	b.ReportAllocs()
	for b.Loop() {
		must.Get(e.Run(b.Context(), program, input))(b)
	}
}
