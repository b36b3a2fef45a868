package demo

import (
	"strings"
	"testing"
)

func TestShowStart_ListsSkippedQuestions(t *testing.T) {
	t.Parallel()
	host := newTerminal()
	host.Stdin = strings.NewReader("Who? {=Grant =Ulysses}")
	if code := host.run("show", "start", "-"); code != exitUsage || !strings.HasPrefix(host.err.String(), "line 1: skipped: players") {
		t.Errorf("exit code = %d, stderr = %q; want 2 and the skipped line", code, host.err.String())
	}
}
