package arch

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// testBody matches a test function with its name and its body.
	testBody = regexp.MustCompile(`(?ms)^func (Test\w+)\(t \*testing\.T\) \{\n(.*?)^\}`)
	// skipsInCI matches a skip anywhere in a body, or a statement that leaves the whole test to the full tier.
	skipsInCI = regexp.MustCompile(`(?m)\bt\.Skip(f|Now)?\(|^\ttier\.Require\(t, tier\.Full\)`)
	// ownSwitch matches the definition of a flag, or a check of -short.
	ownSwitch = regexp.MustCompile(`\bflag\.[A-Z]\w*\((?:&\w+, )?"([\w.-]+)", [^\n]*,|testing\.(Short)\(\)`)
)

// testFlags are the only flags that tests may define.
var testFlags = []string{"hunt", "update", "follow"}

// judgeTiers finds in a file of tests what the ci tier would find later: a promised test that skips. It also finds new switches.
func judgeTiers(file, source string, promised []string) (findings []string) {
	for _, m := range testBody.FindAllStringSubmatch(source, -1) {
		if slices.Contains(promised, m[1]) && skipsInCI.MatchString(m[2]) {
			findings = append(findings, fmt.Sprintf("%s: %s skips, but a promise names it: give it a size for the ci tier", file, m[1]))
		}
	}

	if strings.Contains(source, "synctest.Test(") {
		findings = append(findings, file+" calls synctest.Test, which hides a skip: call tier.InFakeTime")
	}

	for _, m := range ownSwitch.FindAllStringSubmatch(source, -1) {
		if name := m[1] + m[2]; !slices.Contains(testFlags, name) {
			findings = append(findings, fmt.Sprintf("%s has the switch %s: take sizes and seeds from package tier", file, name))
		}
	}
	return findings
}

func TestTiers_TestsFollowRules(t *testing.T) {
	promised := mentions(read(t, "docs/reference/promises.md") + read(t, "SECURITY.md"))
	err := filepath.WalkDir(root, func(file string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(file, "_test.go") || strings.HasSuffix(filepath.ToSlash(file), "arch/tiers_test.go") {
			return err
		}

		source, err := os.ReadFile(file)
		report(t, judgeTiers(file, string(source), promised))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestTiers_RulesFindViolations(t *testing.T) {
	source := "var long = flag.Bool(\"long\", false, \"\")\n" +
		"func TestA(t *testing.T) {\n\tt.Skip()\n}\n" +
		"func TestB(t *testing.T) {\n\ttier.Require(t, tier.Full)\n}\n" +
		"func TestC(t *testing.T) {\n}\n" +
		"func TestD(t *testing.T) {\n\tt.Skip()\n\tsynctest.Test(t, f)\n}\n"
	want(t, judgeTiers("a_test.go", source, []string{"TestA", "TestB", "TestC"}),
		"hides a skip", "the switch long", "TestA skips", "TestB skips")
}

func TestWorkflows_RunEachStep(t *testing.T) {
	for variable, workflow := range map[string]string{"steps": "ci.yml", "nightly_steps": "nightly.yml"} {
		_, rest, _ := strings.Cut(read(t, ".ci/run"), "\n"+variable+"='")
		steps, _, _ := strings.Cut(rest, "'")
		if matrix := "step: [" + strings.ReplaceAll(steps, " ", ", ") + "]"; !strings.Contains(read(t, ".github/workflows/"+workflow), matrix) {
			t.Errorf("%s is missing the line %q", workflow, matrix)
		}
	}
}
