//go:build integration

package conformance

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// generate writes the types of the built-in games, and a program that uses them, into a new directory.
func generate(t *testing.T, file, program string, flags ...string) (dir string) {
	dir = t.TempDir()
	text, err := exec.CommandContext(t.Context(), testkit.Gamed(t), append([]string{"types", "duel:ranks"}, flags...)...).Output()
	testkit.Must(t, err)
	source, err := os.ReadFile(filepath.Join("testdata", program))
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(filepath.Join(dir, file), text, 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, program), source, 0o600))
	return dir
}

func runIn(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", program, err, out)
	}
	return string(out)
}

// The program contains mistakes that the generated types must detect.
func TestGeneratedTypeScript(t *testing.T) {
	t.Parallel()
	tsc := tier.RequireProgram(t, "tsc", "node-typescript")
	library, err := os.ReadFile("../../sdk/js/gamed.d.ts")
	testkit.Must(t, err)
	dir := generate(t, "games.d.ts", "typed.ts", "--ts", "--import", "./gamed")
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "gamed.d.ts"), library, 0o600))
	runIn(t, dir, tsc, "--noEmit", "--strict", "--target", "es2018", "--moduleResolution", "node", "--lib", "es2018", "typed.ts")
}

func TestGeneratedCSharp(t *testing.T) {
	t.Parallel()
	mcs := tier.RequireProgram(t, "mcs", "mono-mcs")
	mono := tier.RequireProgram(t, "mono", "mono-runtime")
	library, err := filepath.Abs("../../sdk/csharp/Gamed.cs")
	testkit.Must(t, err)
	dir := generate(t, "Games.cs", "Typed.cs", "--csharp")
	runIn(t, dir, mcs, "-langversion:7", "-warnaserror", "Typed.cs", "Games.cs", library)

	node := testkit.Serve(t, exec.CommandContext(t.Context(), testkit.Gamed(t)))
	if got := runIn(t, dir, mono, "Typed.exe", node.Players); got != "member ann\nann said hello\n" {
		t.Errorf("Typed.exe printed %q, want ann as a member and her message", got)
	}
}

func TestJavaScript_PreservesLargeIntegersAndBytes(t *testing.T) {
	t.Parallel()
	node := tier.RequireProgram(t, "node", "nodejs")
	server := testkit.Serve(t, exec.CommandContext(t.Context(), testkit.Gamed(t)))
	runIn(t, "testdata", node, "values.mjs", server.Players)
}

func TestJavaScript_BundlesWithoutFlags(t *testing.T) {
	t.Parallel()
	esbuild := tier.RequireProgram(t, "esbuild", "esbuild")
	dir := newJavaScriptApp(t, "app.js", `export * from "gamed";`)

	bundle := runIn(t, dir, esbuild, "app.js", "--bundle")
	if found := regexp.MustCompile(`\b(import|require)\(|\bBuffer\.`).FindString(bundle); found != "" {
		t.Errorf("the bundle for browsers contains %q, want no imports and nothing of Node", found)
	}
	if runIn(t, dir, esbuild, "app.js", "--bundle", "--target=es2020") != bundle {
		t.Error("esbuild rewrote gamed.js for ES2020, want no newer syntax")
	}
}

// newJavaScriptApp returns a new directory with one source file, in which the library's package is installed.
func newJavaScriptApp(t *testing.T, file, source string) (dir string) {
	dir = t.TempDir()
	testkit.Must(t, os.CopyFS(filepath.Join(dir, "node_modules", "gamed"), os.DirFS("../../sdk/js")))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, file), []byte(source), 0o600))
	return dir
}
