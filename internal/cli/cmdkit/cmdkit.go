// Package cmdkit has what gamed's commands share: exit codes, argument checks, output that is safe for a terminal, and the flags that
// select an admin port.
package cmdkit

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/config"
)

// Process is a command's standard streams and environment variables.
type Process struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Environ        []string
}

// Getenv returns the value of a variable, or "" if it is not set.
func (e *Process) Getenv(key string) string {
	for _, kv := range e.Environ {
		if v, ok := strings.CutPrefix(kv, key+"="); ok {
			return v
		}
	}
	return ""
}

// Interruptible is like Action, for a function that needs only the command's context. A signal cancels that context.
func (e *Process) Interruptible(f func(ctx context.Context, args []string) error) func(*cobra.Command, []string) error {
	return Action(func(cmd *cobra.Command, args []string) error { return f(cmd.Context(), args) })
}

// NewGroup returns a command that only has subcommands. Without one it prints its help.
func NewGroup(name, short string, commands ...*cobra.Command) *cobra.Command {
	group := &cobra.Command{Use: name, Short: short, Args: RejectUnknownCommand,
		RunE: Action(func(cmd *cobra.Command, _ []string) error { return cmd.Help() })}
	group.AddCommand(commands...)
	return group
}

// Find returns the command with exactly this path below root, or nil.
func Find(root *cobra.Command, path ...string) *cobra.Command {
	if cmd, rest, err := root.Find(path); err == nil && len(rest) == 0 {
		return cmd
	}
	return nil
}

// ReplacedBy is the annotation of a hidden alias. Its value is the command line that the alias stands for.
const ReplacedBy = "replaced-by"

// RejectUnknownCommand rejects an argument where a command is expected.
func RejectUnknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}

	var names []string
	for _, c := range cmd.Commands() {
		names = append(names, c.Name())
	}

	hint := ""
	if undone := Find(cmd, strings.TrimPrefix(args[0], "un")); undone != nil && undone.Flags().Lookup("undo") != nil {
		hint = fmt.Sprintf("; did you mean %s --undo?", undone.CommandPath())
	} else if s := config.Suggest(args[0], names); s != "" {
		hint = fmt.Sprintf("; did you mean %s %s?", cmd.CommandPath(), cmp.Or(Find(cmd, s).Annotations[ReplacedBy], s))
	}
	return UsageError(fmt.Errorf("unknown command %q%s (see %s --help)", args[0], hint, cmd.CommandPath()))
}

// ArgsFromUsage checks that there are as many arguments as the command's usage line names.
func ArgsFromUsage(cmd *cobra.Command, args []string) error {
	names := strings.Fields(cmd.Use)[1:]
	usageLine := strings.TrimSuffix(cmd.UseLine(), " [flags]")
	switch {
	case len(args) < len(names):
		return UsageError(fmt.Errorf("%s is missing: %s (see %s --help)", names[len(args)], usageLine, cmd.CommandPath()))
	case len(args) > len(names):
		return UsageError(fmt.Errorf("unexpected argument %q: %s (see %s --help)", args[len(names)], usageLine, cmd.CommandPath()))
	}
	return nil
}

// Action wraps a command's function. An error without an exit code gets the one for a problem (1).
func Action(f func(cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error { return withExitCode(f(cmd, args)) }
}

// AddPreRunCheck adds a check that must pass before the command runs.
func AddPreRunCheck(cmd *cobra.Command, check func() error) {
	earlier := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if err := check(); err != nil || earlier == nil {
			return err
		}
		return earlier(cmd, args)
	}
}
