// Package roomcmd has the commands that inspect and change rooms, through the admin API.
package roomcmd

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

// New returns "gamed room". cmdkit.AddOperations adds its generated commands.
func New(e *cmdkit.Process) *cobra.Command {
	cmd := cmdkit.NewGroup("room", "List, inspect and close rooms",
		newList(e),
		cmdkit.NewTrace(e, "trace TOPIC", "  gamed room trace chat:lobby"),
		cmdkit.NewState(e, "state TOPIC [KEY]", `  gamed room state duel:       # with the first 100 rows of each table and leaderboard
  gamed room state race: ann   # with only the rows whose key is ann`))
	cmd.Long = `A room is named by its TOPIC, which is GAME:ID.`
	cmd.Example = `  gamed room list --filter chat:
  gamed room state chat:lobby`
	return cmd
}

func newList(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the live rooms",
		Long: `Lists the rooms that are running on any node, a page at a time. A room that has been idle for long may not be listed,
but "gamed room state TOPIC" still reads it.`,
		Example: `  gamed room list --filter duel:   # the rooms of one game
  gamed room list --all -o json`,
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
