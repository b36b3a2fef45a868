package loadtest_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"gamed/internal/loadtest/command"
	"gamed/loadtest"
)

func TestScenario_CannotShadowCommand(t *testing.T) {
	defer func() {
		if said := fmt.Sprint(recover()); !strings.Contains(said, "verify already") {
			t.Errorf("panic = %s, want a conflict with the command verify", said)
		}
	}()

	scenario := command.ScenarioOf(loadtest.Scenario{Name: "verify", Play: func(context.Context, *loadtest.Player) error { return nil }})
	program := command.Program{Scenarios: []command.Scenario{scenario}}
	program.Run(t.Context(), []string{"--help"}, nil, io.Discard, io.Discard)
}
