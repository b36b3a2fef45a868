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
	"testing"
)

// listed is a package as `go list` shows it.
type listed struct {
	ImportPath, Dir string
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

// gamed has files for single systems. Checking their types takes seconds. Building all libraries for each system would take minutes.
func TestOtherSystemsCompile(t *testing.T) {
	t.Parallel()
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // nearly all that the test allocates stays in use

	parsed := sources{token.NewFileSet(), map[string]*ast.File{}}
	for _, system := range []string{"darwin", "windows"} {
		list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Module", "./cmd/gamed", ".")
		list.Dir, list.Env, list.Stderr = root, append(os.Environ(), "GOOS="+system, "CGO_ENABLED=0"), t.Output()
		out, err := list.Output()
		if err != nil {
			t.Fatal(err)
		}

		checked := map[string]*types.Package{"unsafe": types.Unsafe}
		for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); { // each comes after those that it imports
			p := listed{checked: checked}
			if err := packages.Decode(&p); err != nil {
				t.Fatal(err)
			}
			if checked[p.ImportPath] == nil {
				checked[p.ImportPath], err = p.check(parsed)
			}
			if err != nil {
				t.Fatalf("for %s: %v", system, err)
			}
		}
	}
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

func (p *listed) check(parsed sources) (*types.Package, error) {
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parsed.parse(filepath.Join(p.Dir, name), p.Module.Main)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	config := types.Config{Importer: p, IgnoreFuncBodies: !p.Module.Main}
	return config.Check(p.ImportPath, parsed.positions, files, nil)
}
