// Package roomcmd has the commands that inspect and change rooms, through the admin API.
package roomcmd

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

func NewRooms(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rooms",
		Short: "List the live rooms",
		Long: `Lists the rooms that are running on any node, a page at a time. A room that has been idle for long may not be listed,
but "gamed state TOPIC" still reads it.`,
		Example: `  gamed rooms --filter duel:   # the rooms of one game
  gamed rooms --all -o json`,
		Args: cobra.NoArgs,
	}

	flags := cmdkit.AddListFlags(cmd)
	ask := func(ctx context.Context, a *admin.Client, _ string) (admin.RoomsPage, error) {
		sum := admin.RoomsPage{Rooms: []admin.RoomRow{}}
		err := flags.EachPage(func(query admin.ListQuery) (string, error) {
			page, err := admin.ListRooms.Call(ctx, a, query)
			sum = admin.RoomsPage{Rooms: append(sum.Rooms, page.Rooms...), Cursor: page.Cursor, Errors: append(sum.Errors, page.Errors...)}
			return page.Cursor, err
		})
		return sum, err
	}
	return cmdkit.QueryCommand(e, cmd, ask, func(out io.Writer, page admin.RoomsPage) {
		rows := make([]string, 0, len(page.Rooms))
		for _, r := range page.Rooms {
			rows = append(rows, cmdkit.FormatRow("%s\t%s\t%d\t%d", r.Topic, r.Owner, r.Members, r.StateBytes))
		}
		cmdkit.PrintColumns(out, "TOPIC\tOWNER\tMEMBERS\tBYTES", rows)
		flags.PrintFooter(out, cmd.CommandPath(), page.Cursor, page.Errors)
	})
}

func NewClose(e *cmdkit.Process) *cobra.Command {
	return cmdkit.PostCommand(e, "close TOPIC", "Close a room",
		"Closes a room such as chat:lobby: its members leave it. Its state and timers stay, so this does not end a show.\n"+
			"To end a show, use the host's page.",
		admin.CloseRoom)
}
