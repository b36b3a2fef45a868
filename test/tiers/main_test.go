//go:build integration

package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// writeModule writes a module whose only promise names TestPromised. It has a package for each folder, with these test functions.
func writeModule(t *testing.T, functions map[string]string) string {
	t.Helper()
	files := map[string]string{"go.mod": "module sample\n\ngo 1.26\n", "docs/reference/promises.md": "`TestPromised`", "SECURITY.md": ""}
	for dir, source := range functions {
		files[dir+"/sample_test.go"] = "//go:build integration\n\npackage sample\n\nimport \"testing\"\n\n" + source
	}

	root := t.TempDir()
	for name, text := range files {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// check runs the command, and compares its result and its output.
func check(ctx context.Context, t *testing.T, root string, args []string, wantOK bool, wantTexts ...string) {
	t.Helper()
	var out strings.Builder
	err := run(ctx, root, args, &out)
	if (err == nil) != wantOK {
		t.Errorf("run = %v, want success: %t; output:\n%s", err, wantOK, &out)
	}
	if err != nil {
		out.WriteString(err.Error())
	}

	for _, text := range wantTexts {
		if !strings.Contains(out.String(), text) {
			t.Errorf("the output is missing %q:\n%s", text, &out)
		}
	}
}

func define(name, body string) string { return "func " + name + "(t *testing.T) {\n" + body + "\n}\n" }

const (
	passingCase = `t.Run("small", func(t *testing.T) {});`
	skippedCase = `t.Run("large", func(t *testing.T) { t.Skip("later") });`
	fullCase    = `t.Run("large", func(t *testing.T) { t.Attr("needs-tier", "full"); t.Skip() });`
)

func TestPromisedTest_MustRun(t *testing.T) {
	for name, c := range map[string]struct {
		body   string
		wantOK bool
		want   string
	}{
		"it passes":                  {body: "", wantOK: true, want: "2 passed, 0 failed, 1 skipped"},
		"it is skipped":              {body: `t.Skip("later")`, want: "a promise names it, but TestPromised was skipped: later"},
		"a case is skipped":          {body: passingCase + skippedCase, want: "TestPromised/large was skipped"},
		"it is left to full":         {body: `t.Attr("needs-tier", "full"); t.Skip()`, want: "TestPromised was skipped"},
		"one case is left to full":   {body: passingCase + fullCase, wantOK: true, want: "1 cases left to the full tier"},
		"all cases are left to full": {body: fullCase, want: "all its cases are left"},
	} {
		t.Run(name, func(t *testing.T) {
			root := writeModule(t, map[string]string{ // the test of the same name in the other package must not cover for it
				".": define("TestPromised", "") + define("TestOther", "t.Skip()"),
				"b": define("TestPromised", c.body),
			})
			check(t.Context(), t, root, []string{"ci"}, c.wantOK, c.want)
		})
	}
}

func TestPromisedTest_MustExistAndStart(t *testing.T) {
	root := writeModule(t, map[string]string{"a": define("TestOther", "")})
	check(t.Context(), t, root, []string{"ci"}, false, "no package has that test")

	root = writeModule(t, map[string]string{"a": define("TestPromised", "") + "func TestMain(*testing.M) {}"})
	check(t.Context(), t, root, []string{"ci"}, false, "| a | NOT RUN |")
}

func TestFullTier_RunsPastFailures(t *testing.T) {
	const measures = `t.Attr("time", "1s 2s a kill"); t.Attr("time", "1.5s 2s a kill")`
	root := writeModule(t, map[string]string{
		"a":   define("TestPanics", `panic("boom")`) + define("TestPromised", measures),
		"b/a": define("TestFails", "t.Log(\"a note\")\nt.Error(\"the reason\")"),
		"c":   define("TestBroken", "undefined()"),
	})
	check(t.Context(), t, root, []string{"full"}, false, "| a/TestPanics | FAILED |", "panic: boom", "| a/TestPromised | ok |",
		"| a/TestPromised: a kill | ok | 1.5s | promised: 2s |", "the reason |", "the tests did not compile |")
	check(t.Context(), t, root, []string{"full", "a/TestPromised"}, true, "1 passed, 0 failed")
}

// interrupter cancels a context when a text is printed.
type interrupter struct {
	strings.Builder
	text   string
	cancel context.CancelFunc
}

func (i *interrupter) Write(b []byte) (int, error) {
	if strings.Contains(string(b), i.text) {
		i.cancel()
	}
	return i.Builder.Write(b)
}

func TestInterrupt_StillPrintsTable(t *testing.T) {
	root := writeModule(t, map[string]string{"a": define("TestPromised", ""), "b": define("TestOther", "")})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	out := &interrupter{text: " s  a\n", cancel: cancel}
	err := run(ctx, root, []string{"full"}, out)
	if err == nil || !strings.Contains(out.String(), "| a | ok |") || !strings.Contains(out.String(), "| b | NOT RUN |") {
		t.Errorf("run = %v, want an error, with a ok and b NOT RUN; output:\n%s", err, out)
	}
}
