package cmdkit

import (
	"github.com/spf13/cobra"

	"gamed/internal/admin"
)

// PostCommand returns a command that sends one POST request.
func PostCommand(e *Process, use, short, long string, action admin.Action[string]) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: ArgsFromUsage}
	a := AddAdminClient(cmd, e)
	cmd.RunE = Action(func(cmd *cobra.Command, args []string) error {
		return action.Call(cmd.Context(), a, args[0])
	})
	return cmd
}
