package demo

import (
	"regexp"
	"strings"
	"testing"

	"gamed/internal/cli"

	"github.com/spf13/cobra"
)

// Every example in every --help can be pasted into a shell: its command exists and accepts its flags and arguments.
func TestExamplesInHelp(t *testing.T) {
	example := regexp.MustCompile(`(?m)^ +(?:.*\| |(?:\w+=\S+ )*)gamed\b([^|>&#\n]*)`)
	for todo := []*cobra.Command{cli.NewRoot(&newTerminal().Env)}; len(todo) > 0; todo = append(todo[1:], todo[0].Commands()...) {
		for line := range strings.Lines(todo[0].Example) {
			found := example.FindStringSubmatch(line)
			if found == nil {
				t.Errorf("the example is not a gamed command: %s", line)
				continue
			}
			cmd, args, err := cli.NewRoot(&newTerminal().Env).Find(cli.JoinWatchArg(strings.Fields(found[1])))
			if err == nil {
				err = cmd.ParseFlags(args)
			}
			if err == nil {
				err = cmd.ValidateArgs(cmd.Flags().Args())
			}
			if err != nil {
				t.Errorf("%s: %v", strings.TrimSpace(line), err)
			}
		}
	}
}
