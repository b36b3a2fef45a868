package nodecmd

import (
	"cmp"
	"io"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

func newList(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the nodes of the cluster",
		Long: `Shows each node's state, role in Raft, player address, round-trip time from the queried node, and load.
Nodes behind one proxy, as with Compose, advertise no address.`,
		Example: `  gamed node list --watch
  gamed node list --admin 10.0.0.2:7303 -o json`,
		Args: cobra.NoArgs,
	}
	return cmdkit.QueryCommand(e, cmd, cmdkit.WithoutArgument(admin.ListMembers), printMembers)
}

func printMembers(out io.Writer, list []admin.Member) {
	rows := make([]string, 0, len(list))
	for _, m := range list {
		if m.IsAiling {
			m.State += ", unhealthy"
		}
		if m.Absence == admin.Decommissioned {
			m.State += ", decommissioned"
		}

		role := cmp.Or(m.Role, "-")
		if m.Zone != "" {
			role += " in " + m.Zone
		}
		if m.Error != "" {
			rows = append(rows, cmdkit.FormatRow("%s\t%s\t%s\t%s\t-\t%d\t-\t%s",
				m.Node, m.State, role, cmp.Or(m.Addr, "-"), m.Partitions, m.Error))
			continue
		}
		rows = append(rows, cmdkit.FormatRow("%s\t%s\t%s\t%s\t%.2fms\t%d\t%d\t%s",
			m.Node, m.State, role, cmp.Or(m.Addr, "(not advertised)"), m.RTT, m.Partitions, m.Players, m.Version))
	}
	cmdkit.PrintColumns(out, "NODE\tSTATE\tROLE\tPLAYERS CONNECT TO\tRTT\tPARTITIONS\tPLAYERS\tVERSION", rows)
}
