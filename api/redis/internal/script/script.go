// Package script runs the Lua 5.1 scripts of Redis's EVAL within limits on time and memory.
//
// Compile parses a script with gopher-lua's parser, and turns each node of the syntax tree into a Go closure
// (compile.go). Those closures and the libraries charge the run's budget (budget.go) before they allocate or loop.
// gopher-lua's own interpreter is not used, because it bounds neither time nor memory, compiles some valid programs
// incorrectly, and stores a table with one large index as an array.
//
// Runs share only compiled code and the libraries, which are read-only tables.
package script

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// chunkName is the name that Redis gives a script in error messages.
const chunkName = "user_script"

// Engine compiles and runs scripts. It is safe for concurrent use.
type Engine struct {
	globals, stringMetatable *table // never written after NewEngine

	// slots limits the runs that have exceeded the free allowance, so that expensive scripts cannot occupy all cores,
	// or multiply maxMemory by the number of clients.
	slots chan struct{}
}

// NewEngine returns an Engine.
func NewEngine() *Engine {
	e := &Engine{slots: make(chan struct{}, min(maxSlots, max(1, runtime.GOMAXPROCS(0)/2)))}
	e.buildEnvironment()
	return e
}

// Program is a compiled script. It is immutable.
type Program struct {
	Source   string
	ReadOnly bool // the script's shebang line has the flag no-writes
	Size     int  // estimated memory, in bytes

	main *function
}

// Digest returns the SHA-1 of data in hexadecimal, by which Redis identifies a script.
func Digest(data []byte) string {
	sum := sha1.Sum(data)
	return hex.EncodeToString(sum[:])
}

// Compile compiles a script. The text of an error is a Redis error reply.
func (e *Engine) Compile(ctx context.Context, source string) (program *Program, err error) {
	if len(source) > MaxSourceBytes {
		return nil, fmt.Errorf("ERR the script has %d bytes; the limit is %d", len(source), MaxSourceBytes)
	}
	if len(source) > freeSourceBytes {
		if err := e.acquireSlot(ctx); err != nil {
			return nil, err
		}
		defer e.releaseSlot()
	}

	flags, code, err := cutShebang(source)
	if err != nil {
		return nil, err
	}

	// The parser returns its errors, and the compiler panics with them.
	defer func() {
		reason := recover()
		if reason == nil && err == nil {
			return
		}
		if reason == nil {
			reason = err
		}
		program = nil
		err = fmt.Errorf("ERR Error compiling script (new function): %.300s", strings.TrimSpace(fmt.Sprint(reason)))
	}()

	chunk, err := parse.Parse(strings.NewReader(code), chunkName)
	if err != nil {
		return nil, err
	}

	const overheadBytes = 4096
	program = &Program{Source: source, ReadOnly: slices.Contains(flags, "no-writes"), Size: overheadBytes + 2*len(source)}
	program.main = &function{proto: (&compiler{program: program}).function(&ast.ParList{HasVargs: true}, chunk)}
	return program, nil
}

// cutShebang splits a script into the flags of a first line such as "#!lua flags=no-writes", and the code. Only that
// flag has an effect, because the others concern Redis's eviction, replicas and hash slots.
func cutShebang(source string) (flags []string, code string, err error) {
	if !strings.HasPrefix(source, "#!") {
		return nil, source, nil
	}
	line, _, hasCode := strings.Cut(source, "\n")
	words := strings.Fields(line)
	switch {
	case !hasCode:
		return nil, "", errors.New("ERR Invalid script shebang")
	case words[0] != "#!lua":
		return nil, "", fmt.Errorf("ERR Unexpected engine in script shebang: %.100s", words[0])
	}

	for _, option := range words[1:] {
		names, isFlags := strings.CutPrefix(option, "flags=")
		if !isFlags {
			return nil, "", fmt.Errorf("ERR Unknown lua shebang option: %.100s", option)
		}
		if names := strings.Trim(names, `"'`); names != "" {
			flags = append(flags, strings.Split(names, ",")...)
		}
	}
	for _, flag := range flags {
		if !slices.Contains([]string{"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}, flag) {
			return nil, "", fmt.Errorf("ERR Unexpected flag in script shebang: %.100s", flag)
		}
	}
	return flags, source[len(line):], nil
}

// Input is what one run of a script can access.
type Input struct {
	Keys, Args [][]byte
	// Call implements redis.call. It receives the command's name and arguments, and returns a reply of a type that
	// resp.Encode accepts. It also returns the bytes that the command has processed, which count as running time.
	Call func(args [][]byte) (reply any, work int)
}

// run is the state of one execution of a script.
type run struct {
	context.Context
	budget
	callStack
	engine *Engine
	input  Input

	keys, argv *table
	random     *rand.Rand // nil until the script calls math.random or math.randomseed
}

// Run executes a script and returns its reply, which may be an error that the script has returned as a value. It fails
// if the script raises an error or exceeds a limit. The text of either kind of error is a Redis error reply.
func (e *Engine) Run(ctx context.Context, program *Program, input Input) (reply any, err error) {
	r := &run{Context: ctx, engine: e, input: input}
	r.lastCheck = time.Now()
	defer func() {
		if r.hasSlot {
			e.releaseSlot()
		}
		if r.exceeded != nil && recover() != nil {
			err = r.exceeded
		}
	}()

	r.keys = toList(r, input.Keys)
	r.argv = toList(r, input.Args)
	results, raised := r.protectedCall(program.main)
	if raised == nil {
		return r.toReply(nth(results, 0), 0), nil
	}

	message, isReply := stringField(raised.value, "err")
	if !isReply {
		message = "ERR " + describe(raised.value)
	}
	return nil, fmt.Errorf("%.1000s script: %s, on @%s:%d.", message, Digest([]byte(program.Source)), chunkName, raised.line) //nolint:revive,staticcheck // the text of Redis
}
