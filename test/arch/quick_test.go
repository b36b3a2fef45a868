package arch

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// smokeTest is the one file of the quick tier that may run a real node.
const smokeTest = "internal/show/demo/smoke_test.go"

// simulatorMain may start a process, because that only runs simulations in fake time.
const simulatorMain = "test/sim/main_test.go"

var (
	integrationTag    = regexp.MustCompile(`\A//go:build integration( &&.*)?\n`)
	commentOrLiteral  = regexp.MustCompile("//.*|`[^`]*`|" + `"(\\.|[^"\\\n])*"|'(\\.|[^'\\])+'`)
	startsClusterNode = regexp.MustCompile(`\bstartN?\(t\b`)
)

// integrationCalls lists what only an integration test may call. A rule with a folder applies to that package alone.
var integrationCalls = []struct {
	folder string
	call   *regexp.Regexp
	effect string
}{
	{call: regexp.MustCompile(`\b(exec\.Command\w*|os\.StartProcess|testscript\.Run|subprocess\.\w+)\(`), effect: "starts a process"},
	{call: regexp.MustCompile(`\b(testkit\.Serve|StartNodes|StartPostgres|tier\.RequireProgram|demoing)\(`), effect: "starts a process"},
	{call: regexp.MustCompile(`\b(testkit\.Gamed|cluster\.Build|packages\.Load)\(`), effect: "calls the compiler"},
	{call: regexp.MustCompile(`\b(gamed|node)\.New\(`), effect: "runs a node in real time"},
	{folder: "internal/node", call: regexp.MustCompile(`\sNew\(`), effect: "runs a node in real time"},
	{call: regexp.MustCompile(`\btier\.Require\(`), effect: "never runs in the quick tier"},
}

// checkQuickTier reports why a test file needs the build tag "integration", if it does not have it.
func checkQuickTier(file, source string) (findings []string) {
	code := commentOrLiteral.ReplaceAllString(source, "")
	if strings.Contains(code, "tier.Require(t, tier.CI)") {
		return []string{file + " skips below the ci tier: use the build tag integration instead"}
	}

	tests := testBody.FindAllStringSubmatch(code, -1)
	isSmokeTest := file == smokeTest && len(tests) == 1
	isSimulatorMain := file == simulatorMain && len(tests) == 0
	isOnlyCompiled := path.Base(file) == "example_test.go" && len(tests) == 0 && !strings.Contains(source, "// Output:")
	if integrationTag.MatchString(source) || isSmokeTest || isSimulatorMain || isOnlyCompiled {
		return nil
	}

	const advice = "move it to a file that begins with //go:build integration"
	for _, rule := range integrationCalls {
		if rule.folder != "" && rule.folder != path.Dir(file) {
			continue
		}
		if call := rule.call.FindString(code); call != "" {
			findings = append(findings, fmt.Sprintf("%s: %s %s: %s", file, strings.Trim(call, "( \t"), rule.effect, advice))
		}
	}

	// The tests of gossip and mesh start their nodes with the same helper in real time and in fake time.
	if strings.HasPrefix(file, "internal/cluster/") {
		for _, test := range tests {
			if startsClusterNode.MatchString(test[2]) && !strings.Contains(test[2], "InFakeTime(") {
				findings = append(findings, fmt.Sprintf("%s: %s runs a node in real time: %s", file, test[1], advice))
			}
		}
	}
	return findings
}

func TestQuickTier_HasNoIntegrationTests(t *testing.T) {
	for file, source := range readFiles(t, "_test.go") {
		if path.Dir(file) != "deploy/kubernetes" { // a separate module, which go test ./... does not enter
			report(t, checkQuickTier(file, source))
		}
	}
}

func TestQuickTier_RulesFindViolations(t *testing.T) {
	const tag = "//go:build integration && unix\n"
	test := func(body string) string { return "func TestA(t *testing.T) {\n\t" + body + "\n}\n" }

	allowed := slices.Concat(
		checkQuickTier("a_test.go", tag+test(`exec.Command("go")`)),
		checkQuickTier("a_test.go", test(`New("node.New()") // gamed.New()`)),
		checkQuickTier("example_test.go", "gamed.New()"),
		checkQuickTier("internal/cluster/a_test.go", test("tier.InFakeTime(t, func() { start(t) })")),
		checkQuickTier(smokeTest, test("demoing(t)")),
	)
	want(t, allowed)

	want(t, checkQuickTier("a_test.go", test(`exec.Command("go")`)), "exec.Command starts a process")
	want(t, checkQuickTier("a_test.go", test("testkit.Gamed(t)")), "calls the compiler")
	want(t, checkQuickTier("a_test.go", tag+test("tier.Require(t, tier.CI)")), "use the build tag")
	want(t, checkQuickTier("example_test.go", "gamed.New()\n// Output: 1"), "gamed.New runs a node")
	want(t, checkQuickTier("internal/node/a_test.go", test("New(options)")), "New runs a node")
	want(t, checkQuickTier("internal/cluster/a_test.go", test("start(t)")), "TestA runs a node")
	want(t, checkQuickTier(smokeTest, test("demoing(t)")+test("")), "starts a process")
}
