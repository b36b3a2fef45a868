// Package command is the load command of a server. It starts or finds the nodes, spreads the players over processes, and writes the
// reports.
//
// Exit codes: 0 success, 1 a guarantee was violated or a limit was exceeded, 2 usage error, 3 no node could be reached, 130 interrupted.
package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
)

// The exit codes.
const (
	ExitOK          = 0
	ExitBroken      = 1
	ExitUsage       = 2
	ExitConnect     = 3
	ExitInterrupted = 130
)

// Errors that only choose the exit code. The report has the details.
var (
	errBroken      = errors.New("a correctness check failed, or a limit was exceeded: see the report")
	errInterrupted = errors.New("interrupted")
)

// Program is a server's load command. It starts nodes and generators from its own executable. The first scenario is the default.
type Program struct {
	Name      string // in help and errors, such as "mygame load"
	Example   string // for the help; PROGRAM stands for Name
	Scenarios []Scenario

	HasPayloadFlag bool // the scenarios can vary the size of their calls
}

// Command returns the entry in the server's command tree. It passes its arguments to Main, which has its own flags, signals and exit codes.
func (p Program) Command() *cobra.Command {
	cmd := &cobra.Command{Use: "load", Short: "Run a load test, inject faults, and check the results", GroupID: "play",
		Long: "For the scenarios and flags, run " + p.Name + " --help.", DisableFlagParsing: true}
	cmd.RunE = func(_ *cobra.Command, args []string) error { return cmdkit.ExitWith(p.Main(args)) }
	return cmd
}

// Main runs the command line, and returns the exit code. The first SIGINT or SIGTERM ends the load, so that the results so far can be
// checked. The second one ends the process.
func (p Program) Main(args []string) int {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	stop := make(chan struct{})
	go func() {
		<-signals
		close(stop)
		for first := time.Now(); time.Since(first) < time.Second; { // timeout(1) and make send one signal twice
			<-signals
		}
		os.Exit(ExitInterrupted)
	}()
	return p.Run(context.Background(), args, stop, os.Stdout, os.Stderr)
}

// Run executes the command line and returns the exit code. args does not contain the program's name. When stop is closed, the load ends
// early and the results so far are reported.
func (p Program) Run(ctx context.Context, args []string, stop <-chan struct{}, stdout, stderr io.Writer) int {
	root := p.newRootCommand(args, stdout, stderr, func(ctx context.Context, o *options) error { return o.playAndReport(ctx, args, stop) })
	root.AddCommand(newCompareCommand(stdout), p.newAgentCommand(stop, stdout, stderr), p.newGeneratorCommand(stderr))

	checkCommandNames(root)
	err := replaceEarlierPage(args)
	if err == nil {
		err = root.ExecuteContext(ctx)
	}
	switch {
	case err == nil:
		return ExitOK
	case errors.Is(err, errBroken):
		return ExitBroken
	case errors.Is(err, errInterrupted):
		return ExitInterrupted
	}

	fmt.Fprintf(stderr, "%s: %v\n", p.Name, err)
	if errors.Is(err, cluster.ErrConnect) {
		return ExitConnect
	}
	return ExitUsage
}

// replaceEarlierPage overwrites the report that --html names. After a usage error or a kill, a CI job would otherwise publish an earlier
// run's PASSED. It reads the flag by itself, because the command's parser stops at the first mistake.
func replaceEarlierPage(args []string) error {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	file := flags.String("html", "", "")
	isHelp := flags.BoolP("help", "h", false, "")
	flags.SetOutput(io.Discard)
	_ = flags.Parse(args) // the command reports mistakes
	if *isHelp || !report.IsPageFile(*file) {
		return nil
	}

	r := &report.Report{Version: report.Version, Error: "the run has not finished: see the command's output"}
	if err := r.WritePageFile(*file); err != nil {
		return fmt.Errorf("--html: %w", err)
	}
	return nil
}

// checkCommandNames panics if two commands have the same name. Otherwise a scenario called verify would silently hide that command.
func checkCommandNames(root *cobra.Command) {
	isTaken := map[string]bool{"help": true}
	for _, c := range root.Commands() {
		if isTaken[c.Name()] {
			panic("gamed: the command load has a scenario or command " + c.Name() + " already: choose another name")
		}
		isTaken[c.Name()] = true
	}
}

// newRootCommand returns the command with all scenarios. It calls play with the options of the scenario that args name.
func (p Program) newRootCommand(args []string, stdout, stderr io.Writer, play func(context.Context, *options) error) *cobra.Command {
	newCommand := func(s Scenario) *cobra.Command {
		return newScenarioCommand(&options{program: p, scenario: s, stdout: stdout, stderr: stderr}, play)
	}

	scenarios := append(slices.Clone(p.Scenarios), newVerifyScenario())
	const long = "Load test a cluster, and check what its players received. Without --addr or --compose it starts nodes of its own."
	root := newCommand(scenarios[0])
	root.Long = long + "\nWithout a command it plays the scenario " + scenarios[0].Name + "."
	root.Use = "load"
	root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: p.Name}
	root.Example = strings.ReplaceAll(p.Example, "PROGRAM", p.Name)
	root.SilenceUsage = true
	root.SilenceErrors = true
	root.CompletionOptions.DisableDefaultCmd = true
	cmdkit.AcceptDays(root)
	root.SetArgs(append([]string{}, args...)) // if args is nil, cobra would use os.Args
	root.SetOut(stdout)
	root.SetErr(stderr)

	for _, s := range scenarios {
		root.AddCommand(newCommand(s))
	}
	return root
}

// generatorArgs make the executable a generator.
var generatorArgs = []string{"load", "generator"}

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
	for _, other := range []string{"addr", "compose", "demo"} {
		cmd.MarkFlagsMutuallyExclusive("secure", other)
	}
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
