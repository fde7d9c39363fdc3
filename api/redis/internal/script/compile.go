package script

import (
	"fmt"
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

// A compiler turns the syntax tree of one function into Go closures. It panics to reject a script.
type compiler struct {
	*prototype
	program *Program
	parent  *compiler // of the enclosing function

	locals   []variable     // those in scope, with the innermost last
	upvalues map[string]int // the slots of the enclosing functions' variables that this function uses
	loops    int            // the loops around the current node
	depth    int            // the nesting of the current node within the script
	maxDepth int

	usesDots, usesArg bool
}

type variable struct {
	name string
	slot int
}

// A prototype is a compiled function. Each of its parameters, local variables and upvalues has its own slot in the
// frame, and the parameters come first.
type prototype struct {
	body          statement
	params, slots int
	imports       []upvalue
	isVariadic    bool
	needsArgTable bool // the function reads its extra arguments from the table "arg", as in Lua 5.0
	frameBytes    int  // an upper estimate of a call's memory, including the Go stack
}

// An upvalue connects a slot of a function to one of the enclosing function.
type upvalue struct{ outer, inner int }

func reject(node ast.PositionHolder, reason string) {
	panic(fmt.Sprintf("%s:%d: %s", chunkName, node.Line(), reason))
}

func (c *compiler) enter(node ast.PositionHolder) {
	c.program.Size += nodeBytes
	c.depth++
	c.maxDepth = max(c.maxDepth, c.depth)
	if c.depth > maxNesting {
		reject(node, "chunk has too many syntax levels")
	}
	if max(len(c.locals), len(c.imports)) > maxVariables {
		reject(node, fmt.Sprintf("a function has more than %d local variables or upvalues", maxVariables))
	}
}

func (c *compiler) leave() { c.depth-- }

// declare brings variables into scope, in consecutive slots, and returns the first slot.
func (c *compiler) declare(names ...string) int {
	for _, name := range names {
		c.locals = append(c.locals, variable{name, c.slots})
		c.slots++
	}
	return c.slots - len(names)
}

// closeScope ends the scope of all but the first count local variables.
func (c *compiler) closeScope(count int) { c.locals = c.locals[:count] }

// resolve returns the slot of a local variable or an upvalue. It reports false for a global variable.
func (c *compiler) resolve(name string) (slot int, found bool) {
	for _, local := range slices.Backward(c.locals) {
		if local.name == name {
			c.usesArg = c.usesArg || local == variable{"arg", c.params}
			return local.slot, true
		}
	}
	if slot, found := c.upvalues[name]; found || c.parent == nil {
		return slot, found
	}

	outer, found := c.parent.resolve(name)
	if found {
		c.upvalues[name] = c.slots
		c.imports = append(c.imports, upvalue{outer: outer, inner: c.slots})
		c.slots++
		c.program.Size += valueBytes
	}
	return c.upvalues[name], found
}

// function compiles a function that is defined at the current node, or the whole script if c has no function itself.
func (c *compiler) function(params *ast.ParList, body []ast.Stmt) *prototype {
	proto := &prototype{params: len(params.Names), isVariadic: params.HasVargs}
	inner := &compiler{prototype: proto, program: c.program, parent: c, upvalues: map[string]int{}, depth: c.depth, maxDepth: c.depth}
	inner.declare(params.Names...)
	hasArg := proto.isVariadic && c.prototype != nil
	if hasArg {
		inner.declare("arg")
	}

	proto.body = inner.block(body)
	proto.needsArgTable = hasArg && inner.usesArg && !inner.usesDots
	proto.frameBytes += proto.slots*variableBytes + (inner.maxDepth-c.depth)*nestingBytes
	return proto
}
