package script

import (
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

type (
	// An expression is compiled code that has one value.
	expression func(f *frame) value
	// An expressionList is compiled code that has any number of values. The caller must not modify them.
	expressionList func(f *frame) []value
)

func constant(v value) expression { return func(*frame) value { return v } }

func (c *compiler) expression(expr ast.Expr) expression {
	c.enter(expr)
	defer c.leave()

	line := expr.Line()
	switch e := expr.(type) {
	case *ast.NilExpr:
		return constant(nil)
	case *ast.TrueExpr:
		return constant(true)
	case *ast.FalseExpr:
		return constant(false)
	case *ast.StringExpr:
		return constant(e.Value)
	case *ast.NumberExpr:
		n, isNumber := parseNumber(e.Value)
		if !isNumber {
			reject(e, "malformed number")
		}
		return constant(n)
	case *ast.IdentExpr:
		if slot, found := c.resolve(e.Value); found {
			return func(f *frame) value { return *f.slots[slot] }
		}
		name := value(e.Value)
		return func(f *frame) value { return f.at(line).index(f.engine.globals, name) }
	case *ast.AttrGetExpr:
		return c.binary(e.Object, e.Key, line, (*run).index)
	case *ast.ArithmeticOpExpr:
		return c.binary(e.Lhs, e.Rhs, line, binaryOperators[e.Operator])
	case *ast.RelationalOpExpr:
		return c.binary(e.Lhs, e.Rhs, line, binaryOperators[e.Operator])
	case *ast.LogicalOpExpr:
		return c.logical(e)
	case *ast.StringConcatOpExpr:
		return c.concatenation(e)
	case *ast.UnaryMinusOpExpr:
		return c.unary(e.Expr, line, arithmetic("__unm", func(a, _ float64) float64 { return -a }))
	case *ast.UnaryNotOpExpr:
		return c.unary(e.Expr, line, func(_ *run, a, _ value) value { return !isTrue(a) })
	case *ast.UnaryLenOpExpr:
		return c.unary(e.Expr, line, lengthOf)
	case *ast.FunctionExpr:
		proto := c.function(e.ParList, e.Stmts)
		return func(f *frame) value { return f.newClosure(proto) }
	case *ast.TableExpr:
		return c.constructor(e.Fields, line)
	}

	values := c.allValues(expr)
	return func(f *frame) value { return nth(values(f), 0) }
}

// An operand is an expression whose value is used after others have been evaluated. Lua does not copy a local variable
// for that, so "n + f()" sees what f has assigned to n.
type operand struct {
	evaluate expression
	isLocal  bool
}

// operand compiles an operand. A variable that is among the assigned targets is copied, as i is in "t[i], i = 1, 2".
func (c *compiler) operand(expr ast.Expr, assigned ...ast.Expr) operand {
	name := variableName(expr)
	isLocal := slices.ContainsFunc(c.locals, func(local variable) bool { return local.name == name })
	isAssigned := slices.ContainsFunc(assigned, func(target ast.Expr) bool { return variableName(target) == name })
	return operand{evaluate: c.expression(expr), isLocal: isLocal && !isAssigned}
}

// current returns the value to use for an operand that has been evaluated earlier.
func (o operand) current(f *frame, evaluated value) value {
	if o.isLocal {
		return o.evaluate(f)
	}
	return evaluated
}

// variableName returns "" unless the expression is a variable.
func variableName(expr ast.Expr) string {
	if identifier, isVariable := expr.(*ast.IdentExpr); isVariable {
		return identifier.Value
	}
	return ""
}

func (c *compiler) unary(expr ast.Expr, line int, apply operator) expression {
	evaluate := c.expression(expr)
	return func(f *frame) value {
		a := evaluate(f)
		return apply(f.at(line), a, a)
	}
}

func (c *compiler) binary(lhs, rhs ast.Expr, line int, apply operator) expression {
	left, right := c.operand(lhs), c.expression(rhs)
	return func(f *frame) value {
		a, b := left.evaluate(f), right(f)
		return apply(f.at(line), left.current(f, a), b)
	}
}

func (c *compiler) logical(e *ast.LogicalOpExpr) expression {
	left, right := c.expression(e.Lhs), c.expression(e.Rhs)
	isOr := e.Operator == "or"
	return func(f *frame) value {
		f.step(1)
		if a := left(f); isTrue(a) == isOr {
			return a
		}
		return right(f)
	}
}

// concatenation compiles a chain of ".." as one operation, which copies each operand once.
func (c *compiler) concatenation(chain *ast.StringConcatOpExpr) expression {
	var exprs []ast.Expr
	var last ast.Expr
	for link := chain; link != nil; link, _ = last.(*ast.StringConcatOpExpr) {
		exprs = append(exprs, link.Lhs)
		last = link.Rhs
	}

	evaluate := c.firstValues(append(exprs, last))
	line := chain.Line()
	return func(f *frame) value {
		operands := evaluate(f)
		return f.at(line).concatenate(operands)
	}
}

// expressionList compiles a list in which only the last expression can have several values.
func (c *compiler) expressionList(exprs []ast.Expr) expressionList {
	last := len(exprs) - 1
	if last < 0 || !hasManyValues(exprs[last]) {
		return c.firstValues(exprs)
	}

	head := c.firstValues(exprs[:last])
	c.enter(exprs[last])
	defer c.leave()
	tail := c.allValues(exprs[last])
	return func(f *frame) []value {
		values := append(head(f), tail(f)...)
		f.checkValueCount(len(values))
		return values
	}
}

func hasManyValues(expr ast.Expr) bool {
	call, isCall := expr.(*ast.FuncCallExpr)
	dots, isDots := expr.(*ast.Comma3Expr)
	return isCall && !call.AdjustRet || isDots && !dots.AdjustRet
}

// firstValues compiles code that returns a new slice with one value for each expression.
func (c *compiler) firstValues(exprs []ast.Expr) expressionList {
	c.frameBytes += len(exprs) * valueBytes
	compiled := make([]expression, len(exprs))
	for i, expr := range exprs {
		compiled[i] = c.expression(expr)
	}

	return func(f *frame) []value {
		f.step(len(compiled) / valuesPerStep)
		values := make([]value, len(compiled))
		for i, evaluate := range compiled {
			values[i] = evaluate(f)
		}
		return values
	}
}

// allValues compiles a call or "...".
func (c *compiler) allValues(expr ast.Expr) expressionList {
	if e, isCall := expr.(*ast.FuncCallExpr); isCall {
		prepare := c.callOperands(e)
		return func(f *frame) []value { return f.callFunction(prepare(f)) }
	}

	if !c.isVariadic {
		reject(expr, "cannot use '...' outside a vararg function")
	}
	c.usesDots = true
	return func(f *frame) []value { return f.varargs }
}

// callOperands compiles the evaluation of a call's function and arguments.
func (c *compiler) callOperands(e *ast.FuncCallExpr) func(*frame) (*function, []value) {
	arguments := c.expressionList(e.Args)
	line := e.Line()
	if e.Receiver != nil {
		receiver, name := c.expression(e.Receiver), e.Method
		return func(f *frame) (*function, []value) {
			self := receiver(f)
			callee := f.at(line).index(self, name)
			args := append(list(self), arguments(f)...)
			return f.at(line).resolveCallee(callee, args, name)
		}
	}

	evaluate, name := c.expression(e.Func), calleeName(e.Func)
	return func(f *frame) (*function, []value) {
		callee, args := evaluate(f), arguments(f)
		return f.at(line).resolveCallee(callee, args, name)
	}
}

// calleeName returns a name such as "redis.setresp" for error messages, or "".
func calleeName(expr ast.Expr) string {
	if field, isField := expr.(*ast.AttrGetExpr); isField {
		if key, isConstant := field.Key.(*ast.StringExpr); isConstant {
			return variableName(field.Object) + "." + key.Value
		}
	}
	return variableName(expr)
}

// constructor compiles a table constructor. Like Lua, it stores the items without a key in groups, which decides
// whether such an item or a field with the same index prevails.
func (c *compiler) constructor(fields []*ast.Field, line int) expression {
	const groupSize = 50
	var open []ast.Expr // a final call or "..."
	if last := len(fields) - 1; last >= 0 && fields[last].Key == nil && hasManyValues(fields[last].Value) {
		open = append(open, fields[last].Value)
		fields = fields[:last]
	}
	tail := c.expressionList(open)

	keys, values := make([]operand, len(fields)), make([]expression, len(fields))
	keyCount := 0
	for i, field := range fields {
		if field.Key != nil {
			keys[i] = c.operand(field.Key)
			keyCount++
		}
		values[i] = c.expression(field.Value)
	}

	return func(f *frame) value {
		t := f.newTable(len(values)-keyCount, keyCount)
		var group []value
		stored := 0
		for i, key := range keys {
			if key.evaluate != nil {
				k, v := key.evaluate(f), values[i](f)
				f.at(line).rawSet(t, key.current(f, k), v)
				continue
			}
			group = append(group, values[i](f))
			if len(group) == groupSize {
				stored += f.setElements(t, stored, group)
				group = group[:0]
			}
		}
		f.setElements(t, stored, append(group, tail(f)...))
		return t
	}
}
