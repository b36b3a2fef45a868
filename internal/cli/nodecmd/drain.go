package nodecmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
)

func newDrain(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move all partitions and players off a node",
		Long: `Empties a node: it accepts no new players, its partitions move to the others and its players are redirected. The process
keeps running, and remains a member. Waits and shows progress; exit code 1 when it is not empty within --timeout.
After --undo, players who were redirected stay where they are. A node that is stopping or decommissioned rejects --undo.
A restart needs no drain: SIGTERM is enough. To remove a node, use gamed node decommission.`,
		Example: `  gamed node drain gamed-2
  gamed node drain --undo gamed-2`,
		Args: cmdkit.ArgsFromUsage,
	}

	a := cmdkit.AddAdminClient(cmd, e)
	o := cmdkit.AddOutput(cmd)
	timeout := cmd.Flags().Duration("timeout", 2*time.Minute, "how long to wait")
	isUndo := cmd.Flags().Bool("undo", false, "let the node take partitions and players again")
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		if *isUndo {
			return admin.UndrainNode.Call(ctx, a, args[0])
		}
		return drainAndWait(ctx, e, a, o, args[0], *timeout)
	})
	return cmd
}

// drainProgress is one line of `gamed node drain -o json`.
type drainProgress struct {
	Node       string  `json:"node"`
	Partitions int     `json:"partitions"` // number of partitions that the node still owns
	Players    int     `json:"players"`    // number of players that it still has
	Seconds    float64 `json:"seconds"`
	Done       bool    `json:"done"`
}

func drainAndWait(ctx context.Context, e *cmdkit.Process, a *admin.Client, o *cmdkit.Output, node string, timeout time.Duration) error {
	if err := admin.DrainNode.Call(ctx, a, node); err != nil {
		return err
	}

	start := time.Now()
	last := drainProgress{Partitions: -1}
	for {
		members, err := admin.ListMembers.Call(ctx, a, admin.None{})
		if ctx.Err() != nil {
			return cmdkit.ProblemError(fmt.Errorf("interrupted: the drain of %s continues", node))
		} else if err != nil {
			return err
		}

		i := slices.IndexFunc(members, func(m admin.Member) bool { return m.Node == node && m.State != "dead" })
		p := drainProgress{Node: node, Done: true, Seconds: time.Since(start).Seconds()}
		if i >= 0 {
			m := members[i]
			p.Partitions = m.Partitions
			p.Players = m.Players
			p.Done = m.Error == "" && m.Partitions == 0 && m.Players == 0
		}

		if p.Done || p.Partitions != last.Partitions || p.Players != last.Players {
			if err := o.PrintJSONOrText(e.Stdout, p, p.print); err != nil || p.Done {
				return err
			}
			last = p
		}

		if time.Since(start) > timeout {
			return cmdkit.ProblemError(fmt.Errorf("%s still has %d partitions and %d players after %v: the drain continues; "+
				"follow it with gamed node list", node,
				p.Partitions, p.Players, timeout))
		}
		wait.Sleep(ctx, 250*time.Millisecond)
	}
}

func (p drainProgress) print(out io.Writer) {
	if p.Done {
		fmt.Fprintf(out, "%6.1fs  %s is empty\n", p.Seconds, p.Node)
	} else {
		fmt.Fprintf(out, "%6.1fs  %d partitions, %d players left\n", p.Seconds, p.Partitions, p.Players)
	}
}
