//go:build integration

package arch

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
)

// listed is a package as `go list` shows it.
type listed struct {
	ImportPath, Dir string
	ForTest         string
	GoFiles         []string
	ImportMap       map[string]string
	Module          struct{ Main bool }

	checked map[string]*types.Package
}

// Import implements types.Importer.
func (p *listed) Import(path string) (*types.Package, error) {
	if vendored, ok := p.ImportMap[path]; ok {
		path = vendored
	}
	return p.checked[path], nil
}

// All packages and their tests compile for macOS and Windows, with and without the build tag. Checking their types takes seconds.
// Building all libraries for each system would take minutes.
func TestPackages_CompileForOtherSystems(t *testing.T) {
	t.Parallel()
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // nearly all that the test allocates stays in use

	parsed := sources{token.NewFileSet(), map[string]*ast.File{}}
	for _, system := range []string{"darwin", "windows"} {
		checked := map[string]*types.Package{"unsafe": types.Unsafe}
		for _, tags := range []string{"", "integration"} {
			for _, p := range listWithTests(t, system, tags) {
				isUnchanged := checked[p.ImportPath] != nil && p.ForTest == "" // only test files have the tag
				if isUnchanged || strings.HasSuffix(p.ImportPath, ".test") {
					continue
				}

				p.checked = checked
				checked[p.ImportPath] = p.check(parsed, func(err error) { t.Errorf("GOOS=%s -tags=%s: %v", system, tags, err) })
			}
		}
	}
}

// listWithTests returns the module's packages, their tests and all dependencies. Each package comes after those that it imports.
func listWithTests(t *testing.T, system, tags string) (packages []listed) {
	t.Helper()
	const fields = "ImportPath,Dir,ForTest,GoFiles,ImportMap,Module"
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-test", "-tags="+tags, "-json="+fields, "./...")
	list.Dir = root
	list.Env = append(os.Environ(), "GOOS="+system, "CGO_ENABLED=0")
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}

	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listed
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
	return packages
}

// sources parses each file once. Most files are the same for all systems.
type sources struct {
	positions *token.FileSet
	files     map[string]*ast.File
}

func (s sources) parse(path string, withBodies bool) (*ast.File, error) {
	if file := s.files[path]; file != nil {
		return file, nil
	}

	file, err := parser.ParseFile(s.positions, path, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil && !withBodies {
			f.Body.List = nil
		}
	}

	s.files[path] = file
	return file, nil
}

// check type-checks a package. It skips the function bodies of libraries, and of packages that are only recompiled for another's test.
func (p *listed) check(parsed sources, onError func(error)) *types.Package {
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parsed.parse(filepath.Join(p.Dir, name), p.Module.Main)
		if err != nil {
			onError(err)
			continue
		}
		files = append(files, file)
	}

	path, _, _ := strings.Cut(p.ImportPath, " ") // a variant for a test is listed as "a [b.test]"
	isRecompiled := p.ForTest != "" && p.ForTest != strings.TrimSuffix(path, "_test")
	config := types.Config{Importer: p, IgnoreFuncBodies: !p.Module.Main || isRecompiled, Error: onError}
	checked, _ := config.Check(path, parsed.positions, files, nil) // onError has received the errors
	return checked
}
