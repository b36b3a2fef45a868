//go:build integration

package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/testkit"
)

func TestUpdate_ReplacesOnlyAnUneditedCopy(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "duel")
	read := func(file string) string {
		text, _ := os.ReadFile(filepath.Join(dir, file))
		return string(text)
	}
	expect(t, cmdkit.ExitOK, "new", dir, "--source", "../..")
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
	expect(t, cmdkit.ExitUsage, "update", t.TempDir(), "--source", "../..")
	expect(t, cmdkit.ExitProblem, "update", dir, "--source", "../..")
	if read(patch) == "" {
		t.Error("update without --force deleted a local edit")
	}

	expect(t, cmdkit.ExitOK, "update", dir, "--source", "../..", "--force")
	if read(patch) != "" || !strings.Contains(read("go.mod"), stamp.Version) || read(".gitattributes") != "*.png binary\n"+vendorAttributes {
		t.Errorf("update --force: want no patch, the new version and merged attributes, got %q\n%s\n%s",
			read(patch), read("go.mod"), read(".gitattributes"))
	}
}

func TestUpdate_KeepsWhatNoChecksumCovers(t *testing.T) {
	t.Setenv("GOPROXY", "off") // go mod tidy must not wait for the network
	dir := t.TempDir()
	const ownTest = vendorDir + "/game/own_test.go"
	goMod := "module duel\n\nrequire gamed v0.0.0\n\nreplace gamed => ./" + vendorDir + "\n"
	for _, step := range []struct {
		name       string
		hasOwnTest bool
		backups    int
	}{{"no stamp", true, 1}, {"unchanged", false, 1}, {"added test", true, 2}} {
		files := fileSet{"go.mod": goMod}
		if step.hasOwnTest {
			files[ownTest] = "package game\n"
		}
		testkit.Must(t, files.writeTo(dir))
		expect(t, cmdkit.ExitOK, "update", dir, "--source", "../..")

		backups, _ := filepath.Glob(filepath.Join(dir, vendorDir+"-*"))
		tests, _ := filepath.Glob(filepath.Join(dir, vendorDir+"-*.old/game/own_test.go"))
		if len(backups) != step.backups || len(tests) != step.backups {
			t.Errorf("%s: backups = %v, preserved tests = %v, want %d of each", step.name, backups, tests, step.backups)
		}
	}
}

func TestUpdate_AdvisesOnScenariosOption(t *testing.T) {
	for options, want := range map[string]string{
		"Scenarios: []loadtest.Scenario{Race, Duel}":       "Extensions: []gamed.Extension{loadcmd.New(Race, Duel)}",
		"Extensions: []gamed.Extension{loadcmd.New(Race)}": "",
	} {
		dir := t.TempDir()
		testkit.Must(t, fileSet{"main.go": "func main() { gamed.MainWith(gamed.Options{" + options + "}) }"}.writeTo(dir))
		if got := adviseOnScenarios(dir); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("advice for %s = %q, want %q", options, got, want)
		}
	}
}

func TestVersionInChangelog_MarksUnreleasedChanges(t *testing.T) {
	for changelog, want := range map[string]string{
		"\n## 0.2.0\n## 0.1.0\n":      "v0.2.0",
		"\n## Unreleased\n## 0.1.9\n": "v0.2.0-dev-0123456789ab",
	} {
		if got := versionInChangelog(changelog, "0123456789abcdef"); got != want {
			t.Errorf("versionInChangelog(%q) = %s, want %s", changelog, got, want)
		}
	}
}
