package script

import (
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

// A statement is compiled code that reports where execution continues.
type statement func(f *frame) flow

type flow int

const (
	flowNext flow = iota
	flowBreak
	flowReturn // frame.results is set
)

// afterLoop returns the flow of a loop whose body has ended it with the flow w.
func (w flow) afterLoop() flow {
	if w == flowBreak {
		return flowNext
	}
	return w
}

func (c *compiler) block(stmts []ast.Stmt) statement {
	defer c.closeScope(len(c.locals))
	var compiled []statement
	for _, stmt := range stmts {
		compiled = append(compiled, c.statement(stmt))
	}

	return func(f *frame) flow {
		f.step(max(1, len(compiled)))
		for _, execute := range compiled {
			if next := execute(f); next != flowNext {
				return next
			}
		}
		return flowNext
	}
}

func (c *compiler) statement(stmt ast.Stmt) statement {
	c.enter(stmt)
	defer c.leave()

	switch s := stmt.(type) {
	case *ast.LocalAssignStmt:
		return c.declaration(s)
	case *ast.AssignStmt:
		return c.assignment(s.Lhs, s.Rhs, s.Line())
	case *ast.FuncDefStmt:
		target := s.Name.Func
		if target == nil {
			target = &ast.AttrGetExpr{Object: s.Name.Receiver, Key: &ast.StringExpr{Value: s.Name.Method}}
			s.Func.ParList.Names = slices.Insert(s.Func.ParList.Names, 0, "self")
		}
		return c.assignment([]ast.Expr{target}, []ast.Expr{s.Func}, s.Line())
	case *ast.FuncCallStmt:
		evaluate := c.expression(s.Expr)
		return func(f *frame) flow {
			evaluate(f)
			return flowNext
		}
	case *ast.DoBlockStmt:
		return c.block(s.Stmts)
	case *ast.IfStmt:
		condition, then, otherwise := c.expression(s.Condition), c.block(s.Then), c.block(s.Else)
		return func(f *frame) flow {
			if isTrue(condition(f)) {
				return then(f)
			}
			return otherwise(f)
		}
	case *ast.WhileStmt:
		return c.whileLoop(s.Condition, s.Stmts)
	case *ast.RepeatStmt: // the condition is in the scope of the body's variables
		until := &ast.IfStmt{Condition: s.Condition, Then: []ast.Stmt{&ast.BreakStmt{}}}
		return c.whileLoop(&ast.TrueExpr{}, append(s.Stmts, until))
	case *ast.NumberForStmt:
		return c.numericFor(s)
	case *ast.GenericForStmt:
		return c.genericFor(s)
	case *ast.ReturnStmt:
		return c.returnStatement(s.Exprs)
	case *ast.BreakStmt:
		if c.loops == 0 {
			reject(s, "no loop to break")
		}
		return func(*frame) flow { return flowBreak }
	}
	reject(stmt, "Lua 5.1 has no goto")
	return nil
}

func (c *compiler) declaration(s *ast.LocalAssignStmt) statement {
	// "local function f" can refer to itself, unlike "local f = function". The syntax tree distinguishes them only in
	// that the former has a last line.
	if s.LastLine() != 0 {
		slot := c.declare(s.Names...)
		closure := c.expression(s.Exprs[0])
		return func(f *frame) flow {
			f.bind(slot, 1, nil)
			*f.slots[slot] = closure(f)
			return flowNext
		}
	}

	values := c.expressionList(s.Exprs)
	slot, count := c.declare(s.Names...), len(s.Names)
	return func(f *frame) flow {
		f.bind(slot, count, values(f))
		return flowNext
	}
}

// A target is the left side of an assignment: a field, or else the variable in a slot.
type target struct {
	object, key operand
	slot        int
}

// assignment evaluates the targets' tables and keys from left to right, then the values, and assigns from right to left.
func (c *compiler) assignment(left, right []ast.Expr, line int) statement {
	if len(left) > maxVariables {
		reject(left[0], "too many variables in an assignment")
	}
	targets := make([]target, len(left))
	for i, expr := range left {
		targets[i] = c.target(expr, left[i+1:])
	}
	evaluate := c.expressionList(right)
	c.frameBytes += 3 * len(targets) * valueBytes

	return func(f *frame) flow {
		fields := make([]struct{ object, key, v value }, len(targets))
		for i, t := range targets {
			if t.object.evaluate != nil {
				fields[i].object = t.object.evaluate(f)
				fields[i].key = t.key.evaluate(f)
			}
		}

		// Drop surplus values before a metamethod can recurse, because frameBytes does not cover them.
		values := evaluate(f)
		for i := range fields {
			fields[i].v = nth(values, i)
		}

		for i, t := range slices.Backward(targets) {
			if t.object.evaluate != nil {
				f.at(line).assignField(t.object.current(f, fields[i].object), t.key.current(f, fields[i].key), fields[i].v)
			} else {
				*f.slots[t.slot] = fields[i].v
			}
		}
		return flowNext
	}
}

// target compiles one target of an assignment, which is followed by the targets in later.
func (c *compiler) target(expr ast.Expr, later []ast.Expr) target {
	if field, isField := expr.(*ast.AttrGetExpr); isField {
		return target{object: c.operand(field.Object, later...), key: c.operand(field.Key, later...)}
	}
	if slot, found := c.resolve(variableName(expr)); found {
		return target{slot: slot}
	}
	globals := func(f *frame) value { return f.engine.globals }
	return target{object: operand{evaluate: globals}, key: operand{evaluate: constant(variableName(expr))}}
}

// loopBody compiles the body of a loop with the given variables, and also returns the slot of the first.
func (c *compiler) loopBody(stmts []ast.Stmt, names ...string) (body statement, slot int) {
	defer c.closeScope(len(c.locals))
	slot = c.declare(names...)
	c.loops++
	body = c.block(stmts)
	c.loops--
	return body, slot
}

func (c *compiler) whileLoop(test ast.Expr, stmts []ast.Stmt) statement {
	condition := c.expression(test)
	body, _ := c.loopBody(stmts)
	return func(f *frame) (next flow) {
		for next == flowNext && isTrue(condition(f)) {
			next = body(f)
		}
		return next.afterLoop()
	}
}

func (c *compiler) numericFor(s *ast.NumberForStmt) statement {
	if s.Step == nil {
		s.Step = &ast.NumberExpr{Value: "1"}
	}
	from, to, by := c.expression(s.Init), c.expression(s.Limit), c.expression(s.Step)
	body, slot := c.loopBody(s.Stmts, s.Name)
	line := s.Line()

	return func(f *frame) (next flow) {
		start, hasStart := toNumber(from(f))
		limit, hasLimit := toNumber(to(f))
		step, hasStep := toNumber(by(f))
		if !hasStart || !hasLimit || !hasStep {
			f.at(line).failf("'for' initial value, limit and step must be numbers")
		}

		// Lua subtracts the step before the first iteration adds it, which can round the initial value.
		isInRange := func(i float64) bool { return step > 0 && i <= limit || step <= 0 && i >= limit }
		for i := start - step + step; next == flowNext && isInRange(i); i += step {
			f.slots[slot] = new(value(i))
			next = body(f)
		}
		return next.afterLoop()
	}
}

func (c *compiler) genericFor(s *ast.GenericForStmt) statement {
	evaluate := c.expressionList(s.Exprs)
	body, slot := c.loopBody(s.Stmts, s.Names...)
	count, line := len(s.Names), s.Line()

	return func(f *frame) (next flow) {
		values := evaluate(f)
		iterator, state, control := nth(values, 0), nth(values, 1), nth(values, 2)
		for next == flowNext {
			values = f.at(line).invoke(iterator, state, control)
			control = nth(values, 0)
			if control == nil {
				break
			}
			f.bind(slot, count, values)
			next = body(f)
		}
		return next.afterLoop()
	}
}

func (c *compiler) returnStatement(exprs []ast.Expr) statement {
	if tail, isCall := nth(exprs, 0).(*ast.FuncCallExpr); isCall && len(exprs) == 1 && !tail.AdjustRet {
		prepare := c.callOperands(tail)
		return func(f *frame) flow {
			f.tailCallee, f.results = prepare(f)
			return flowReturn
		}
	}

	evaluate := c.expressionList(exprs)
	return func(f *frame) flow {
		f.results = evaluate(f)
		return flowReturn
	}
}
