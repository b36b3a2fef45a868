package command

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/loadtest/report"
)

func TestRun_UsageErrorLeavesNoEarlierPage(t *testing.T) {
	program := Program{Name: "load", Scenarios: []Scenario{{Name: "race", Players: 1}}}
	for _, line := range []string{"--no-such-flag 5", "--players many", "race --stages soon", "no-such-scenario", "verify no-such-file"} {
		page := filepath.Join(t.TempDir(), "report.html")
		if err := (&report.Report{Scenario: "race", OK: true}).WritePageFile(page); err != nil {
			t.Fatal(err)
		}

		code := program.Run(t.Context(), append(strings.Fields(line), "--html", page), nil, io.Discard, io.Discard)
		if text, _ := os.ReadFile(page); code != ExitUsage || !strings.Contains(string(text), "FAILED: nothing was checked") {
			t.Errorf("%s: exit code = %d, page = %.230q; want %d and a failure", line, code, text, ExitUsage)
		}
	}
}

func TestRun_UsageErrorKeepsOtherFiles(t *testing.T) {
	checks := filepath.Join(t.TempDir(), "checks.jsonl")
	if err := os.WriteFile(checks, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}

	program := Program{Name: "load", Scenarios: []Scenario{{Name: "race"}}}
	program.Run(t.Context(), []string{"verify", "--html", checks}, nil, io.Discard, io.Discard)
	if text, _ := os.ReadFile(checks); string(text) != "{}" {
		t.Errorf("the file has %.100q, want it unchanged", text)
	}
}
