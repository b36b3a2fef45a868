package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
)

func newSupervision(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "supervision",
		Short: "Show the workers of all nodes: restarts, blocking handlers, quarantined entities",
		Long: `Shows the supervision tree: each node, its workers, and the entities in quarantine. A worker is monitored from outside, so
one that is blocked is shown, too:

  fine      it is making progress
  slow      it has spent 100 ms on one message: this is logged, with the stack
  stuck     for 1 s: calls to its entities fail immediately with busy
  blocked   for 10 s: the node is not ready
  resting   it died too often: the node drains itself

An entity that panics five times in ten seconds is quarantined for 1 s, then 2 s, 4 s, up to 5 min: its callers get unavailable.
If one player's messages cause a room's panics, the room rejects only that player, and is not listed here. See gamed deadletters.
With --dispatch per-player only workers that need attention are shown. Exit code 1: something needs attention.`,
		Example: `  gamed supervision                 # the tree, once
  gamed supervision --watch 1s      # refresh every second
  gamed deadletters                 # which messages failed, and why`,
		Args: cobra.NoArgs,
	}

	return checkCommand(e, cmd, withoutArgument(admin.GetSupervision), printSupervision,
		func(s admin.Supervision) bool { return needsAttention(s) && !cmd.Flags().Changed("watch") })
}

// needsAttention reports whether a worker is stuck, an entity is in quarantine, or a node does not respond.
func needsAttention(s admin.Supervision) bool {
	isStuck := func(w admin.SupervisedWorker) bool { return w.State != "fine" && w.State != "slow" }
	return slices.ContainsFunc(s.Nodes, func(n admin.SupervisedNode) bool {
		return n.Error != "" || len(n.Quarantined) > 0 || slices.ContainsFunc(n.Workers, isStuck)
	})
}

func printSupervision(out io.Writer, s admin.Supervision) {
	var rows []string
	for _, n := range s.Nodes {
		if n.Error != "" {
			rows = append(rows, FormatRow("%s\tdoes not answer: %s", n.Node, n.Error))
			continue
		}

		rows = append(rows, FormatRow("%s\t%s\t%d\t\t\t%d dead letters, %d quarantines so far", n.Node, n.Dispatch, n.Entities, n.DeadLetters,
			n.Quarantines))
		for _, w := range n.Workers {
			running := ""
			if w.RunningMS > 0 {
				running = fmt.Sprintf("%s (%s) for %v", w.Key, w.What, (time.Duration(w.RunningMS) * time.Millisecond).Round(10*time.Millisecond))
			}
			rows = append(rows, FormatRow("  worker %s\t%s\t%d\t%d\t%d\t%s", w.Worker, w.State, w.Entities, w.Mailbox, w.Restarts, running))
		}

		for _, q := range n.Quarantined {
			rows = append(rows, FormatRow("  %s\tquarantined\t\t\t\tfor another %v", q.Key,
				(time.Duration(q.LeftMS)*time.Millisecond).Round(100*time.Millisecond)))
		}
	}
	PrintColumns(out, "NODE\tSTATE\tENTITIES\tMAILBOX\tRESTARTS\tWITH", rows)
}

func newDeadLetters(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "deadletters [NODE]",
		Short: "List messages that were rejected, wait for an upgrade, or made a handler panic",
		Long: `Lists messages that have failed, of one node or of all, with the size of the payload (it may hold secrets).

Those with an id are exactly-once messages, which game code sent with Deliver. They are kept in their sender's state. Either the
receiver has rejected them and the sender's code did not handle the rejection: fix the cause, then retry them. Or they wait for
another version of a game, and are retried automatically after the upgrade.

The others made a handler panic, and changed nothing. Each node keeps its last 1,000 in memory; -o json has the stacks of the newest.`,
		Example: `  gamed deadletters                             # of all nodes
  gamed deadletters gamed-2 --limit 5 -o json   # of one, with stacks
  gamed deadletters retry player/ann@2kq0x7     # retry one`,
		Args: cobra.MaximumNArgs(1),
	}

	a := addAdminClient(cmd, e)
	o := AddOutput(cmd)
	limit := cmd.Flags().Int("limit", 100, "rows, at most 1000")

	cmd.AddCommand(
		postCommand(e, "retry ID", "Retry a dead letter", "If the receiver rejects it again, it is listed with a new id.",
			admin.RetryLetter),
		postCommand(e, "drop ID", "Give up a letter",
			`Deletes a dead letter permanently. If it carries a payment, that money is lost. It needs the role admin, and is logged.
A message that waits for an upgrade is rejected instead: it returns to its sender's handler, or becomes a dead letter.`,
			admin.DropLetter))

	cmd.RunE = Action(func(cmd *cobra.Command, args []string) error {
		if *limit < 1 || *limit > 1000 {
			return UsageError(fmt.Errorf("--limit %d: want 1 to 1000", *limit))
		}
		page, err := admin.ListDeadLetters.Call(cmd.Context(), a, admin.DeadLettersQuery{Node: strings.Join(args, ""), Limit: *limit})
		if err != nil {
			return err
		}
		return o.printJSONOrText(e.Stdout, page, func(out io.Writer) { printDeadLetters(out, page) })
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
		rows = append(rows, FormatRow("%s\t%s\t%s\t%s\t%d\t%s\t%s", l.Time.Local().Format(time.DateTime), l.Node, cmp.Or(l.ID, l.Key), l.What,
			l.Bytes, quarantine, l.Cause))
	}

	PrintColumns(out, "TIME\tNODE\tKEY OR ID\tWHAT\tBYTES\tQUARANTINED\tCAUSE", rows)
	if page.Total > uint64(len(rows)) {
		fmt.Fprintf(out, "%d in all\n", page.Total)
	}
	for _, e := range page.Errors {
		fmt.Fprintln(out, "incomplete:", Printable(e))
	}
}

func newRelease(e *Env) *cobra.Command {
	cmd := postCommand(e, "release TOPIC|PLAYER", "Let a quarantined handler of a room or player run again",
		`A handler that has killed a node is quarantined, and gamed check names it. A new build releases it automatically, as soon as all
nodes run that build and none is missing. Use this command if the cause was outside the code, for example a service or too little memory.

If the cause is still there, another node dies. So release one room or player at a time, and run gamed check in between.
It needs the role operator, and is logged.`,
		admin.Release)
	cmd.Example = "  gamed release paint:cat\n  gamed release ann"
	return cmd
}
