package script

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/yuin/gopher-lua/ast"
)

// A rewriter replaces the operations that allocate by calls of the functions in operators.go, whose names are in
// parentheses so that no script can refer to or shadow them. It also avoids the constructs that gopher-lua compiles
// incorrectly. It panics to reject a script.
type rewriter struct {
	depth     int
	functions int
}

func (w *rewriter) enter(node ast.PositionHolder) {
	w.depth++
	if w.depth > maxNesting {
		panic(fmt.Sprintf("%s:%d: chunk has too many syntax levels", chunkName, node.Line()))
	}
}

func (w *rewriter) leave() { w.depth-- }

// at gives a new node the line of the one that it replaces.
func at[T ast.PositionHolder](origin ast.PositionHolder, node T) T {
	node.SetLine(origin.Line())
	node.SetLastLine(origin.LastLine())
	return node
}

func identifier(origin ast.PositionHolder, name string) ast.Expr {
	return at(origin, &ast.IdentExpr{Value: name})
}

func callExpr(origin ast.PositionHolder, name string, args ...ast.Expr) *ast.FuncCallExpr {
	return at(origin, &ast.FuncCallExpr{Func: identifier(origin, name), Args: args, AdjustRet: true})
}

func callStmt(origin ast.PositionHolder, name string, args ...ast.Expr) ast.Stmt {
	return at(origin, &ast.FuncCallStmt{Expr: callExpr(origin, name, args...)})
}

// single truncates an expression to one value.
func single(expr ast.Expr) ast.Expr {
	switch e := expr.(type) {
	case *ast.FuncCallExpr:
		e.AdjustRet = true
	case *ast.Comma3Expr:
		e.AdjustRet = true
	}
	return expr
}

func (w *rewriter) block(stmts []ast.Stmt) (rewritten []ast.Stmt) {
	for _, stmt := range stmts {
		rewritten = append(rewritten, w.statement(stmt)...)
	}
	return rewritten
}

func (w *rewriter) statement(stmt ast.Stmt) []ast.Stmt {
	w.enter(stmt)
	defer w.leave()

	switch s := stmt.(type) {
	case *ast.AssignStmt:
		stmt = w.assignment(s)
	case *ast.FuncDefStmt:
		target := s.Name.Func
		if target == nil {
			target = at(s, &ast.AttrGetExpr{Object: s.Name.Receiver, Key: at(s, &ast.StringExpr{Value: s.Name.Method})})
			s.Func.ParList.Names = slices.Insert(s.Func.ParList.Names, 0, "self")
		}
		stmt = w.assignment(at(s, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{s.Func}}))
	case *ast.LocalAssignStmt:
		// A local function can refer to itself only if it is not wrapped, so charge for it afterwards.
		if len(s.Names) == 1 && len(s.Exprs) == 1 {
			if function, isFunction := s.Exprs[0].(*ast.FunctionExpr); isFunction {
				w.function(function)
				return []ast.Stmt{s, callStmt(s, "(closure)", identifier(s, s.Names[0]))}
			}
		}
		w.list(s.Exprs)
	case *ast.FuncCallStmt:
		s.Expr = w.expr(s.Expr)
	case *ast.DoBlockStmt:
		s.Stmts = w.block(s.Stmts)
	case *ast.WhileStmt:
		s.Condition = w.expr(s.Condition)
		s.Stmts = w.loopBody(s, s.Stmts)
	case *ast.RepeatStmt:
		s.Condition = w.expr(s.Condition)
		s.Stmts = w.loopBody(s, s.Stmts)
	case *ast.IfStmt:
		s.Condition = w.expr(s.Condition)
		s.Then = w.block(s.Then)
		s.Else = w.block(s.Else)
	case *ast.NumberForStmt:
		for _, bound := range []*ast.Expr{&s.Init, &s.Limit, &s.Step} {
			if *bound != nil {
				*bound = callExpr(s, "(number)", single(w.expr(*bound)))
			}
		}
		s.Stmts = w.loopBody(s, s.Stmts)
	case *ast.GenericForStmt:
		// gopher-lua initializes all three control variables only from a call.
		values := callExpr(s, "(values)", w.list(s.Exprs)...)
		values.AdjustRet = false
		s.Exprs = []ast.Expr{values}
		s.Stmts = w.loopBody(s, s.Stmts)
	case *ast.ReturnStmt:
		w.list(s.Exprs)
	case *ast.BreakStmt:
	default:
		panic(fmt.Sprintf("%s:%d: Lua 5.1 has no goto", chunkName, s.Line()))
	}
	return []ast.Stmt{stmt}
}

// assignment evaluates the right side into temporaries, and then assigns them one by one. gopher-lua would evaluate it
// directly into the targets, which breaks "a, b = b, a".
func (w *rewriter) assignment(s *ast.AssignStmt) ast.Stmt {
	values := at(s, &ast.LocalAssignStmt{Exprs: w.list(s.Rhs)})
	var fields, variables []ast.Stmt
	for i, target := range s.Lhs {
		name := "(temporary " + strconv.Itoa(i) + ")"
		values.Names = append(values.Names, name)

		if field, isField := target.(*ast.AttrGetExpr); isField {
			fields = append(fields, callStmt(s, "(set)", w.expr(field.Object), w.expr(field.Key), identifier(s, name)))
		} else {
			variables = append(variables, at(s, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{identifier(s, name)}}))
		}
	}

	// Fields come first, because their keys may use the old values of the variables.
	return at(s, &ast.DoBlockStmt{Stmts: slices.Concat([]ast.Stmt{values}, fields, variables)})
}

// loopBody rewrites the body of a loop. On a break, gopher-lua closes upvalues only if a closure has captured a variable
// of the body's outermost block. A body with a closure therefore begins with such a capture, in code that never runs.
func (w *rewriter) loopBody(loop ast.Stmt, body []ast.Stmt) []ast.Stmt {
	functionsBefore := w.functions
	body = w.block(body)
	if w.functions == functionsBefore {
		return body
	}

	const name = "(captured)"
	closure := at(loop, &ast.FunctionExpr{ParList: &ast.ParList{}, Stmts: []ast.Stmt{callStmt(loop, name)}})
	w.function(closure)
	declaration := at(loop, &ast.LocalAssignStmt{Names: []string{name}})
	capture := at(loop, &ast.IfStmt{Condition: at(loop, &ast.FalseExpr{}), Then: []ast.Stmt{callStmt(loop, name, closure)}})
	return append([]ast.Stmt{declaration, capture}, body...)
}

func (w *rewriter) function(function *ast.FunctionExpr) {
	w.functions++
	if w.functions > maxFunctions {
		panic(fmt.Sprintf("%s:%d: more than %d functions", chunkName, function.Line(), maxFunctions))
	}
	function.Stmts = w.block(function.Stmts)
}

func (w *rewriter) list(exprs []ast.Expr) []ast.Expr {
	for i := range exprs {
		exprs[i] = w.expr(exprs[i])
	}
	return exprs
}

func (w *rewriter) expr(expr ast.Expr) ast.Expr {
	if expr == nil {
		return nil
	}
	w.enter(expr)
	defer w.leave()

	switch e := expr.(type) {
	case *ast.NumberExpr:
		// gopher-lua reads a leading zero as octal.
		if n, isNumber := parseNumber(e.Value); isNumber {
			e.Value = strconv.FormatFloat(n, 'e', -1, 64)
		}
	case *ast.AttrGetExpr:
		e.Object, e.Key = w.expr(e.Object), w.expr(e.Key)
	case *ast.LogicalOpExpr:
		e.Lhs, e.Rhs = w.expr(e.Lhs), w.expr(e.Rhs)
	case *ast.RelationalOpExpr:
		e.Lhs, e.Rhs = w.expr(e.Lhs), w.expr(e.Rhs)
	case *ast.ArithmeticOpExpr:
		e.Lhs, e.Rhs = w.expr(e.Lhs), w.expr(e.Rhs)
		if e.Operator == "%" { // gopher-lua rounds differently
			return callExpr(e, "(modulo)", e.Lhs, single(e.Rhs))
		}
	case *ast.StringConcatOpExpr:
		return w.concatenation(e)
	case *ast.UnaryMinusOpExpr:
		e.Expr = w.expr(e.Expr)
	case *ast.UnaryNotOpExpr:
		e.Expr = w.expr(e.Expr)
	case *ast.UnaryLenOpExpr:
		e.Expr = w.expr(e.Expr)
	case *ast.FuncCallExpr:
		e.Func, e.Receiver = w.expr(e.Func), w.expr(e.Receiver)
		w.list(e.Args)
	case *ast.FunctionExpr:
		w.function(e)
		return callExpr(e, "(closure)", e)
	case *ast.TableExpr:
		return w.constructor(e)
	}
	return expr
}

// concatenation turns a chain of concatenations into one call.
func (w *rewriter) concatenation(chain *ast.StringConcatOpExpr) ast.Expr {
	var operands []ast.Expr
	var last ast.Expr
	for link := chain; link != nil; link, _ = last.(*ast.StringConcatOpExpr) {
		operands = append(operands, link.Lhs)
		last = link.Rhs
	}
	return callExpr(chain, "(concat)", w.list(append(operands, single(last)))...)
}

func (w *rewriter) constructor(table *ast.TableExpr) ast.Expr {
	for _, field := range table.Fields {
		field.Value = w.expr(field.Value)
		if field.Key != nil {
			field.Key = callExpr(table, "(key)", single(w.expr(field.Key)))
			field.Value = single(field.Value)
		}
	}

	// The length of a final call or "..." is charged separately, because trailing nils hide it from the table's length.
	if n := len(table.Fields); n > 0 && hasManyValues(table.Fields[n-1].Value) {
		values := callExpr(table, "(elements)", table.Fields[n-1].Value)
		values.AdjustRet = false
		table.Fields[n-1].Value = values
	}
	return callExpr(table, "(table)", table, at(table, &ast.NumberExpr{Value: strconv.Itoa(len(table.Fields))}))
}

func hasManyValues(expr ast.Expr) bool {
	call, isCall := expr.(*ast.FuncCallExpr)
	dots, isDots := expr.(*ast.Comma3Expr)
	return isCall && !call.AdjustRet || isDots && !dots.AdjustRet
}
