package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"gamed/internal/testkit/tier"
)

// tagsFlag adds the integration tests to those of the quick tier.
const tagsFlag = "-tags=integration"

// exclusive are the packages that have the machine to themselves in the ci tier. They load it fully, or their nodes would lose leases
// under the load of others. The containers of deploy change the machine's network interfaces, and Chromium then aborts its requests.
var exclusive = []string{"deploy", "test/faults", "test/hostile", "test/show", "test/upgrades"}

// realTime are the packages whose tests run one at a time in the full tier. They judge real time, or put load on real nodes.
var realTime = slices.Concat(exclusive,
	[]string{"internal/loadtest/scenario", "internal/node", "test/console", "test/conformance", "internal/show/demo"})

// slowest are the packages that begin first. If one of them began last, the stage would wait for it with idle processors.
var slowest = []string{"test/sim", "test/conformance"}

// sharedWidth is how many of the other packages run at once in the ci tier. Many of their tests only wait.
const sharedWidth = 4

// testPackage is a package with tests.
type testPackage struct {
	dir   string // relative to the root, with slashes
	tests []string
}

// job is one run of a package's test binary.
type job struct {
	dir     string
	tests   []string
	isWhole bool // tests has all tests of the package, so its examples run too
}

// name returns the folder, and the test if the job has only one.
func (j job) name() string {
	if !j.isWhole && len(j.tests) == 1 {
		return j.dir + "/" + j.tests[0]
	}
	return j.dir
}

// stage is a list of jobs, of which width run at once. The next stage begins when all have ended.
type stage struct {
	jobs  []job
	width int
}

var testFunc = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)`)

// listPackages returns the module's packages that have tests on this system.
func listPackages(ctx context.Context, root string) ([]testPackage, error) {
	cmd := exec.CommandContext(ctx, "go", "list", "-e", tagsFlag, "-json=Dir,ImportPath,Module,TestGoFiles,XTestGoFiles", "./...")
	cmd.Dir = root
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}

	var packages []testPackage
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var listed struct {
			Dir, ImportPath           string
			Module                    struct{ Path string }
			TestGoFiles, XTestGoFiles []string
		}
		if err := decoder.Decode(&listed); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}

		p := testPackage{dir: "."}
		if dir, ok := strings.CutPrefix(listed.ImportPath, listed.Module.Path+"/"); ok {
			p.dir = dir
		}
		files := slices.Concat(listed.TestGoFiles, listed.XTestGoFiles)
		for _, file := range files {
			source, err := os.ReadFile(filepath.Join(listed.Dir, file))
			if err != nil {
				return nil, err
			}
			for _, match := range testFunc.FindAllSubmatch(source, -1) {
				p.tests = append(p.tests, string(match[1]))
			}
		}
		if len(files) > 0 {
			packages = append(packages, p)
		}
	}
	return packages, nil
}

// plan puts the selected tests into stages. The full tier begins with the tests of documented time limits, because no other tier checks
// these limits.
func plan(level tier.Tier, packages []testPackage, selection *regexp.Regexp) []stage {
	shared, alone := stage{width: sharedWidth}, stage{width: 1}
	for _, p := range packages {
		tests := slices.DeleteFunc(slices.Clone(p.tests), func(test string) bool { return !selection.MatchString(p.dir + "/" + test) })
		if len(tests) == 0 && (len(p.tests) > 0 || !selection.MatchString(p.dir)) { // a package may have only examples
			continue
		}

		all := job{dir: p.dir, tests: tests, isWhole: len(tests) == len(p.tests)}
		switch {
		case level == tier.Full && slices.Contains(realTime, p.dir):
			for _, test := range tests {
				alone.jobs = append(alone.jobs, job{dir: p.dir, tests: []string{test}})
			}
		case slices.Contains(exclusive, p.dir):
			alone.jobs = append(alone.jobs, all)
		case slices.Contains(slowest, p.dir):
			shared.jobs = slices.Insert(shared.jobs, 0, all)
		default:
			shared.jobs = append(shared.jobs, all)
		}
	}

	stages := []stage{shared, alone}
	if level == tier.Full {
		shared.width = 1
		stages = []stage{alone, shared}
	}
	return slices.DeleteFunc(stages, func(s stage) bool { return len(s.jobs) == 0 })
}
