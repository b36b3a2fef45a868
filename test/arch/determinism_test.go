//go:build integration

package arch

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The simulator runs these packages, and all that they import.
var simulatedRoots = []string{"../../internal/core", "../../internal/part/branch"}

// Package sched is the wrapper itself. The simulator uses only the types and pure functions of the others.
var notSimulated = []string{"internal/base/sched", "internal/base/logging", "internal/auth", "internal/part/codec", "internal/cluster/mesh",
	"internal/shard/poison"}

// TestDeterminism_SimulatedCodeUsesSched finds the constructs that would keep a seed from replaying, also on paths that few seeds reach.
func TestDeterminism_SimulatedCodeUsesSched(t *testing.T) {
	packages := listWithExportData(t, simulatedRoots)
	checker := newTypeChecker(packages)
	for path, listed := range packages {
		folder := strings.TrimPrefix(path, listed.Module.Path+"/")
		if !listed.Module.Main || !strings.HasPrefix(folder, "internal/") || slices.Contains(notSimulated, folder) {
			continue
		}

		files, info := checker.check(t, listed)
		for _, file := range files {
			ast.PreorderStack(file, nil, func(node ast.Node, parents []ast.Node) bool {
				if advice := nondeterminism(info, node, parents); advice != "" {
					t.Errorf("%v: the simulator cannot replay this: %s", checker.positions.Position(node.Pos()), advice)
				}
				return true
			})
		}
	}
}

type typeChecker struct {
	positions *token.FileSet
	config    types.Config
}

func newTypeChecker(packages map[string]compiledPackage) *typeChecker {
	positions := token.NewFileSet()
	open := func(path string) (io.ReadCloser, error) { return os.Open(packages[path].Export) }
	return &typeChecker{positions: positions, config: types.Config{Importer: importer.ForCompiler(positions, "gc", open)}}
}

func (c *typeChecker) check(t *testing.T, listed compiledPackage) (files []*ast.File, info *types.Info) {
	for _, name := range listed.GoFiles {
		file, err := parser.ParseFile(c.positions, filepath.Join(listed.Dir, name), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}

	info = &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
	if _, err := c.config.Check(listed.ImportPath, c.positions, files, info); err != nil {
		t.Fatal(err)
	}
	return files, info
}

type compiledPackage struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
	Module                  struct {
		Path string
		Main bool
	}
}

func listWithExportData(t *testing.T, roots []string) map[string]compiledPackage {
	command := exec.Command("go", append([]string{"list", "-deps", "-export", "-json"}, roots...)...)
	command.Stderr = t.Output()
	output, err := command.Output()
	if err != nil {
		t.Fatal(err)
	}

	packages := map[string]compiledPackage{}
	for decoder := json.NewDecoder(bytes.NewReader(output)); decoder.More(); {
		var listed compiledPackage
		if err := decoder.Decode(&listed); err != nil {
			t.Fatal(err)
		}
		packages[listed.ImportPath] = listed
	}
	return packages
}

// nondeterminism returns what to write instead of a node, or "" if the node is deterministic.
func nondeterminism(info *types.Info, node ast.Node, parents []ast.Node) string {
	switch node := node.(type) {
	case *ast.GoStmt:
		return "use sched.Go"
	case *ast.SelectStmt:
		if cases := node.Body.List; len(cases) != 2 || cases[1].(*ast.CommClause).Comm != nil {
			return "use sched.Select"
		}
	case *ast.UnaryExpr:
		clause, isInSelect := parents[len(parents)-2].(*ast.CommClause)
		if node.Op == token.ARROW && (!isInSelect || clause.Comm != parents[len(parents)-1]) {
			return "use sched.Select"
		}
	case *ast.CallExpr:
		return unorderedKeys(info, node)
	case *ast.RangeStmt:
		return nondeterministicLoop(info, node)
	case *ast.SelectorExpr:
		return nondeterministicName(info.Uses[node.Sel], parents)
	}
	return ""
}

func nondeterministicLoop(info *types.Info, loop *ast.RangeStmt) string {
	switch ranged := info.TypeOf(loop.X).Underlying().(type) {
	case *types.Chan:
		return "use sched.Select"
	case *types.Map:
		if mayDependOnOrder(info, loop.Body) {
			return "use sched.Range for the keys of type " + ranged.Key().String()
		}
	}
	return ""
}

func unorderedKeys(info *types.Info, call *ast.CallExpr) string {
	if !slices.Contains([]string{"sched.Range", "sched.Keys", "sched.Values"}, types.ExprString(call.Fun)) {
		return ""
	}

	key := info.TypeOf(call.Args[0]).Underlying().(*types.Map).Key()
	if _, hasString := types.LookupSelection(key, false, nil, "String"); !hasString && !isOrdered(key) {
		return "give " + key.String() + " a String method"
	}
	return ""
}

func isOrdered(key types.Type) bool {
	switch underlying := key.Underlying().(type) {
	case *types.Basic:
		return underlying.Info()&(types.IsInteger|types.IsString) != 0
	case *types.Struct:
		return !slices.ContainsFunc(slices.Collect(underlying.Fields()), func(field *types.Var) bool { return !isOrdered(field.Type()) })
	}
	_, isGeneric := key.(*types.TypeParam)
	return isGeneric
}

func nondeterministicName(object types.Object, parents []ast.Node) string {
	if object.Pkg() == nil || object.Parent() != object.Pkg().Scope() {
		return ""
	}

	switch object.Pkg().Path() + "." + object.Name() {
	case "time.AfterFunc", "time.Sleep", "sync.WaitGroup":
		return "use sched." + object.Name()
	case "maps.Keys", "maps.Values", "maps.All":
		consumer, isCall := parents[len(parents)-2].(*ast.CallExpr)
		if !isCall || !strings.HasPrefix(types.ExprString(consumer.Fun), "slices.Sorted") {
			return "use sched.Range or slices.Sorted"
		}
	}

	if _, isFunc := object.(*types.Func); isFunc && object.Pkg().Path() == "math/rand/v2" && !strings.HasPrefix(object.Name(), "New") {
		return "use sched.Rand"
	}
	return ""
}

// mayDependOnOrder reports whether a loop's body does more than count, sum, and set or delete entries.
func mayDependOnOrder(info *types.Info, body *ast.BlockStmt) bool {
	for node := range ast.Preorder(body) {
		depends := false
		switch node := node.(type) {
		case *ast.CallExpr:
			callee := info.Types[node.Fun]
			depends = !callee.IsType() && !callee.IsBuiltin() || types.ExprString(node.Fun) == "append"
		case *ast.AssignStmt:
			_, setsEntry := node.Lhs[0].(*ast.IndexExpr)
			depends = node.Tok == token.ASSIGN && !setsEntry
		case *ast.BranchStmt:
			depends = node.Tok != token.CONTINUE
		case *ast.ReturnStmt, *ast.SendStmt:
			depends = true
		}
		if depends {
			return true
		}
	}
	return false
}
