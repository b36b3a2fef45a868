package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sort"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
)

func newMembers(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List the nodes of the cluster",
		Long: "Shows every node: its state, its role in Raft, its player address, " +
			"the round-trip time from the queried node, and its load.",
		Example: `  gamed members --watch
  gamed members --admin 10.0.0.2:7303 -o json`,
		Args: cobra.NoArgs,
	}
	return queryCommand(e, cmd, withoutArgument(admin.ListMembers), printMembers)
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
			rows = append(rows, FormatRow("%s\t%s\t%s\t%s\t-\t%d\t-\t%s", m.Node, m.State, role, m.Addr, m.Partitions, m.Error))
			continue
		}
		rows = append(rows, FormatRow("%s\t%s\t%s\t%s\t%.2fms\t%d\t%d\t%s",
			m.Node, m.State, role, m.Addr, m.RTT, m.Partitions, m.Players, m.Version))
	}
	PrintColumns(out, "NODE\tSTATE\tROLE\tPLAYERS CONNECT TO\tRTT\tPARTITIONS\tPLAYERS\tVERSION", rows)
}

func newTable(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "table",
		Short: "Show which nodes own the partitions",
		Long: "Shows how many partitions each node owns, of how many it has a copy, and how many it is receiving; " +
			"with --all every partition with its term.",
		Args: cobra.NoArgs,
	}
	all := cmd.Flags().Bool("all", false, "every partition")
	return queryCommand(e, cmd, withoutArgument(admin.GetTable), func(out io.Writer, t admin.Table) { printTable(out, t, *all) })
}

func printTable(out io.Writer, t admin.Table, showPartitions bool) {
	fmt.Fprintf(out, "term %d  hash %s  partitions %d\n", t.Term, Printable(t.Hash), len(t.Partitions))
	var rows []string
	if showPartitions {
		for i, p := range t.Partitions {
			rows = append(rows, FormatRow("%d\t%s\t%s\t%s\t%d",
				i, formatNodes(p.Owner), formatNodes(p.Copies...), strings.Join(p.Filling, " "), p.Term))
		}
		PrintColumns(out, "PARTITION\tOWNER\tCOPIES\tFILLING\tTERM", rows)
		return
	}

	type count struct{ owned, copies, filling int }
	counts := map[string]*count{}
	countOf := func(node string) *count {
		if counts[node] == nil {
			counts[node] = &count{}
		}
		return counts[node]
	}

	for _, p := range t.Partitions {
		countOf(p.Owner).owned++
		for _, node := range p.Copies {
			countOf(node).copies++
		}
		for _, node := range p.Filling {
			countOf(node).filling++
		}
	}

	for node, c := range counts {
		rows = append(rows, FormatRow("%s\t%d\t%d\t%d", formatNodes(node), c.owned, c.copies, c.filling))
	}

	sort.Strings(rows)
	PrintColumns(out, "NODE\tOWNS\tCOPIES\tFILLING", rows)
}

// formatNodes formats names of nodes. If there are none, it says so, because an empty cell would look like a mistake.
func formatNodes(nodes ...string) string {
	return cmp.Or(strings.Join(nodes, " "), "(nobody)")
}

func newLocate(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "locate KEY",
		Short: "Show which node owns a player or a room",
		Long:  "Shows partition, owner, copies and fencing token of a key. Keys are player/NAME and GAME/ID, such as trivia/friday.",
		Example: `  gamed locate player/ann
  gamed locate chat/lobby -o json`,
		Args: ArgsFromUsage,
	}

	ask := func(ctx context.Context, a *admin.Client, key string) (admin.Location, error) {
		return admin.Locate.Call(ctx, a, admin.LocateQuery{Key: key})
	}
	return queryCommand(e, cmd, ask, func(out io.Writer, l admin.Location) {
		PrintColumns(out, "PARTITION\tOWNER\tCOPIES\tTERM",
			[]string{FormatRow("%d\t%s\t%s\t%d", l.Partition, formatNodes(l.Owner), formatNodes(l.Copies...), l.Term)})
	})
}
