package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/base/logging"
	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
)

func newDecommission(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "decommission NODE",
		Short: "Remove a node permanently, without data loss",
		Long: `The node hands off its partitions, its players and its vote to the others. The command shows the progress, and says when
the node can be switched off. The node leaves the table when its process has exited. This cannot be undone, and needs a majority of the
voters.

It works for a node that is gone too. Such a node stays a member while it has the only state of a partition: see gamed node forget.
Exit code 1 when it is not done within --timeout. The removal then continues, and the same command shows it again.`,
		Example: `  gamed node decommission gamed-4 && systemctl disable --now gamed   # on gamed-4`,
		Args:    cmdkit.ArgsFromUsage,
	}

	a := cmdkit.AddAdminClient(cmd, e)
	o := cmdkit.AddOutput(cmd)
	timeout := cmd.Flags().Duration("timeout", 10*time.Minute, "how long to wait")
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		if err := admin.DecommissionNode.Call(ctx, a, args[0]); err != nil {
			return err
		}
		return awaitRemoval(ctx, e, a, o, args[0], *timeout)
	})
	return cmd
}

// removalProgress is one line of `gamed node decommission -o json`.
type removalProgress struct {
	Node       string  `json:"node"`
	Partitions int     `json:"partitions"` // number of partitions of which the node is still the owner or a copy
	IsVoter    bool    `json:"voter"`
	IsRunning  bool    `json:"running"`
	Seconds    float64 `json:"seconds"`
	Done       bool    `json:"done"`
}

func newRemovalProgress(members []admin.Member, node string) removalProgress {
	i := slices.IndexFunc(members, func(m admin.Member) bool { return m.Node == node && m.Role != "" })
	if i < 0 {
		return removalProgress{Node: node, Done: true}
	}

	m := members[i]
	p := removalProgress{Node: node, Partitions: m.Holds, IsVoter: m.Role != "learner", IsRunning: m.State == "alive" || m.State == "draining"}
	p.Done = m.IsEmpty && m.Holds == 0 && !p.IsVoter
	return p
}

func awaitRemoval(ctx context.Context, e *cmdkit.Process, a *admin.Client, o *cmdkit.Output, node string, timeout time.Duration) error {
	start := time.Now()
	var last removalProgress
	for {
		members, err := admin.ListMembers.Call(ctx, a, admin.None{})
		if ctx.Err() != nil {
			return cmdkit.ProblemError(fmt.Errorf("interrupted: the removal of %s continues", node))
		} else if err != nil {
			return err
		}

		p := newRemovalProgress(members, node)
		if p != last {
			last = p
			p.Seconds = time.Since(start).Seconds()
			if err := o.PrintJSONOrText(e.Stdout, p, p.print); err != nil || p.Done {
				return err
			}
		}

		if time.Since(start) > timeout {
			return cmdkit.ProblemError(fmt.Errorf("%s still holds %d partitions after %v: the removal continues; gamed check shows what blocks it",
				node, p.Partitions, timeout))
		}
		wait.Sleep(ctx, 250*time.Millisecond)
	}
}

func (p removalProgress) print(out io.Writer) {
	text := fmt.Sprintf("%d partitions left", p.Partitions)
	switch {
	case p.Done && p.IsRunning:
		text = p.Node + " can be switched off now; empty its data directory before it is used again"
	case p.Done:
		text = p.Node + " is no longer a member"
	case p.Partitions > 0 && !p.IsRunning:
		text += ": it is down, so they wait for it or for another node that has them"
	case p.IsVoter:
		text += ", and its vote"
	}
	fmt.Fprintf(out, "%6.1fs  %s\n", p.Seconds, text)
}

func newForget(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "forget NODE",
		Short: "Give up a missing node, and any data that only it had",
		Long: `The cluster stops waiting for a node whose disk is lost. A partition that only this node had restarts from the database,
from an older state, or empty. The command first shows what would be lost, and asks for confirmation. Without a terminal it does not
prompt, and refuses if something would be lost, unless you pass --yes. Try gamed node decommission first: it never loses anything.

A node that can be reached cannot be forgotten. It needs a majority of the voters: without one, see gamed cluster recover.`,
		Args: cmdkit.ArgsFromUsage,
	}

	a := cmdkit.AddAdminClient(cmd, e)
	o := cmdkit.AddOutput(cmd)
	isSure := cmd.Flags().Bool("yes", false, "do not ask for confirmation, even if data is lost")
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		loss, err := admin.GetLoss.Call(ctx, a, args[0])
		if err != nil {
			return err
		}

		err = o.PrintJSONOrText(e.Stdout, loss, func(out io.Writer) { fmt.Fprintln(out, "What is lost:", cmdkit.Printable(loss.Text)) })
		if err != nil {
			return err
		}
		if !*isSure && !confirmLoss(ctx, e, loss) {
			return cmdkit.ProblemError(errors.New("nothing was changed: answer yes in a terminal, or add --yes"))
		}
		if err := admin.ForgetNode.Call(ctx, a, args[0]); err != nil || o.Format == "json" {
			return err
		}
		_, err = fmt.Fprintf(e.Stdout, "%s is no longer a member; gamed check shows what is left to do\n", cmdkit.Printable(args[0]))
		return err
	})
	return cmd
}

func confirmLoss(ctx context.Context, e *cmdkit.Process, loss admin.Loss) bool {
	if !logging.IsTerminal(e.Stdin) {
		return loss.Empty+loss.Older == 0
	}
	return cmdkit.AskForYes(ctx, e, "Is its disk permanently lost? Type yes to give it up: ")
}
