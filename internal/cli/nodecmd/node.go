// Package nodecmd has the commands that inspect and change single nodes, through the admin API.
package nodecmd

import (
	"github.com/spf13/cobra"

	"gamed/internal/cli/cmdkit"
)

// New returns "gamed node". cmdkit.AddOperations adds its generated commands.
func New(e *cmdkit.Process) *cobra.Command {
	cmd := cmdkit.NewGroup("node", "List, drain, replace and remove nodes",
		newList(e), newHealth(e), newSupervision(e), newDrain(e), newDecommission(e), newForget(e))
	cmd.Long = `To replace a node, whether it is running or not:

  1. Start a new node with a new --node name, an empty --data-dir, and --join with the gossip address of a member.
  2. Decommission the old node. The command says when you can switch it off.
  3. Switch it off, and run gamed check.`
	cmd.Example = `  gamed node list
  gamed serve --config gamed.yaml --node gamed-4 --data-dir data-4 --join 10.0.0.1:7302
  gamed node decommission gamed-2`
	return cmd
}
