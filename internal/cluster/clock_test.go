package cluster

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// wallClock contains the names in package time that read the wall clock, or that return a Time without a monotonic reading. Code that
// avoids them works only with monotonic times, so a clock that jumps has no effect on it.
var wallClock = []string{"Unix", "UnixMilli", "UnixMicro", "UnixNano", "Date", "Parse", "ParseInLocation", "AddDate", "UTC", "Local", "In",
	"YearDay", "Weekday", "Clock", "GobDecode", "UnmarshalBinary", "UnmarshalJSON", "UnmarshalText"}

// A machine's clock that jumps has no effect, because no decision depends on it. The exceptions are listed here with their reasons.
func TestWallClock_IsNotRead(t *testing.T) {
	allowed := map[string]string{
		"cluster.go: UnixMilli": "the start, told in gossip: only who of two nodes of one name came second is read off it",
		"lease.go: UnixNano":    "only the wall clock shows that a machine was suspended; a jump ahead costs one question to the peers",
	}
	for _, use := range []string{"cluster.go: Clock", "options.go: Clock", "time.go: Clock", "time.go: Unix", "time.go: UnixNano"} {
		allowed[use] = "the cluster's clock, which follows no machine's: see package clock"
	}

	found := map[string]bool{}
	for _, dir := range []string{".", "mesh", "consensus", "placement"} {
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("Go files in %s = %v, %v; want at least one", dir, files, err)
		}

		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			tree, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(tree, func(n ast.Node) bool {
				if s, ok := n.(*ast.SelectorExpr); ok && slices.Contains(wallClock, s.Sel.Name) {
					found[file+": "+s.Sel.Name] = true
				}
				return true
			})
		}
	}

	for use := range found {
		if allowed[use] == "" {
			t.Errorf("%s reads the wall clock", use)
		}
	}

	for use := range allowed {
		if !found[use] {
			t.Errorf("allowlist entry %q is unused: remove it", use)
		}
	}
}
