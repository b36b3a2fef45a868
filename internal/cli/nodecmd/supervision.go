package nodecmd

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

func newSupervision(e *cmdkit.Process) *cobra.Command {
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
If one player's messages cause a room's panics, the room rejects only that player, and is not listed here. See gamed cluster deadletters.
With --dispatch per-player only workers that need attention are shown. Exit code 1: something needs attention.`,
		Example: `  gamed node supervision                 # the tree, once
  gamed node supervision --watch 1s      # refresh every second
  gamed cluster deadletters                 # which messages failed, and why`,
		Args: cobra.NoArgs,
	}

	return cmdkit.CheckCommand(e, cmd, cmdkit.WithoutArgument(admin.GetSupervision), printSupervision,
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
			rows = append(rows, cmdkit.FormatRow("%s\tdoes not answer: %s", n.Node, n.Error))
			continue
		}

		rows = append(rows, cmdkit.FormatRow("%s\t%s\t%d\t\t\t%d dead letters, %d quarantines so far", n.Node, n.Dispatch, n.Entities,
			n.DeadLetters,
			n.Quarantines))
		for _, w := range n.Workers {
			running := ""
			if w.RunningMS > 0 {
				running = fmt.Sprintf("%s (%s) for %v", w.Key, w.What, (time.Duration(w.RunningMS) * time.Millisecond).Round(10*time.Millisecond))
			}
			rows = append(rows, cmdkit.FormatRow("  worker %s\t%s\t%d\t%d\t%d\t%s", w.Worker, w.State, w.Entities, w.Mailbox, w.Restarts, running))
		}

		for _, q := range n.Quarantined {
			rows = append(rows, cmdkit.FormatRow("  %s\tquarantined\t\t\t\tfor another %v", q.Key,
				(time.Duration(q.LeftMS)*time.Millisecond).Round(100*time.Millisecond)))
		}
	}
	cmdkit.PrintColumns(out, "NODE\tSTATE\tENTITIES\tMAILBOX\tRESTARTS\tWITH", rows)
}
