package cli

import (
	"log/slog"
	"strings"
	"testing"
)

func TestStackExpander_BeginsAtThePanic(t *testing.T) {
	var out strings.Builder
	log := NewLogger(stackExpander{to: &out}, "text", slog.LevelInfo)
	log.Error("failed", "stack", "goroutine 7:\npanic({0x1})\n\tpanic.go:8\nmain.fill()\n\tpaint.go:12\n", "left_out", 3)
	if want := "msg=failed left_out=3\n    main.fill()\n        paint.go:12\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("the log has %q, want it to end with %q", out.String(), want)
	}
}
