package scenario

import (
	"errors"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
	"gamed/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m, 6) } // scenarios mostly wait, and those that share a fault must run at the same time

// Invalid options must be rejected before the scenario connects.
func TestScenario_InvalidOptions(t *testing.T) {
	one := Site{Addrs: []string{"127.0.0.1:1"}, Players: 10}
	two := Site{Addrs: []string{"127.0.0.1:1", "127.0.0.1:2"}, Players: 10}
	ctx := t.Context()
	for name, play := range map[string]func() (*report.Report, error){
		"bank nowhere":           func() (*report.Report, error) { return PlayBank(ctx, Site{Players: 1}, 0) },
		"chat without players":   func() (*report.Report, error) { return PlayChat(ctx, Site{Addrs: one.Addrs}, 5, 0) },
		"roam on one node":       func() (*report.Report, error) { return PlayRoam(ctx, one, time.Second, false) },
		"roam negative":          func() (*report.Report, error) { return PlayRoam(ctx, two, -1, false) },
		"show unknown questions": func() (*report.Report, error) { return PlayShow(ctx, one, ShowOptions{Set: "none"}) },
		"show too many":          func() (*report.Report, error) { return PlayShow(ctx, one, ShowOptions{Questions: 10_000}) },
		"crowd without players":  func() (*report.Report, error) { return Idle().Play(ctx, Site{Addrs: one.Addrs}) },
	} {
		if r, err := play(); err == nil || errors.Is(err, cluster.ErrConnect) {
			t.Errorf("%s: result = %+v, %v, want a validation error", name, r, err)
		}
	}
}
