package clustercmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

func newDeadLetters(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "deadletters [NODE]",
		Short: "List messages that were rejected, wait for an upgrade, or made a handler panic",
		Long: `Lists messages that have failed, of one node or of all, with the size of the payload (it may hold secrets).

Those with an id are exactly-once messages, which game code sent with Deliver. They are kept in their sender's state. Either the
receiver has rejected them and the sender's code did not handle the rejection: fix the cause, then retry them. Or they wait for
another version of a game, and are retried automatically after the upgrade.

The others made a handler panic, and changed nothing. Each node keeps its last 1,000 in memory; -o json has the stacks of the newest.`,
		Example: `  gamed cluster deadletters                             # of all nodes
  gamed cluster deadletters gamed-2 --limit 5 -o json   # of one, with stacks
  gamed cluster deadletters retry player/ann@2kq0x7     # retry one`,
		Args: cobra.MaximumNArgs(1),
	}

	a := cmdkit.AddAdminClient(cmd, e)
	o := cmdkit.AddOutput(cmd)
	limit := cmd.Flags().Int("limit", 100, "rows, at most 1000")

	cmd.RunE = cmdkit.Action(func(cmd *cobra.Command, args []string) error {
		if *limit < 1 || *limit > 1000 {
			return cmdkit.UsageError(fmt.Errorf("--limit %d: want 1 to 1000", *limit))
		}
		page, err := admin.ListDeadLetters.Call(cmd.Context(), a, admin.DeadLettersQuery{Node: strings.Join(args, ""), Limit: *limit})
		if err != nil {
			return err
		}
		return o.PrintJSONOrText(e.Stdout, page, func(out io.Writer) { printDeadLetters(out, page) })
	})
	return cmd
}

func printDeadLetters(out io.Writer, page admin.DeadLettersPage) {
	rows := make([]string, 0, len(page.DeadLetters))
	for _, l := range page.DeadLetters {
		quarantine := ""
		if l.Quarantined != nil {
			quarantine = "for " + l.Quarantined.Sub(l.Time).Round(time.Second).String()
		}
		if l.IsWaiting {
			l.Cause = "waits: " + l.Cause
		}
		rows = append(rows, cmdkit.FormatRow("%s\t%s\t%s\t%s\t%d\t%s\t%s", l.Time.Local().Format(time.DateTime), l.Node, cmp.Or(l.ID, l.Key),
			l.What,
			l.Bytes, quarantine, l.Cause))
	}

	cmdkit.PrintColumns(out, "TIME\tNODE\tKEY OR ID\tWHAT\tBYTES\tQUARANTINED\tCAUSE", rows)
	if page.Total > uint64(len(rows)) {
		fmt.Fprintf(out, "%d in all\n", page.Total)
	}
	for _, e := range page.Errors {
		fmt.Fprintln(out, "incomplete:", cmdkit.Printable(e))
	}
}
