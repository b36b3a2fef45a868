package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"gamed/internal/testkit/tier"
)

// promisePages are the documents that cite tests as proof of a guarantee. These tests must not be skipped.
var promisePages = []string{"docs/reference/promises.md", "SECURITY.md"}

var quotedTest = regexp.MustCompile("`((?:Test|Fuzz)[A-Z]\\w*)`")

// readPromises returns the names of the tests that promisePages cite as proof of a guarantee. A name stands for the tests of that name in
// all packages.
func readPromises(root string, packages []testPackage) (map[string]bool, error) {
	promised := map[string]bool{}
	for _, page := range promisePages {
		text, err := os.ReadFile(filepath.Join(root, page))
		if err != nil {
			return nil, err
		}

		for _, match := range quotedTest.FindAllStringSubmatch(string(text), -1) {
			name := match[1]
			if !slices.ContainsFunc(packages, func(p testPackage) bool { return slices.Contains(p.tests, name) }) {
				return nil, fmt.Errorf("%s names %s, but no package has that test on this system", page, name)
			}
			promised[name] = true
		}
	}
	return promised, nil
}

// findBrokenPromise returns why a test that promisePages cite proves nothing although it did not fail, or "".
//
// A subtest may be skipped because it runs only in the full test tier (see tier.Require), if another subtest of the same test has passed.
// After any other skip, the test does not count as proof.
func (l *testLog) findBrokenPromise(name string) string {
	for _, record := range l.family(name) {
		if record.status() != skipped {
			continue
		}

		slash := strings.LastIndexByte(record.name, '/')
		if slash < 0 || record.needs != tier.Full.String() {
			return fmt.Sprintf("a promise names it, but %s was skipped: %s", record.name, record.lastMessage())
		}

		cases := l.family(record.name[:slash])[1:]
		if !slices.ContainsFunc(cases, func(c *testRecord) bool { return c.status() == passed }) {
			return "a promise names it, but all its cases are left to the full tier"
		}
	}
	return ""
}
