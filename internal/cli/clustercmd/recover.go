package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
)

// recoverTimeout is how long gamed cluster recover waits for the new cluster. With a database, the new cluster must first wait for the old
// cluster's lease on the database to expire, 15 s after its last renewal.
const recoverTimeout = 45 * time.Second

func newRecover(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover a cluster that has permanently lost its majority",
		Long: `A cluster without a majority of its voters serves nobody. Usually you start the missing nodes again, and nothing is lost.
If their disks are gone, this command makes the remaining nodes continue as a new cluster. It first shows what can be lost.

Make sure that the other nodes are switched off, and start all nodes that you still have. A node that was given up can only come back
with an empty data directory.`,
		Example: `  gamed cluster recover --admin 10.0.0.2:7303         # shows what would happen, and asks
  gamed cluster recover --admin 10.0.0.2:7303 --yes`,
		Args: cobra.NoArgs,
	}

	a := cmdkit.AddAdminClient(cmd, e)
	isSure := cmd.Flags().Bool("yes", false, "do not ask")
	cmd.RunE = e.Interruptible(func(ctx context.Context, _ []string) error {
		plan, err := admin.GetRecovery.Call(ctx, a, admin.None{})
		if err != nil {
			return err
		}
		fmt.Fprintf(e.Stdout, "These nodes continue:   %s\nThese are given up:     %s\nWhat can be lost:       %s\n",
			cmdkit.Printable(cmdkit.FormatNodes(plan.Staying...)), cmdkit.Printable(cmdkit.FormatNodes(plan.GivenUp...)),
			cmdkit.Printable(plan.Loss))
		if !*isSure && !cmdkit.AskForYes(ctx, e, "Are the other nodes permanently switched off? Type yes to recover: ") {
			return cmdkit.ProblemError(errors.New("nothing was changed: answer yes, or add --yes"))
		}
		if err := admin.Recover.Call(ctx, a, admin.None{}); err != nil {
			return err
		}
		return awaitRecovery(ctx, e, a)
	})
	return cmd
}

func awaitRecovery(ctx context.Context, e *cmdkit.Process, a *admin.Client) error {
	fmt.Fprintln(e.Stderr, "waiting for the new cluster")
	hasRecovered := func() bool {
		_, refusal := admin.GetRecovery.Call(ctx, a, admin.None{}) // the request is rejected once the cluster has a majority again
		r, err := admin.GetReadiness.Call(ctx, a, admin.None{})
		return refusal != nil && err == nil && r.Ready
	}
	if !wait.Within(ctx, recoverTimeout, hasRecovered) {
		late := fmt.Errorf("the node is not serving after %v: gamed node health shows what it is waiting for", recoverTimeout)
		return cmp.Or(context.Cause(ctx), cmdkit.ProblemError(late))
	}

	fmt.Fprintln(e.Stdout, "✓ recovered; now see gamed check")
	return nil
}
