package arch

import (
	"fmt"
	"go/ast"
	"go/token"
	"regexp"
	"testing"
	"unicode"
)

// maxTerms is how many terms a condition may have in the packages that strict matches. They keep the promises, and are read most closely.
const maxTerms = 3

var strict = regexp.MustCompile(`^internal/(cluster|replica|entity)/`)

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

// judgeLines finds long conditions and fields of one letter, outside tests. golangci-lint checks the length of lines.
func judgeLines(pkgs map[string]*pkg) (findings []string) {
	for _, p := range pkgs {
		for name, file := range p.files {
			say := func(at ast.Node, format string, args ...any) {
				findings = append(findings, fmt.Sprintf("%s:%d: ", name, p.positions.Position(at.Pos()).Line)+fmt.Sprintf(format, args...))
			}
			ast.Inspect(file, func(node ast.Node) bool {
				switch node := node.(type) {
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

func TestLinesAreReadable(t *testing.T) { report(t, judgeLines(parse(t, root))) }

func TestDenseLinesAreFound(t *testing.T) {
	const dense = "package p\ntype T struct{ q, id int }\nvar _, _ = a && b || c, a && !(b || c) && d\n"
	dir := write(t, map[string]string{"internal/replica/a.go": dense, "internal/replica/a_test.go": dense, "client/a.go": dense})
	want(t, judgeLines(parse(t, dir)), "client/a.go:2: field q", "replica/a.go:2: field q", "replica/a.go:3: a condition has 4 terms")
}
