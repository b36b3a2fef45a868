// Package playercmd has the commands that inspect and change players, through the admin API.
package playercmd

import (
	"cmp"
	"context"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

// New returns "gamed player". cmdkit.AddOperations adds its generated commands.
func New(e *cmdkit.Process) *cobra.Command {
	cmd := cmdkit.NewGroup("player", "Find, inspect, kick, ban and erase players",
		newList(e), newShow(e), newSession(e), newAccount(e), newBan(e), newRevoke(e), newLink(e),
		cmdkit.NewTrace(e, "trace PLAYER", "  gamed player trace ann -o json"),
		cmdkit.NewState(e, "state PLAYER [TOPIC]", `  gamed player state ann bank:   # one game
  gamed player state ann         # all games`))
	cmd.Long = `PLAYER is a name, or a user id of the login service. To reverse ban or revoke, repeat it with --undo.`
	cmd.Example = `  gamed player list --filter ann
  gamed player show ann
  gamed player ban ann --reason insults --for 72h`
	return cmd
}

func newList(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the players that have a session",
		Long:  "Lists players of all nodes, a page at a time; --cursor continues where the last page ended, --all fetches all pages.",
		Args:  cobra.NoArgs,
	}

	flags := cmdkit.AddListFlags(cmd)
	ask := func(ctx context.Context, a *admin.Client, _ string) (admin.PlayersPage, error) {
		sum := admin.PlayersPage{Players: []admin.PlayerRow{}}
		err := flags.EachPage(func(query admin.ListQuery) (string, error) {
			page, err := admin.ListPlayers.Call(ctx, a, query)
			sum = admin.PlayersPage{Players: append(sum.Players, page.Players...), Cursor: page.Cursor, Errors: append(sum.Errors, page.Errors...)}
			return page.Cursor, err
		})
		return sum, err
	}
	return cmdkit.QueryCommand(e, cmd, ask, func(out io.Writer, page admin.PlayersPage) {
		rows := make([]string, 0, len(page.Players))
		for _, p := range page.Players {
			if p.IsOffline {
				p.Gateway = "(offline)"
			}
			rows = append(rows, cmdkit.FormatRow("%s\t%s\t%s\t%d", p.Player, p.Owner, cmp.Or(p.Gateway, "(away)"), p.Topics))
		}
		cmdkit.PrintColumns(out, "PLAYER\tOWNER\tGATEWAY\tTOPICS", rows)
		flags.PrintFooter(out, cmd.CommandPath(), page.Cursor, page.Errors)
	})
}

// newSession returns what "gamed player NAME" runs. Like newAccount it is hidden, and keeps its output for the scripts of version 0.2.
func newSession(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{Use: "session PLAYER", Short: "Show a player's session", Hidden: true}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 { // a typo, as in "gamed player bna ann"
			return cmdkit.RejectUnknownCommand(cmd.Parent(), args)
		}
		return cmdkit.ArgsFromUsage(cmd, args)
	}
	return cmdkit.QueryCommand(e, cmd, admin.GetPlayer.Call, func(out io.Writer, p admin.Player) {
		cmdkit.PrintColumns(out, cmdkit.FormatRow("player\t%s", p.Player), formatSession(p))
	})
}

func formatSession(p admin.Player) []string {
	refs := make([]string, len(p.Refs))
	for i, r := range p.Refs {
		refs[i] = strconv.FormatUint(r, 10)
	}
	session := "(offline)"
	if p.Session != "" {
		session = p.Session + "…"
	}

	rows := []string{cmdkit.FormatRow("owner\t%s", cmdkit.FormatNodes(p.Owner)),
		cmdkit.FormatRow("copies\t%s", cmdkit.FormatNodes(p.Copies...)),
		cmdkit.FormatRow("gateway\t%s", p.Gateway), cmdkit.FormatRow("session\t%s", session), cmdkit.FormatRow("mailbox\t%d", p.Mailbox),
		cmdkit.FormatRow("last refs\t%s", strings.Join(refs, " ")), cmdkit.FormatRow("topics\t%s", strings.Join(p.Topics, " "))}
	for _, command := range p.Commands {
		rows = append(rows, cmdkit.FormatRow("command\t%s", command))
	}
	return rows
}
