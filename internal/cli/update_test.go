//go:build integration

package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/testkit"
)

func TestUpdate_ReplacesOnlyAnUneditedCopy(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "duel")
	read := func(file string) string {
		text, _ := os.ReadFile(filepath.Join(dir, file))
		return string(text)
	}
	expect(t, exitOK, "new", dir, "--source", "../..")
	stamp, err := verifyCopy(filepath.Join(dir, vendorDir))
	testkit.Must(t, err)
	for _, file := range []string{"README.md", vendorDir + "/sdk/csharp/Gamed.cs", vendorDir + "/sdk/python/gamed.py"} {
		if read(file) == "" {
			t.Errorf("%s is missing", file)
		}
	}

	tidy := exec.CommandContext(t.Context(), "go", "mod", "tidy", "-diff")
	tidy.Dir = dir
	if diff, _ := tidy.Output(); len(diff) > 0 { // without the network it fails, and prints no diff
		t.Errorf("go mod tidy -diff:\n%s", diff)
	}

	const patch = vendorDir + "/game/patch.go"
	goMod := read("go.mod")
	old := fileSet{patch: "package game\n", "go.mod": strings.Replace(goMod, stamp.Version, "v0.0.0", 1), ".gitattributes": "*.png binary"}
	testkit.Must(t, old.writeTo(dir))
	expect(t, exitUsage, "update", t.TempDir(), "--source", "../..")
	expect(t, exitProblem, "update", dir, "--source", "../..")
	if read(patch) == "" {
		t.Error("the edit is lost without --force")
	}

	expect(t, exitOK, "update", dir, "--source", "../..", "--force")
	if read(patch) != "" || !strings.Contains(read("go.mod"), stamp.Version) || read(".gitattributes") != "*.png binary\n"+vendorAttributes {
		t.Errorf("after the update: %q\n%s\n%s", read(patch), read("go.mod"), read(".gitattributes"))
	}
}

func TestVersionInChangelog_MarksUnreleasedChanges(t *testing.T) {
	for changelog, want := range map[string]string{
		"\n## 0.2.0\n## 0.1.0\n":      "v0.2.0",
		"\n## Unreleased\n## 0.1.9\n": "v0.1.10-dev-0123456789ab",
	} {
		if got := versionInChangelog(changelog, "0123456789abcdef"); got != want {
			t.Errorf("%q: %s, want %s", changelog, got, want)
		}
	}
}
