package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func readAll(t *testing.T, files ...string) string {
	t.Helper()
	var all []byte
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, text...)
	}
	return string(all)
}

func TestMutants_StillApply(t *testing.T) {
	t.Chdir("../..")
	for _, m := range mutants {
		if _, err := m.apply(); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}

		files, _ := filepath.Glob(m.folder + "/*_test.go")
		sources := readAll(t, files...)
		for _, test := range regexp.MustCompile(`Test\w+`).FindAllString(m.tests, -1) {
			if !strings.Contains(sources, "\nfunc "+test) {
				t.Errorf("%s: %s has no test %s", m.name, m.folder, test)
			}
		}
	}
}

func TestMutants_CoverEachPromiseOfREADME(t *testing.T) {
	t.Chdir("../..")
	_, section, _ := strings.Cut(readAll(t, "README.md"), "\n## What is promised\n")
	section, _, _ = strings.Cut(section, "\n## ")
	promises := regexp.MustCompile(`(?m)^- \*\*.*`).FindAllString(section, -1)
	if len(promises) == 0 {
		t.Fatal(`README.md has no list under "What is promised"`)
	}

	for _, promise := range promises {
		if !slices.ContainsFunc(mutants, func(m mutant) bool { return strings.Contains(promise, m.promise) }) {
			t.Errorf("no mutant in test/mutants/list.go quotes this promise: %s", promise)
		}
	}
}
