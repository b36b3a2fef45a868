package arch

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"testing"
	"unicode"
)

// maxTerms is how many terms a condition may have in the packages that strict matches. They keep the promises, and are read most closely.
const maxTerms = 3

var strict = regexp.MustCompile(`^internal/(cluster|entity|part|replica)/`)

// terms counts the operands of && and || in an expression.
func terms(e ast.Expr) int {
	switch e := ast.Unparen(e).(type) {
	case *ast.BinaryExpr:
		if e.Op == token.LAND || e.Op == token.LOR {
			return terms(e.X) + terms(e.Y)
		}
	case *ast.UnaryExpr:
		return terms(e.X)
	}
	return 1
}

// isHidden reports whether the statement in the head of an if or switch has nothing to do with its conditions. A reader takes the line
// for a pure condition, and misses that it changes something. A declaration is never hidden, because only the if or switch can use it.
func isHidden(head ast.Stmt, conditions ...ast.Expr) bool {
	if head == nil {
		return false
	}
	assignment, isAssignment := head.(*ast.AssignStmt)
	if !isAssignment {
		return true
	}
	if assignment.Tok == token.DEFINE {
		return false
	}

	isRead := map[string]bool{}
	for _, condition := range conditions {
		if condition == nil {
			continue
		}
		for node := range ast.Preorder(condition) {
			if e, ok := node.(ast.Expr); ok {
				isRead[types.ExprString(e)] = true
			}
		}
	}
	return !slices.ContainsFunc(assignment.Lhs, func(target ast.Expr) bool { return isRead[types.ExprString(target)] })
}

// switchConditions returns the tag of a switch, which may be nil, and the expressions of its cases.
func switchConditions(s *ast.SwitchStmt) []ast.Expr {
	conditions := []ast.Expr{s.Tag}
	for _, clause := range s.Body.List {
		conditions = append(conditions, clause.(*ast.CaseClause).List...)
	}
	return conditions
}

// judgeLines finds hidden statements, long assignments, long conditions and fields of one letter, outside tests. golangci-lint checks the
// length of lines.
func judgeLines(pkgs map[string]*pkg) (findings []string) {
	for _, p := range pkgs {
		for name, file := range p.files {
			say := func(at ast.Node, format string, args ...any) {
				findings = append(findings, fmt.Sprintf("%s:%d: ", name, p.positions.Position(at.Pos()).Line)+fmt.Sprintf(format, args...))
			}
			ast.Inspect(file, func(node ast.Node) bool {
				switch node := node.(type) {
				case *ast.IfStmt:
					if isHidden(node.Init, node.Cond) {
						say(node, "a statement hides in the head of an if: give it a line of its own")
					}
				case *ast.SwitchStmt:
					if isHidden(node.Init, switchConditions(node)...) {
						say(node, "a statement hides in the head of a switch: give it a line of its own")
					}
				case *ast.AssignStmt:
					if len(node.Rhs) > 2 {
						say(node, "one statement assigns %d values: give each a line of its own", len(node.Rhs))
					}
				case *ast.BinaryExpr:
					if n := terms(node); n > maxTerms && strict.MatchString(name) {
						say(node, "a condition has %d terms: give some of them a name", n)
						return false
					}
				case *ast.StructType:
					for _, field := range node.Fields.List {
						for _, id := range field.Names {
							if len(id.Name) == 1 && unicode.IsLower(rune(id.Name[0])) { // X, Y or Q is the name in a payload
								say(id, "field %s has one letter: say what it is", id.Name)
							}
						}
					}
				}
				return true
			})
		}
	}
	return findings
}

func TestLines_AreReadable(t *testing.T) { report(t, judgeLines(parse(t, root))) }

func TestLines_RulesFindDenseLines(t *testing.T) {
	const dense = "package p\ntype T struct{ q, id int }\nvar _, _ = a && b || c, a && !(b || c) && d\n"
	dir := write(t, map[string]string{"internal/replica/a.go": dense, "internal/replica/a_test.go": dense, "client/a.go": dense})
	want(t, judgeLines(parse(t, dir)), "client/a.go:2: field q", "replica/a.go:2: field q", "replica/a.go:3: a condition has 4 terms")
}

func TestLines_RulesFindHiddenStatements(t *testing.T) {
	dir := write(t, map[string]string{"client/a.go": `package p
func f() {
	if c.Durable(); isKnown {}
	if c.count++; isKnown {}
	if c.isDone = true; err != nil {}
	switch c.Durable(); { case isKnown: }
	a, b, c = 1, 2, 3
	if err = c.Save(); err != nil {}
	if n := c.Len(); isKnown { print(n) }
	switch n, err = c.Read(); { case err != nil: }
}`})
	want(t, judgeLines(parse(t, dir)),
		"a.go:3: a statement hides", "a.go:4: a statement hides", "a.go:5: a statement hides", "a.go:6: a statement hides",
		"a.go:7: one statement assigns 3")
}
