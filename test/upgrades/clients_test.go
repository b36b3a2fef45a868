//go:build integration

package upgrades

import (
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestPredecessor_Clients runs each release's conformance suite, with its four libraries, against the nodes of the other release.
// It selects the tests that talk to a real node. The others use a scripted server, so the node's release cannot affect them.
func TestPredecessor_Clients(t *testing.T) {
	tests := []string{"TestChaos", "TestBurst_ExecutesInOrder", "TestReadmes", "TestAccount_LinkAndEraseInEachLibrary",
		"TestJavaScript_GuestSurvivesReload", "TestJavaScript_SignInFlowOfGuide", "TestJavaScript_PreservesLargeIntegersAndBytes",
		"TestGeneratedCSharp", "TestGeneratedTypeScript"}
	if tier.IsFull() {
		tests = append(tests, "TestSilentNode", "TestProxies") // these wait for timeouts
	}

	oldSource := testkit.PredecessorSource(t, root)
	oldBinary := filepath.Join(t.TempDir(), "gamed")
	run(t, oldSource, "go", "build", "-buildvcs=false", "-ldflags=-s", "-o", oldBinary, "./cmd/gamed")

	for _, c := range []struct{ name, suite, binary string }{
		{name: "old libraries", suite: oldSource, binary: testkit.Gamed(t)},
		{name: "new libraries", suite: root, binary: oldBinary},
	} {
		t.Run(c.name, func(t *testing.T) {
			if !tier.IsFull() { // the full tier checks promised times
				t.Parallel()
			}
			out := run(t, c.suite, "env", "GAMED_BINARY="+c.binary, "go", "test", "-tags=integration", "-vet=off", "-count=1", "-v",
				"-run=^("+strings.Join(tests, "|")+")$", "./test/conformance")
			for _, test := range tests {
				if !strings.Contains(out, "--- PASS: "+test+" ") {
					t.Errorf("%s did not run: it was skipped or renamed", test)
				}
			}
		})
	}
}
