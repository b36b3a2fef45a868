package arch

import (
	"fmt"
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

// publicPackages are the packages that users import or run. Each is a promise of compatibility.
var publicPackages = []string{
	".", "show", "game", "game/crowd", "game/monitor", "game/gametest",
	"games", "games/bank", "games/cards", "games/chat", "games/duel", "games/echo", "games/odds", "games/quizzes", "games/trivia",
	"client", "sdk/js", "protocol", "protocol/payload",
	"loadtest", "loadtest/loadcmd", "cmd/gamed", "loadtest/cmd/gamed-load",
}

func TestPublicPackages_AreListed(t *testing.T) {
	pkgs := parse(t, root)
	for _, p := range pkgs {
		top, _, _ := strings.Cut(p.path, "/")
		isPublic := len(p.files) > 0 && !slices.Contains([]string{"internal", "test", "examples"}, top)
		if isPublic && !slices.Contains(publicPackages, p.path) {
			t.Errorf("%s is public: move it to internal, or add it to publicPackages if users import or run it", p.path)
		}
	}

	for _, name := range publicPackages {
		if pkgs[name] == nil {
			t.Errorf("the public package %s is missing: record that in the changelog, and remove it from publicPackages", name)
		}
	}
}

// judgePublicTypes finds internal types in the API of a public package: behind an alias or a defined type, in an exported field, and in the
// signature of an exported function. go doc shows neither the fields nor the methods of such a type. An interface may embed an internal
// one: authors only pass such a value on.
func judgePublicTypes(pkgs map[string]*pkg) (findings []string) {
	for _, p := range pkgs {
		top, _, _ := strings.Cut(p.path, "/")
		if slices.Contains([]string{"internal", "cmd", "test"}, top) {
			continue
		}

		for name, file := range p.files {
			internal := internalImports(file)
			for symbol, typ := range exportedTypes(file) {
				if p.path == "loadtest" && symbol == "Scenario.Run" { // the command load is in another package, and has to call it
					continue
				}
				for _, found := range typesFrom(internal, typ) {
					findings = append(findings,
						fmt.Sprintf("%s: %s exposes the internal type %s: declare a type here, so that go doc shows it", name, symbol, found))
				}
			}
		}
	}
	return findings
}

// internalImports returns the names under which a file knows internal packages.
func internalImports(file *ast.File) (names []string) {
	for _, spec := range file.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		switch {
		case !strings.Contains(imported, "/internal/"):
		case spec.Name != nil:
			names = append(names, spec.Name.Name)
		default:
			names = append(names, path.Base(imported))
		}
	}
	return names
}

// exportedTypes returns the definitions of a file's exported types, and the signatures of its exported functions and methods.
func exportedTypes(file *ast.File) map[string]ast.Expr {
	types := map[string]ast.Expr{}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.TypeSpec:
			if node.Name.IsExported() {
				types[node.Name.Name] = node.Type
			}
		case *ast.FuncDecl:
			symbol := node.Name.Name
			if node.Recv != nil {
				symbol = receiver(node.Recv.List[0].Type) + "." + symbol
			}
			if node.Name.IsExported() && ast.IsExported(symbol) {
				types[symbol] = node.Type
			}
			return false
		}
		return true
	})
	return types
}

// typesFrom returns the types of these packages that the users of typ can see.
func typesFrom(packages []string, typ ast.Expr) (found []string) {
	ast.Inspect(typ, func(node ast.Node) bool {
		var fields []*ast.Field
		switch node := node.(type) {
		case *ast.SelectorExpr:
			if from, ok := node.X.(*ast.Ident); ok && slices.Contains(packages, from.Name) {
				found = append(found, from.Name+"."+node.Sel.Name)
			}
		case *ast.StructType:
			fields = node.Fields.List
		case *ast.InterfaceType:
			fields = slices.DeleteFunc(slices.Clone(node.Methods.List), func(f *ast.Field) bool { return f.Names == nil })
		default:
			return true
		}

		for _, field := range fields {
			if field.Names == nil || slices.ContainsFunc(field.Names, (*ast.Ident).IsExported) {
				found = append(found, typesFrom(packages, field.Type)...)
			}
		}
		return false
	})
	return found
}

func TestPublicPackages_ExposeNoInternalTypes(t *testing.T) {
	report(t, judgePublicTypes(parse(t, root)))
}

func TestPublicPackages_RuleFindsInternalTypes(t *testing.T) {
	const source = `package p
import ("time"; "gamed/internal/part"; other "gamed/internal/part/codec")
type A = part.Game
type B = []other.Mode
type C struct { Shown part.Word; hidden part.Word; Time time.Time }
func (C) D() func() part.Player
type E interface{ part.Room }
type F = time.Duration
type private = part.Game
func (private) G(part.Game)
`

	dir := write(t, map[string]string{"game/a.go": source, "game/a_test.go": source, "internal/room/a.go": source})
	want(t, judgePublicTypes(parse(t, dir)), "game/a.go: A exposes the internal type part.Game", "B exposes the internal type other.Mode",
		"C exposes the internal type part.Word", "C.D exposes the internal type part.Player")
}

// A program that only plays must not link the server, not even through another package.
func TestClient_ImportsNothingOfTheServer(t *testing.T) {
	allowed := []string{"client", "protocol", "protocol/payload", "internal/wire", "internal/wire/delta", "internal/part/codec",
		"internal/base/limit", "internal/base/retry", "internal/base/sched", "internal/base/wait", "internal/base/wsclient",
		"internal/base/address", "internal/base/knob"}

	pkgs := parse(t, root)
	for _, name := range allowed {
		for imported, files := range pkgs[name].imports {
			if target, isOurs := strings.CutPrefix(imported, module+"/"); isOurs && !slices.Contains(allowed, target) {
				t.Errorf("%s imports %s, but the Go client may depend only on %v", files[0], imported, allowed)
			}
		}
	}
}

// A server without scenarios, such as README's button, must not link the load tool, not even through another package.
func TestButton_LinksNoLoadTool(t *testing.T) {
	pkgs := parse(t, root)
	linked := []string{"examples/button"}
	for i := 0; i < len(linked); i++ {
		for imported, files := range pkgs[linked[i]].imports {
			target, isOurs := strings.CutPrefix(imported, module+"/")
			if imported == module {
				target, isOurs = ".", true
			}

			switch {
			case !isOurs || slices.Contains(linked, target):
			case isInAny([]string{"loadtest", "internal/loadtest"}, target):
				t.Errorf("%s imports %s, so every server links the load tool: only loadtest/loadcmd may bring it in", files[0], imported)
			default:
				linked = append(linked, target)
			}
		}
	}

	if !slices.Contains(linked, "internal/node") {
		t.Errorf("the button links %v, want a whole server", linked)
	}
}
