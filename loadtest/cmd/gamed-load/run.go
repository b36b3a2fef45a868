package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"gamed/loadtest/cluster"
	"gamed/loadtest/scenario"
)

const (
	exitOK          = 0
	exitBroken      = 1
	exitUsage       = 2
	exitConnect     = 3
	exitInterrupted = 130
)

// Errors that only choose the exit code. The report has the details.
var (
	errBroken      = errors.New("a promise was broken, or a limit was exceeded")
	errInterrupted = errors.New("interrupted")
)

// run executes the command line and returns the exit code. args does not contain the program's name. When stop is closed, the load ends
// early and the results so far are reported.
func run(ctx context.Context, args []string, stop <-chan struct{}, stdout, stderr io.Writer) int {
	root := newRootCommand(args, stdout, stderr, func(ctx context.Context, o *options) error { return o.playAndReport(ctx, args, stop) })
	root.AddCommand(
		newCompareCommand(stdout),
		newRecordCommand(stop, stdout),
		newAgentCommand(stop, stdout, stderr),
		newGeneratorCommand(stderr),
	)
	err := root.ExecuteContext(ctx)
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, errBroken):
		return exitBroken
	case errors.Is(err, errInterrupted):
		return exitInterrupted
	}

	fmt.Fprintln(stderr, "gamed-load:", err)
	if errors.Is(err, cluster.ErrConnect) {
		return exitConnect
	}
	return exitUsage
}

// newRootCommand returns the command with all scenarios. It calls play with the options of the scenario that args name.
func newRootCommand(args []string, stdout, stderr io.Writer, play func(context.Context, *options) error) *cobra.Command {
	root := &cobra.Command{
		Use:   "gamed-load",
		Short: "Load a cluster with players, and judge what they saw",
		Example: `  gamed-load show                                             a quiz show with 1,000 players on three nodes of its own
  gamed-load bank --stages '30s:0-5000, 2m:5000'              deposits: up to 5,000 a second, then two minutes of that
  gamed-load bank --fault '5s:kill n2; 10s:start n2'          the same while a node dies and comes back
  gamed-load chat --addr 10.0.0.1:7300 --max-p99 50ms         a cluster that is running; exit code 1 when it is slower
  gamed-load echo --payload 1000 --html report.html           a page with charts
  gamed-load compare before.json after.json`,
		SilenceUsage: true, SilenceErrors: true,
	}

	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	for _, s := range scenario.All() {
		root.AddCommand(newScenarioCommand(&options{scenario: s, stdout: stdout, stderr: stderr}, play))
	}
	return root
}

// newScenarioCommand returns the command of a scenario.
func newScenarioCommand(o *options, play func(context.Context, *options) error) *cobra.Command {
	s := o.scenario
	cmd := &cobra.Command{Use: s.Name, Short: s.Short, Args: cobra.NoArgs}
	if s.Read != nil {
		cmd.Use = s.Name + " FILE"
		cmd.Args = cobra.ExactArgs(1)
	}

	o.registerFlags(cmd.Flags())
	cmd.MarkFlagsMutuallyExclusive("addr", "compose", "demo")
	if s.Flags != nil {
		s.Flags(cmd.Flags())
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if s.Read != nil {
			players, err := s.Read(args[0])
			if err != nil {
				return err
			}
			o.players = cmp.Or(o.players, players)
		}
		return play(cmd.Context(), o)
	}
	return cmd
}
