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

func NewPlayer(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "player ID",
		Short: "Show one player",
		Long: `Shows the node that runs a player (the owner), the player's connection, the number of queued messages,
the sequence numbers of the latest calls (refs), and the topics.`,
		Args: cmdkit.ArgsFromUsage,
	}

	return cmdkit.QueryCommand(e, cmd, admin.GetPlayer.Call, func(out io.Writer, p admin.Player) {
		refs := make([]string, len(p.Refs))
		for i, r := range p.Refs {
			refs[i] = strconv.FormatUint(r, 10)
		}
		rows := []string{cmdkit.FormatRow("owner\t%s", cmdkit.FormatNodes(p.Owner)),
			cmdkit.FormatRow("copies\t%s", cmdkit.FormatNodes(p.Copies...)),
			cmdkit.FormatRow("gateway\t%s", p.Gateway), cmdkit.FormatRow("session\t%s…", p.Session), cmdkit.FormatRow("mailbox\t%d", p.Mailbox),
			cmdkit.FormatRow("last refs\t%s", strings.Join(refs, " ")), cmdkit.FormatRow("topics\t%s", strings.Join(p.Topics, " "))}
		for _, command := range p.Commands {
			rows = append(rows, cmdkit.FormatRow("command\t%s", command))
		}
		cmdkit.PrintColumns(out, cmdkit.FormatRow("player\t%s", p.Player), rows)
	})
}

func NewKick(e *cmdkit.Process) *cobra.Command {
	return cmdkit.PostCommand(e, "kick PLAYER", "End a player's session",
		"Ends the session: the player leaves all topics, the socket gets GOAWAY kicked.",
		admin.KickPlayer)
}

func NewPlayers(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "players",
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
