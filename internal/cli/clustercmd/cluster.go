// Package clustercmd has the commands that inspect and change a cluster as a whole, through the admin API.
package clustercmd

import (
	"github.com/spf13/cobra"

	"gamed/internal/cli/cmdkit"
)

// New returns "gamed cluster". cmdkit.AddOperations adds its generated commands.
func New(e *cmdkit.Process) *cobra.Command {
	cmd := cmdkit.NewGroup("cluster", "Show load, events, partitions and dead letters; recover a cluster",
		newTop(e), newEvents(e), newTable(e), newLocate(e), newDeadLetters(e), newDebug(e), newRecover(e))
	cmd.Long = `Any node responds for the whole cluster. If something is wrong, begin with gamed check.`
	cmd.Example = `  gamed cluster top
  gamed cluster events --watch`
	return cmd
}
