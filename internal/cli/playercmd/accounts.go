package playercmd

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

func newAccount(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:    "account PLAYER",
		Hidden: true,
		Short:  "Show whether a player is banned, erased, or a guest linked to an account",
		Long: `The player need not be online. For a guest who is linked to an account, PLAYER is the guest's name or the account's.
It needs the role operator or backend, and is logged.`,
		Args: cmdkit.ArgsFromUsage,
	}
	return cmdkit.QueryCommand(e, cmd, admin.GetAccount.Call, printAccount)
}

func printAccount(out io.Writer, a admin.Account) {
	cmdkit.PrintColumns(out, cmdkit.FormatRow("player\t%s", a.Player), formatAccount(a))
}

func formatAccount(a admin.Account) []string {
	rows := []string{cmdkit.FormatRow("status\t%s", a.Status)}
	if a.Account != "" {
		rows = append(rows, cmdkit.FormatRow("account\t%s", a.Account))
	}
	if !a.ErasedAt.IsZero() {
		rows = append(rows, cmdkit.FormatRow("erased at\t%s", a.ErasedAt.Format(time.RFC3339)))
	}
	if a.Ban != nil {
		rows = append(rows, cmdkit.FormatRow("banned\t%s", a.Ban.Reason))
	}
	if a.Ban != nil && !a.Ban.Until.IsZero() {
		rows = append(rows, cmdkit.FormatRow("until\t%s", a.Ban.Until.Format(time.RFC3339)))
	}
	return rows
}

func newLink(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "link GUEST_TOKEN ACCOUNT_TOKEN",
		Short: "Link a guest to an account",
		Long: `The player keeps the guest's name and state, and stops expiring. The account's tokens then log in as that player, and guest
tokens are rejected. The account must have no state, and must never have logged in. It is safe to repeat the command.

Pass the guest's token and the account's token. On a cluster without authentication, pass their player names instead.
It needs the role operator or backend, and is logged.`,
		Example: `  gamed player link "$GUEST_TOKEN" "$ACCOUNT_TOKEN"`,
		Args:    cobra.ExactArgs(2),
	}

	a := cmdkit.AddAdminClient(cmd, e)
	out := cmdkit.AddOutput(cmd)
	cmd.RunE = cmdkit.Action(func(cmd *cobra.Command, args []string) error {
		account, err := admin.LinkGuest.Call(cmd.Context(), a, admin.LinkRequest{Body: admin.Link{Guest: args[0], Account: args[1]}})
		if err != nil {
			return err
		}
		return out.PrintJSONOrText(e.Stdout, account, func(w io.Writer) { printAccount(w, account) })
	})
	return cmd
}

func newBan(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ban PLAYER",
		Short: "Prevent a player from logging in, with any token",
		Long: `Ends the player's session, and rejects logins with the code banned and your reason. The state stays, and payments still arrive.
The ban replaces an earlier one, and survives erase and link. It cannot keep somebody from becoming a new guest.
It needs the role operator or backend, and is logged.`,
		Example: `  gamed player ban ann --reason insults --for 3d
  gamed player ban ann --undo`,
		Args: cmdkit.ArgsFromUsage,
	}

	reason := cmd.Flags().String("reason", "you are banned", "the `TEXT` that the player sees, up to 200 bytes")
	duration := cmd.Flags().Duration("for", 0, "the `TIME` after which the ban expires (default: never)")
	isUndo := cmd.Flags().Bool("undo", false, "lift the ban")
	cmd.MarkFlagsMutuallyExclusive("undo", "reason")
	cmd.MarkFlagsMutuallyExclusive("undo", "for")
	a := cmdkit.AddAdminClient(cmd, e)
	out := cmdkit.AddOutput(cmd)
	cmd.RunE = cmdkit.Action(func(cmd *cobra.Command, args []string) (err error) {
		var done admin.Done
		state := "banned"
		switch {
		case *isUndo:
			state = "not banned"
			done, err = admin.UnbanPlayer.WithResponse().Call(cmd.Context(), a, args[0])
		case *duration > 0:
			ban := admin.Ban{Reason: *reason, Until: time.Now().Add(*duration)}
			done, err = admin.BanPlayer.WithResponse().Call(cmd.Context(), a, admin.BanRequest{Player: args[0], Body: ban})
		case cmd.Flags().Changed("for"):
			err = cmdkit.UsageError(errors.New("--for must be positive: leave it out for a permanent ban"))
		default:
			done, err = admin.BanPlayer.WithResponse().Call(cmd.Context(), a, admin.BanRequest{Player: args[0], Body: admin.Ban{Reason: *reason}})
		}
		if err != nil {
			return err
		}

		result := map[string]any{"player": args[0], "banned": !*isUndo, "unknown": done.IsUnknown}
		return out.PrintJSONOrText(e.Stdout, result, func(w io.Writer) {
			fmt.Fprintf(w, "%s is %s.\n", args[0], state)
			cmdkit.WarnIfUnknown(w, done)
		})
	})
	return cmd
}
