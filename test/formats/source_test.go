//go:build integration

package formats

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"gamed/internal/testkit"
)

const root = "../.."

func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %q in %s: %v\n%s", program, args, dir, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// readFiles returns the files of a tree whose paths match a regular expression, by path.
func readFiles(t *testing.T, dir, pattern string) map[string]string {
	t.Helper()
	files := map[string]string{}
	wanted := regexp.MustCompile("^(" + pattern + ")$")
	testkit.Must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		if !wanted.MatchString(name) {
			return nil // also after an error: other tests create and delete files meanwhile
		}
		if err != nil {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		files[name] = string(content)
		return err
	}))

	if len(files) == 0 {
		t.Fatalf("no file in %s matches %s", dir, pattern)
	}
	return files
}

// joinFiles returns the text of all files that readFiles finds.
func joinFiles(t *testing.T, dir, pattern string) string {
	t.Helper()
	return strings.Join(slices.Collect(maps.Values(readFiles(t, dir, pattern))), "\n")
}

// sourcePackage is a type-checked package, without its tests.
type sourcePackage struct {
	*types.Package
	types.Info
	dir   string               // from the top of the repository
	files map[string]*ast.File // by base name
}

// loadServer returns the packages of a tree that are part of the stock binary, or of the game API.
func loadServer(t *testing.T, dir string) (packages []*sourcePackage) {
	t.Helper()
	exportFiles := map[string]string{}
	positions := token.NewFileSet()
	config := types.Config{Importer: importer.ForCompiler(positions, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exportFiles[path])
	})}

	list := run(t, dir, "go", "list", "-buildvcs=false", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles,Module",
		"./cmd/gamed", "./game/...")
	for decoder := json.NewDecoder(strings.NewReader(list)); decoder.More(); {
		var listed struct {
			ImportPath, Dir, Export string
			GoFiles                 []string
			Module                  struct {
				Path string
				Main bool
			}
		}
		testkit.Must(t, decoder.Decode(&listed))
		exportFiles[listed.ImportPath] = listed.Export // a package is listed after all that it imports
		if !listed.Module.Main {
			continue
		}

		p := &sourcePackage{dir: strings.TrimPrefix(listed.ImportPath, listed.Module.Path+"/"), files: map[string]*ast.File{}}
		p.Types = map[ast.Expr]types.TypeAndValue{}
		p.Defs = map[*ast.Ident]types.Object{}
		p.Uses = map[*ast.Ident]types.Object{}
		p.Instances = map[*ast.Ident]types.Instance{}

		var files []*ast.File
		var err error
		for _, name := range listed.GoFiles {
			p.files[name], err = parser.ParseFile(positions, filepath.Join(listed.Dir, name), nil, parser.SkipObjectResolution)
			testkit.Must(t, err)
			files = append(files, p.files[name])
		}
		p.Package, err = config.Check(listed.ImportPath, positions, files, &p.Info)
		testkit.Must(t, err)
		packages = append(packages, p)
	}
	return packages
}
