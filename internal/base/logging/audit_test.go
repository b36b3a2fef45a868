package logging

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/internal/testkit/tier"
)

func TestAuditLog_BoundedButKeepsRoleHolders(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		var text strings.Builder
		audit := NewAudit(slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelError})))
		for i := range 2 * maxRoutineCalls {
			audit.RecordStranger(RoleCall{Player: "guest-" + strconv.Itoa(i), Event: "deposit"})
			audit.RecordRoutine(RoleCall{Player: "bob", Topic: "trivia:" + strconv.Itoa(i), Event: "noise"})
		}
		for range 90 {
			audit.RecordRoutine(RoleCall{Player: "ann", Event: "status"})
			audit.Record(RoleCall{Player: "ann", Event: "ban"})
			time.Sleep(time.Second)
		}

		for event, want := range map[string]int{"deposit": maxThrottleKinds + 1, "noise": 2 * maxRoutineCalls, "status": 2, "ban": 90} {
			if got := strings.Count(text.String(), "event="+event); got != want {
				t.Errorf("%s has %d lines, want %d", event, got, want)
			}
		}
		if len(audit.loggedAt) > maxRoutineCalls {
			t.Errorf("len(loggedAt) = %d, want at most %d", len(audit.loggedAt), maxRoutineCalls)
		}
	})
}
