package ops

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/protocol"
)

func TestSymptoms_OnlyLoopWithoutGuestsWarns(t *testing.T) {
	var log strings.Builder
	metrics := prometheus.NewRegistry()
	symptoms := entity.NewSymptomRegistry(slog.New(slog.NewTextHandler(&log, nil)), metrics)
	games := map[string]*part.Game{"open": {Guests: []string{"*"}}, "closed": {}}
	now := time.Now()

	for i := range 5000 {
		text := fmt.Sprint(i, strings.Repeat("x", 1000))
		symptoms.Record(now, entity.Symptom{Kind: entity.RefusedCasts, Game: "open", Topic: text, Event: text, Cause: text,
			Code: protocol.CodeInvalid, IsMalformed: true, Count: 1})
	}
	symptoms.Record(now, entity.Symptom{Kind: entity.DroppedTicks, Game: "closed", Count: 10})
	symptoms.Record(now, entity.Symptom{Kind: entity.DroppedTicks, Game: "open", Count: 9})
	for name := range games {
		symptoms.Record(now, entity.Symptom{Kind: entity.Panics, Game: name, Count: 5, LoopsUntil: now.Add(5 * time.Minute)})
	}

	families, err := metrics.Gather()
	if err != nil || len(families[0].GetMetric()) != 1 || families[0].GetMetric()[0].GetCounter().GetValue() != 5000 {
		t.Errorf("Gather = %v, %v, want one series with the value 5000", families, err)
	}
	if log.Len() == 0 || log.Len() > 40_000 {
		t.Errorf("log size = %d bytes, want 1 to 40000", log.Len())
	}

	for step, want := range []int{8, 2, 0} {
		findings := diagnoseSymptoms(symptoms.Current(now.Add(time.Duration(step)*4*time.Minute)), games)
		if len(findings) != want {
			t.Errorf("findings after %d minutes = %v, want %d", 4*step, findings, want)
		}
		for _, f := range findings {
			if (f.Level == admin.Warning) != strings.HasPrefix(f.Text, "game closed has panics") {
				t.Errorf("finding = %v, want a warning only for the panics of the game without guests", f)
			}
		}
	}
}

func TestSymptoms_UndoneHookWarns(t *testing.T) {
	findings := diagnoseSymptoms([]entity.Symptom{{Kind: entity.UndoneHooks, Game: "cup", Topic: "cup:final", Count: 1}}, nil)
	if len(findings) != 1 || findings[0].Level != admin.Warning || !strings.Contains(findings[0].Text, "cup:final") {
		t.Errorf("findings = %v, want a warning that names the room", findings)
	}
}
