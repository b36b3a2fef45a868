package cli

import (
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
)

func newConflicts(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "conflicts",
		Short: "Acknowledged commands that do not count after a split",
		Long: `During a split of the network both sides serve (--policy available). When they meet, the state of the larger side goes on, and the
commands of the other side are executed again. This lists those that were refused this time, and those that their game does not
repeat, the newest first: one command per row, with the answer that the client got, the answer now, and the messages to other
players and rooms that it had sent. A row without an event stands for a player or room that changed too often to keep its commands:
its payload is the state on the other side.

Each node keeps up to 64 MiB of its own, in memory.`,
		Example: `  gamed conflicts                 # what does not count after the last splits
  gamed conflicts -o json         # the same for a program that makes it good`,
		Args: cobra.NoArgs,
	}
	a, o := addAPI(cmd, e), addOutput(cmd)
	cursor := cmd.Flags().String("cursor", "", "begin after this `CURSOR`, as the last page gave it")
	limit := cmd.Flags().Int("limit", 100, "rows a page, at most 1000")
	cmd.RunE = action(func(*cobra.Command, []string) error {
		if err := o.check(); err != nil {
			return err
		}
		if *limit < 1 || *limit > 1000 {
			return usage(fmt.Errorf("--limit %d: want 1 to 1000", *limit))
		}
		if err := a.open(); err != nil {
			return err
		}
		var page admin.ConflictsPage
		if err := a.get("/api/v1/conflicts?limit="+strconv.Itoa(*limit)+"&cursor="+url.QueryEscape(*cursor), &page); err != nil {
			return err
		}
		return o.print(e.stdout, page, func(out io.Writer) { printConflicts(out, page) })
	})
	return cmd
}

func printConflicts(out io.Writer, page admin.ConflictsPage) {
	rows := make([]string, 0, len(page.Conflicts))
	for _, c := range page.Conflicts {
		rows = append(rows, cells("%s\t%s\t%s\t%d\t%s\t%s\t%s\t%s\t%s", c.Time.Local().Format(time.DateTime), c.Key, c.Session, c.Ref, c.Event, c.Payload, c.First, c.Now,
			strings.Join(c.Sent, "; ")))
	}
	columns(out, "TIME\tKEY\tSESSION\tREF\tEVENT\tPAYLOAD\tFIRST ANSWER\tANSWER NOW\tMESSAGES SENT", rows)
	if page.Dropped > 0 {
		fmt.Fprintf(out, "%d older ones are not kept any more\n", page.Dropped)
	}
	for _, e := range page.Errors {
		fmt.Fprintln(out, "incomplete:", printable(e))
	}
	if page.Cursor != "" {
		fmt.Fprintf(out, "more: gamed conflicts --cursor %s\n", printable(page.Cursor))
	}
}

func newForget(e *env) *cobra.Command {
	return change(e, "forget NODE", "Give up a node that is missing", `The cluster stops waiting for the node. A partition that only forgotten nodes had begins empty; what was in it is lost.
Make sure first that the node is switched off. If it only was cut off or paused, and comes back, acknowledged commands
can be lost without a conflict. A node that can be reached cannot be forgotten: drain and stop it.`,
		func(id string) string { return "/api/v1/nodes/" + url.PathEscape(id) + "/forget" })
}
