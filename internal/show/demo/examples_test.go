package demo

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"gamed/internal/cli"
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

func TestHelp_FitsOnAScreen(t *testing.T) {
	const maxLines, maxColumns = 36, 100
	var help strings.Builder
	cli.Run([]string{"--help"}, &cli.Env{Program: Program(), Stdout: &help})

	lines := strings.Split(strings.TrimSpace(help.String()), "\n")
	if len(lines) > maxLines || slices.ContainsFunc(lines, func(line string) bool { return len(line) > maxColumns }) {
		t.Errorf("want at most %d lines of %d columns; put a new command into a group:\n%s", maxLines, maxColumns, help.String())
	}
}
