// Package script runs the Lua 5.1 scripts of Redis's EVAL within limits on time and memory.
//
// The interpreter is gopher-lua, which bounds neither. Compile therefore rewrites the syntax tree so that every
// operation that allocates calls a function of ours (rewrite.go), and the libraries are replaced by versions that charge
// the run's budget (budget.go) before they allocate or loop.
//
// Every run has new interpreter states. Runs share only compiled code and the libraries, which scripts see as userdata
// and so cannot modify.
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

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"
)

// chunkName is the name that Redis gives a script in error messages.
const chunkName = "user_script"

// Engine compiles and runs scripts. It is safe for concurrent use.
type Engine struct {
	env             *lua.LTable // the environment of every script; never written after NewEngine
	stringMetatable *lua.LTable
	jsonNull        *lua.LUserData

	// slots limits the runs that have exceeded the free allowance, so that expensive scripts cannot occupy all cores,
	// or multiply maxMemory by the number of clients.
	slots chan struct{}
}

// NewEngine returns an Engine.
func NewEngine() *Engine {
	e := &Engine{
		jsonNull: &lua.LUserData{Metatable: lua.LNil},
		slots:    make(chan struct{}, min(maxSlots, max(1, runtime.GOMAXPROCS(0)/2))),
	}
	e.buildEnvironment()
	return e
}

// Program is a compiled script. It is immutable.
type Program struct {
	Source   string
	ReadOnly bool // the script's shebang line has the flag no-writes
	Size     int  // estimated memory, in bytes

	proto *lua.FunctionProto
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

	// Both the rewriter and gopher-lua's compiler reject some programs with a panic.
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

	program = &Program{Source: source, Size: 2 * len(source)}
	if strings.HasPrefix(source, "#!lua") {
		shebang, rest, _ := strings.Cut(source, "\n")
		program.ReadOnly = strings.Contains(shebang, "no-writes")
		source = "\n" + rest
	}

	chunk, err := parse.Parse(strings.NewReader(source), chunkName)
	if err != nil {
		return nil, err
	}
	program.proto, err = lua.Compile(new(rewriter).block(chunk), chunkName)
	if err != nil {
		return nil, err
	}
	program.Size += trimFunction(program.proto)
	return program, nil
}

// trimFunction frees the spare capacity of a compiled function and those within it, and returns their estimated size.
// It also disables Lua 5.0's implicit table "arg", which the interpreter would allocate without charging the budget.
func trimFunction(proto *lua.FunctionProto) int {
	proto.IsVarArg &^= lua.VarArgNeedsArg
	proto.Code = slices.Clone(proto.Code)
	proto.DbgSourcePositions = slices.Clone(proto.DbgSourcePositions)

	size := 4096 + 32*len(proto.Code) + 64*(len(proto.Constants)+len(proto.DbgLocals))
	for _, inner := range proto.FunctionPrototypes {
		size += trimFunction(inner)
	}
	return size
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
	engine *Engine
	input  Input

	keys, args *lua.LTable
	random     *rand.Rand    // nil until the script calls math.random or math.randomseed
	states     []*lua.LState // one for each level of pcall that the script has reached
	depth      int           // the current level of pcall
	errorLine  int           // where the latest error was raised
}

// Run executes a script and returns its reply, which may be an error that the script has returned as a value. It fails
// if the script raises an error or exceeds a limit. The text of either kind of error is a Redis error reply.
func (e *Engine) Run(ctx context.Context, program *Program, input Input) (reply any, err error) {
	r := &run{Context: ctx, engine: e, input: input}
	r.lastCheck = time.Now()
	defer r.close()

	_, raised := r.protectedCall(newFunction(func(r *run, l *lua.LState) int {
		r.keys = toList(r, input.Keys)
		r.args = toList(r, input.Args)
		l.Push(&lua.LFunction{Env: e.env, Proto: program.proto})
		l.Call(0, 1)
		reply = r.toReply(l.Get(-1), 0)
		return 0
	}), nil)

	switch {
	case r.exceeded != nil:
		return nil, r.exceeded
	case raised == nil:
		return reply, nil
	}

	message, isReply := stringField(raised, "err")
	if !isReply {
		message = "ERR " + describe(raised)
	}
	return nil, fmt.Errorf("%.1000s script: %s, on @%s:%d.", message, Digest([]byte(program.Source)), chunkName, r.errorLine) //nolint:revive,staticcheck // the text of Redis
}

func (r *run) close() {
	for _, l := range r.states {
		l.Close()
	}
	if r.hasSlot {
		r.engine.releaseSlot()
	}
}

// protectedCall calls a Lua function, and returns its results or the error value that it has raised.
//
// Each level of protected calls has its own interpreter state, because on an error gopher-lua closes the upvalues of
// all frames in the state, including those that go on running.
func (r *run) protectedCall(function lua.LValue, args []lua.LValue) (results []lua.LValue, raised lua.LValue) {
	if r.depth == len(r.states) {
		r.states = append(r.states, r.newState())
	}
	l := r.states[r.depth]
	r.depth++
	defer func() { r.depth-- }()

	l.Push(newFunction(func(r *run, l *lua.LState) int {
		defer r.annotateError(l)
		l.Push(function)
		l.Call(push(l, args...), lua.MultRet)
		results = arguments(l)
		return 0
	}))
	if failure, failed := errors.AsType[*lua.ApiError](l.PCall(0, 0, nil)); failed {
		return nil, failure.Object
	}
	return results, nil
}

func (r *run) newState() *lua.LState {
	l := lua.NewState(lua.Options{
		SkipOpenLibs:  true,
		CallStackSize: maxCallDepth, MinimizeStackMemory: true,
		RegistrySize: 128, RegistryGrowStep: 512, RegistryMaxSize: maxStackValues,
	})
	l.SetContext(r)
	l.SetMetatable(lua.LString(""), r.engine.stringMetatable)
	return l
}

// annotateError, when deferred, records the line of an error that is being raised. It also stops gopher-lua from
// building a stack trace, which takes time and memory in proportion to the number of tail calls.
func (r *run) annotateError(l *lua.LState) {
	reason := recover()
	if reason == nil {
		return
	}

	failure, isLuaError := reason.(*lua.ApiError)
	if !isLuaError {
		failure = &lua.ApiError{Object: lua.LString(fmt.Sprint(reason))}
	}

	// Functions that are written in Go have no line, so use that of the innermost one in Lua. If that has not started,
	// a tail call has overflowed the stack, and gopher-lua has failed to report it.
	r.errorLine = -1
	for level := 0; level < maxCallDepth && r.errorLine < 0; level++ {
		if frame, exists := l.GetStack(level); exists {
			_, _ = l.GetInfo("l", frame, lua.LNil) // fails only for an unknown option
			r.errorLine = frame.CurrentLine
		}
	}
	if r.errorLine == 0 {
		failure.Object = lua.LString("stack overflow")
	}

	failure.StackTrace = "omitted"
	panic(failure)
}
