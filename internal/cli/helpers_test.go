package cli

import (
	"strings"
	"testing"
)

func expect(t *testing.T, code int, args ...string) string {
	t.Helper()
	return expectWithInput(t, code, "", args...)
}

func expectWithInput(t *testing.T, code int, input string, args ...string) string {
	t.Helper()
	tm := newTerminal()
	tm.Stdin = strings.NewReader(input)
	if got := tm.run(args...); got != code {
		t.Fatalf("%v: exit code %d, want %d: %s", args, got, code, tm.err.String())
	}
	return tm.out.String()
}
