package loadcmd

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"gamed"
	"gamed/internal/cli"
	"gamed/loadtest"
)

var race = loadtest.Scenario{Name: "race", Play: func(context.Context, *loadtest.Player) error { return nil }}

func commandsOf(extensions ...gamed.Extension) []*cobra.Command {
	p := cli.Program{Extend: func(*cobra.Command, *cli.Env) {}}
	for _, x := range extensions {
		x.ExtendProgram(&p)
	}

	root := &cobra.Command{Use: "mygame"}
	p.Extend(root, nil)
	return root.Commands()
}

func TestNew_AddsCommandOnlyWithScenarios(t *testing.T) {
	if got := commandsOf(New(race)); len(got) != 1 || !strings.Contains(got[0].Long, "mygame load --help") {
		t.Errorf("commands = %v, want mygame load", got)
	}
	if got := commandsOf(New()); len(got) != 0 {
		t.Errorf("commands without a scenario = %v, want none", got)
	}
}

func TestNew_TwicePanics(t *testing.T) {
	defer func() {
		if said := fmt.Sprint(recover()); !strings.Contains(said, "one call of loadcmd.New") {
			t.Errorf("panic = %s, want the advice to call loadcmd.New once", said)
		}
	}()
	commandsOf(New(race), New(race))
}
