package script

import (
	"cmp"
	"fmt"
	"slices"
)

// A function is a Lua function value: a builtin, or else a closure.
type function struct {
	builtin  builtin
	proto    *prototype
	upvalues []*value // in the order of proto.imports
}

// A frame is one call of a closure.
type frame struct {
	*run
	slots   []*value // closures share a variable by copying its pointer
	varargs []value

	results    []value
	tailCallee *function // if it is set, results are its arguments
}

// bind creates new variables in consecutive slots, so that the closures of each iteration of a loop have their own.
func (f *frame) bind(slot, count int, values []value) {
	f.step(count / valuesPerStep)
	for i := range count {
		f.slots[slot+i] = new(nth(values, i))
	}
}

func (f *frame) newClosure(proto *prototype) *function {
	f.allocate(2+len(proto.imports), variableBytes)
	closure := &function{proto: proto, upvalues: make([]*value, len(proto.imports))}
	for i, imported := range proto.imports {
		closure.upvalues[i] = f.slots[imported.outer]
	}
	return closure
}

// callStack is the part of a run that a return or a caught error restores.
type callStack struct {
	line       int   // of the current operation; 0 in a builtin
	callers    []int // the line of each call in progress, with the innermost last; 0 if a tail call has replaced it
	stackBytes int
}

// at charges for an operation on the given line of the script. Its operands must have been evaluated already.
func (r *run) at(line int) *run {
	r.line = line
	r.step(1)
	return r
}

// invoke calls any value.
func (r *run) invoke(callee value, args ...value) []value {
	return r.callFunction(r.resolveCallee(callee, args, ""))
}

// callForValue calls any value and returns its first result.
func (r *run) callForValue(callee value, args ...value) value {
	return nth(r.invoke(callee, args...), 0)
}

// resolveCallee applies the metamethod __call. The name, which may be empty, is for the error message.
func (r *run) resolveCallee(callee value, args []value, name string) (*function, []value) {
	if fn, isFunction := callee.(*function); isFunction {
		return fn, args
	}
	handler, isFunction := r.metamethod(callee, "__call").(*function)
	if !isFunction {
		r.failf("attempt to call '%.100s' (a %s value)", cmp.Or(name, "?"), typeName(callee))
	}
	return handler, append(list(callee), args...)
}

func (r *run) callFunction(fn *function, args []value) (results []value) {
	depth := len(r.callers)
	if depth == maxCallDepth {
		r.failf("stack overflow")
	}
	line, stackBytes := r.line, r.stackBytes
	r.callers = append(r.callers, line)

	if fn.builtin != nil {
		r.at(0).growStack(len(args) * valueBytes)
		results = fn.builtin(call{r, args})
	} else {
		results = r.callClosure(fn, args)
	}

	r.callStack = callStack{line, r.callers[:depth], stackBytes}
	return results
}

// callClosure runs a closure, and those that replace it by tail calls.
func (r *run) callClosure(fn *function, args []value) []value {
	for base := r.stackBytes; ; r.stackBytes = base {
		f := r.newFrame(fn, args)
		fn.proto.body(f)
		fn, args = f.tailCallee, f.results

		switch {
		case fn == nil:
			return f.results
		case fn.builtin != nil: // its errors need this function's line
			return r.callFunction(fn, args)
		}
		r.callers[len(r.callers)-1] = 0
	}
}

func (r *run) newFrame(fn *function, args []value) *frame {
	proto := fn.proto
	r.step(proto.slots / valuesPerStep)
	r.growStack(proto.frameBytes + len(args)*valueBytes)

	// The slot after the parameters belongs to "arg", if the function has that variable.
	f := &frame{run: r, slots: make([]*value, proto.slots+1), varargs: args[min(proto.params, len(args)):]}
	f.bind(0, proto.params, args)
	if proto.isVariadic {
		f.bind(proto.params, 1, nil)
	}
	if proto.needsArgTable {
		arg := r.tableWithField("n", len(f.varargs))
		r.setElements(arg, 0, f.varargs)
		*f.slots[proto.params] = arg
	}

	for i, imported := range proto.imports {
		f.slots[imported.inner] = fn.upvalues[i]
	}
	return f
}

// A luaError is the panic with which a script raises an error.
type luaError struct {
	value value
	line  int
}

// raise raises an error on the line of the innermost closure.
func (r *run) raise(v value) {
	line := r.line
	for _, caller := range slices.Backward(r.callers) {
		line = cmp.Or(line, caller)
	}
	panic(&luaError{v, line})
}

// failf raises a message that begins with the position of the current operation, or of the current builtin's call.
func (r *run) failf(format string, args ...any) {
	r.raise(position(cmp.Or(r.line, r.callerLine(1))) + fmt.Sprintf(format, args...))
}

// callerLine returns the line that has called the current function if level is 1, and so on. It is 0 if there is none.
func (r *run) callerLine(level int) int { return nth(r.callers, len(r.callers)-level) }

func position(line int) string {
	if line == 0 {
		return ""
	}
	return fmt.Sprintf("%s:%d: ", chunkName, line)
}

// protectedCall calls a value, and returns its results or the error that it has raised. An exceeded limit passes through.
func (r *run) protectedCall(callee value, args ...value) (results []value, raised *luaError) {
	saved := r.callStack
	defer func() {
		if r.exceeded != nil {
			return
		}
		switch reason := recover().(type) {
		case nil:
		case *luaError:
			const unwindSteps = 1000
			r.step(unwindSteps)
			r.allocate(len(describe(reason.value)), 1)
			r.callStack = saved
			raised = reason
		default:
			panic(reason)
		}
	}()
	return r.invoke(callee, args...), nil
}
