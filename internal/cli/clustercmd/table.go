package clustercmd

import (
	"context"
	"fmt"
	"io"
	"sort"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

func newTable(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "table",
		Short: "Show which nodes own the partitions",
		Long: "Shows how many partitions each node owns, of how many it has a copy, and how many it is receiving; " +
			"with --all every partition with its term.",
		Args: cobra.NoArgs,
	}
	all := cmd.Flags().Bool("all", false, "every partition")
	return cmdkit.QueryCommand(e, cmd, cmdkit.WithoutArgument(admin.GetTable), func(out io.Writer, t admin.Table) { printTable(out, t, *all) })
}

func printTable(out io.Writer, t admin.Table, showPartitions bool) {
	fmt.Fprintf(out, "term %d  hash %s  partitions %d\n", t.Term, cmdkit.Printable(t.Hash), len(t.Partitions))
	var rows []string
	if showPartitions {
		for i, p := range t.Partitions {
			rows = append(rows, cmdkit.FormatRow("%d\t%s\t%s\t%s\t%d",
				i, cmdkit.FormatNodes(p.Owner), cmdkit.FormatNodes(p.Copies...), strings.Join(p.Filling, " "), p.Term))
		}
		cmdkit.PrintColumns(out, "PARTITION\tOWNER\tCOPIES\tFILLING\tTERM", rows)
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
		rows = append(rows, cmdkit.FormatRow("%s\t%d\t%d\t%d", cmdkit.FormatNodes(node), c.owned, c.copies, c.filling))
	}

	sort.Strings(rows)
	cmdkit.PrintColumns(out, "NODE\tOWNS\tCOPIES\tFILLING", rows)
}

func newLocate(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "locate KEY",
		Short: "Show which node owns a player or a room",
		Long:  "Shows partition, owner, copies and fencing token of a key. Keys are player/NAME and GAME/ID, such as trivia/friday.",
		Example: `  gamed cluster locate player/ann
  gamed cluster locate chat/lobby -o json`,
		Args: cmdkit.ArgsFromUsage,
	}

	ask := func(ctx context.Context, a *admin.Client, key string) (admin.Location, error) {
		return admin.Locate.Call(ctx, a, admin.LocateQuery{Key: key})
	}
	return cmdkit.QueryCommand(e, cmd, ask, func(out io.Writer, l admin.Location) {
		cmdkit.PrintColumns(out, "PARTITION\tOWNER\tCOPIES\tTERM",
			[]string{cmdkit.FormatRow("%d\t%s\t%s\t%d", l.Partition, cmdkit.FormatNodes(l.Owner), cmdkit.FormatNodes(l.Copies...), l.Term)})
	})
}
