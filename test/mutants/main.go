// Command mutants checks that the tests catch planted bugs (mutation testing). Run it in the module's root, as make mutants does:
//
//	go run ./test/mutants [REGEXP]
//
// REGEXP selects mutants by name. Each one is compiled in with the go command's -overlay flag, so the working tree does not change. The
// exit code is 1 if a mutant's tests pass with it, or fail without it.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// mutant is a planted bug.
type mutant struct {
	name     string
	promise  string // what it breaks, quoted from README.md or docs/reference/promises.md
	file     string
	old, new string // old must occur in the file exactly once
	folder   string // of the tests that must catch it
	tests    string // as for go test -run
}

func main() {
	if err := run(strings.Join(os.Args[1:], "|")); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func run(pattern string) error {
	selection, err := regexp.Compile(pattern)
	if err != nil {
		return err
	}

	tried, failed := 0, 0
	for _, m := range mutants {
		if !selection.MatchString(m.name) {
			continue
		}
		tried++
		failure, err := m.try()
		if err != nil {
			failed++
			fmt.Printf("FAILED  %s: %v\n", m.name, err)
			continue
		}
		fmt.Printf("caught  %s: %.200s\n", m.name, failure)
	}

	switch {
	case tried == 0:
		return fmt.Errorf("no mutant matches %q; test/mutants/list.go has their names", pattern)
	case failed > 0:
		return fmt.Errorf("%d of %d were not caught", failed, tried)
	}
	return nil
}

// testFailure matches the report of a failed test, up to its first message. A compiler error does not count as catching a bug.
var testFailure = regexp.MustCompile(`(?m)^(\s*--- FAIL: .*\n)+.*`)

// try returns the failure with which the tests have caught the mutant.
func (m mutant) try() (failure string, err error) {
	if out, err := m.runTests(""); err != nil {
		return "", fmt.Errorf("its tests fail without it: %w\n%.2000s", err, out)
	}

	dir, err := os.MkdirTemp("", "mutant")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	overlay, err := m.writeOverlay(dir)
	if err != nil {
		return "", err
	}

	out, err := m.runTests("-overlay=" + overlay)
	if err == nil {
		return "", fmt.Errorf("it survived %s in %s, although it breaks %q: add the missing invariant", m.tests, m.folder, m.promise)
	}
	if !testFailure.Match(out) {
		return "", fmt.Errorf("no test has reported a failure: %w\n%.2000s", err, out)
	}
	return strings.Join(strings.Fields(string(testFailure.Find(out))), " "), nil
}

// runTests passes the flag in the environment, so that it also applies to a gamed that the tests build.
func (m mutant) runTests(goFlag string) ([]byte, error) {
	cmd := exec.Command("go", "test", "-tags=integration", "-vet=off", "-failfast", "-run", m.tests, "./"+m.folder)
	cmd.Env = append(cmd.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" "+goFlag)
	// rapid would spend 30 s on shrinking a planted failure, and leave it in testdata for later runs to replay.
	cmd.Env = append(cmd.Env, "RAPID_SHRINKTIME=0s", "RAPID_NOFAILFILE=true")
	return cmd.CombinedOutput()
}

// apply returns the text of the mutant's file with the bug in it.
func (m mutant) apply() (string, error) {
	source, err := os.ReadFile(m.file)
	if err != nil {
		return "", err
	}
	if count := strings.Count(string(source), m.old); count != 1 {
		return "", fmt.Errorf("%s contains %q %d times, want once: update test/mutants/list.go", m.file, m.old, count)
	}
	return strings.Replace(string(source), m.old, m.new, 1), nil
}

func (m mutant) writeOverlay(dir string) (path string, err error) {
	mutated, err := m.apply()
	if err != nil {
		return "", err
	}
	original, err := filepath.Abs(m.file)
	if err != nil {
		return "", err
	}

	path = filepath.Join(dir, "overlay.json")
	replacement := filepath.Join(dir, "mutant.go")
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {original: replacement}})
	return path, errors.Join(err, os.WriteFile(replacement, []byte(mutated), 0o600), os.WriteFile(path, overlay, 0o600))
}
