package arch

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	// quoted matches text in backticks on one line.
	quoted = regexp.MustCompile("`([^`\n]+)`")
	// symbol matches pkg.Symbol or pkg.Type.Method, with or without parentheses.
	symbol = regexp.MustCompile(`^([a-z][a-z0-9]*)\.([A-Za-z_]\w*(?:\.[A-Za-z_]\w*)?)(?:\(\))?$`)
	// testName matches the name of a test function.
	testName = regexp.MustCompile(`^(?:Test|Fuzz|Benchmark|Example)[A-Z]\w*$`)
	fence    = regexp.MustCompile("(?ms)^```.*?^```$")
)

// notSymbols are file extensions, which look like symbols.
var notSymbols = []string{"go", "md", "yml", "yaml", "json", "txt", "sh", "sum", "mod", "py", "c"}

// mentions returns everything in backticks outside fenced blocks, each once.
func mentions(text string) []string {
	var out []string
	for _, m := range quoted.FindAllStringSubmatch(fence.ReplaceAllString(text, ""), -1) {
		if !slices.Contains(out, m[1]) {
			out = append(out, m[1])
		}
	}
	return out
}

// judgeSymbols checks the Go names in a document. found counts those that exist.
func judgeSymbols(pkgs map[string]*pkg, file, text string) (found int, findings []string) {
	byName := map[string][]*pkg{}
	foreign := map[string]bool{}
	for _, p := range pkgs {
		byName[p.name] = append(byName[p.name], p)
		for to := range p.imports {
			foreign[path.Base(to)] = true
		}
	}

	for _, word := range mentions(text) {
		m := symbol.FindStringSubmatch(word)
		if m == nil || slices.Contains(notSymbols, m[2]) {
			continue
		}
		ours := byName[m[1]]
		switch {
		case slices.ContainsFunc(ours, func(p *pkg) bool { return p.symbols[m[2]] }):
			found++
		case len(ours) > 0:
			findings = append(findings, fmt.Sprintf("%s names `%s`: package %s has no %s", file, word, m[1], m[2]))
		case !foreign[m[1]]:
			findings = append(findings, fmt.Sprintf("%s names `%s`: there is no package %s", file, word, m[1]))
		}
	}
	return found, findings
}

// judgeTests checks the names of tests in a document.
func judgeTests(pkgs map[string]*pkg, file, text string) (found int, findings []string) {
	for _, word := range mentions(text) {
		if !testName.MatchString(word) {
			continue
		}
		exists := false
		for _, p := range pkgs {
			exists = exists || p.tests[word]
		}
		if exists {
			found++
		} else {
			findings = append(findings, fmt.Sprintf("%s names the test `%s`, which does not exist: a promise without proof", file, word))
		}
	}
	return found, findings
}

func TestDocs_NamedSymbolsExist(t *testing.T) {
	pkgs := parse(t, root)
	for page, atLeast := range map[string]int{"architecture.md": 10, "internals.md": 10, "connections.md": 5} {
		file := "docs/how-it-works/" + page
		found, findings := judgeSymbols(pkgs, file, read(t, file))
		report(t, findings)
		if found < atLeast {
			t.Errorf("%s names %d Go symbols, want at least %d", file, found, atLeast)
		}
	}
}

func TestDocs_NamedTestsExist(t *testing.T) {
	pkgs := parse(t, root)
	found, findings := judgeTests(pkgs, "docs/reference/promises.md", read(t, "docs/reference/promises.md"))
	guards, more := judgeTests(pkgs, "SECURITY.md", read(t, "SECURITY.md"))
	findings = append(findings, more...)

	if found == 0 || guards == 0 {
		t.Error("docs/reference/promises.md or SECURITY.md names no test: each promise names the one that proves it")
	}

	for name, text := range readPages(t) {
		if !isManualPage(name) {
			continue
		}
		_, more := judgeTests(pkgs, name, text)
		findings = append(findings, more...)
	}
	report(t, findings)
}

func TestDocs_RulesFindViolations(t *testing.T) {
	dir := write(t, map[string]string{
		"shard/a.go": "package shard\nimport \"net\"\nvar _ net.Conn\ntype Router struct{ Table int }\nfunc (r *Router) Route() {}\nconst " +
			"None = 1\n",
		"shard/a_test.go": "package shard\nimport \"testing\"\nfunc TestRoute(t *testing.T) {}\n",
	})

	pkgs := parse(t, dir)
	text := "`shard.Router` `shard.Router.Route()` `shard.Router.Table` `shard.None` `net.Conn` `config.go`\n```\n`shard.InAFence`\n```\n" +
		"`shard.Rooter` `shard.Router.Gone` `shrad.Router` `TestRoute` `TestGone`"
	found, findings := judgeSymbols(pkgs, "doc", text)
	if found != 4 {
		t.Errorf("%d symbols found, want 4", found)
	}

	want(t, findings, "package shard has no Rooter", "package shard has no Router.Gone", "there is no package shrad")
	found, findings = judgeTests(pkgs, "doc", text)
	if found != 1 {
		t.Errorf("%d tests found, want 1", found)
	}
	want(t, findings, "`TestGone`")
}

// decisionHead matches the first three lines of a decision. Its groups are the number, the title, the date and the status.
var decisionHead = regexp.MustCompile(`^# (\d{4}) (.+)\n\nDate: (\S+)\. Status: (accepted|superseded (?:in part )?by \[\d{4}\]\(.+\))\.\n`)

// judgeDecision checks that a decision record has a date, a status and its four sections, and that the index matches it.
func judgeDecision(name, text, index string) (findings []string) {
	for _, part := range []string{"**Decision.**", "**Cost.**", "**Pay-off.**", "**Look again**"} {
		if !strings.Contains(text, part) {
			findings = append(findings, name+" lacks "+part)
		}
	}

	head := decisionHead.FindStringSubmatch(text)
	if head == nil || head[1] != name[:4] {
		return append(findings, name+` does not begin with "# NUMBER Title", an empty line, and "Date: YYYY-MM-DD. Status: accepted."`)
	}
	if _, err := time.Parse(time.DateOnly, head[3]); err != nil {
		findings = append(findings, fmt.Sprintf("%s has a wrong date: %v", name, err))
	}

	row := fmt.Sprintf("| [%s](%s) | %s | %s |", head[1], name, head[2], head[4])
	if !strings.Contains(index, row) {
		findings = append(findings, name+" is not in docs/adr/README.md as "+row)
	}
	return findings
}

func TestDecisions_AreComplete(t *testing.T) {
	index := read(t, "docs/adr/README.md")
	entries, err := os.ReadDir(filepath.Join(root, "docs/adr"))
	if err != nil {
		t.Fatal(err)
	}

	for _, e := range entries {
		if e.Name() != "README.md" {
			report(t, judgeDecision(e.Name(), read(t, "docs/adr/"+e.Name()), index))
		}
	}

	want(t, judgeDecision("0001-a.md", "# 0002 A\n**Decision.** **Cost.** **Pay-off.**", ""),
		"does not begin", "lacks **Look again**")

	const parts = "**Decision.** **Cost.** **Pay-off.** **Look again**"
	want(t, judgeDecision("0001-a.md", "# 0001 A\n\nDate: 2026-01-01. Status: superseded.\n"+parts, ""), "does not begin")
	want(t, judgeDecision("0001-a.md", "# 0001 A\n\nDate: 2026-13-01. Status: accepted.\n"+parts, "| [0001](0001-a.md) | B | accepted |"),
		"wrong date", "is not in")
}

// TestExampleGame_IsShort: a game, its test and a server that plays it take less than 40 lines. README.md shows them as they are in
// examples/button, where they are tested, and its commands make a module of them.
func TestExampleGame_IsShort(t *testing.T) {
	readme := read(t, "README.md")
	lines := 0
	for _, file := range []string{"button.go", "button_test.go"} {
		text := read(t, "examples/button/"+file)
		lines += strings.Count(text, "\n")
		if !strings.Contains(readme, "```go\n"+text+"```\n") {
			t.Errorf("README.md does not show %s verbatim", file)
		}
	}

	if lines >= 40 {
		t.Errorf("the example has %d lines, want fewer than 40", lines)
	}
}
