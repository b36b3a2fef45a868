package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
)

// listFlags are the flags of a command that lists players or rooms.
type listFlags struct {
	query admin.ListQuery
	isAll bool
}

func addListFlags(cmd *cobra.Command) *listFlags {
	f := &listFlags{}
	cmd.Flags().StringVar(&f.query.Filter, "filter", "", "only names that contain this `TEXT`")
	cmd.Flags().StringVar(&f.query.Cursor, "cursor", "", "start after this `CURSOR`, from the previous page")
	cmd.Flags().IntVar(&f.query.Limit, "limit", 100, "rows per page, at most 1000")
	cmd.Flags().BoolVar(&f.isAll, "all", false, "all pages")
	return f
}

// eachPage calls fetch for each page that the flags ask for.
func (f *listFlags) eachPage(fetch func(admin.ListQuery) (cursor string, err error)) (err error) {
	query := f.query
	if query.Limit < 1 || query.Limit > 1000 {
		return UsageError(fmt.Errorf("--limit %d: want 1 to 1000", query.Limit))
	}
	for {
		if query.Cursor, err = fetch(query); err != nil || !f.isAll || query.Cursor == "" {
			return err
		}
	}
}

func (f *listFlags) printFooter(out io.Writer, command, cursor string, problems []string) {
	for _, problem := range problems {
		fmt.Fprintln(out, "incomplete:", Printable(problem))
	}
	if f.query.Filter != "" {
		command += " --filter " + f.query.Filter
	}
	if cursor != "" {
		fmt.Fprintf(out, "more: %s --cursor %s\n", command, Printable(cursor))
	}
}

func newPlayers(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "players",
		Short: "List the players that have a session",
		Long:  "Lists players of all nodes, a page at a time; --cursor continues where the last page ended, --all fetches all pages.",
		Args:  cobra.NoArgs,
	}

	flags := addListFlags(cmd)
	ask := func(ctx context.Context, a *admin.Client, _ string) (admin.PlayersPage, error) {
		sum := admin.PlayersPage{Players: []admin.PlayerRow{}}
		err := flags.eachPage(func(query admin.ListQuery) (string, error) {
			page, err := admin.ListPlayers.Call(ctx, a, query)
			sum = admin.PlayersPage{Players: append(sum.Players, page.Players...), Cursor: page.Cursor, Errors: append(sum.Errors, page.Errors...)}
			return page.Cursor, err
		})
		return sum, err
	}
	return queryCommand(e, cmd, ask, func(out io.Writer, page admin.PlayersPage) {
		rows := make([]string, 0, len(page.Players))
		for _, p := range page.Players {
			if p.IsOffline {
				p.Gateway = "(offline)"
			}
			rows = append(rows, FormatRow("%s\t%s\t%s\t%d", p.Player, p.Owner, cmp.Or(p.Gateway, "(away)"), p.Topics))
		}
		PrintColumns(out, "PLAYER\tOWNER\tGATEWAY\tTOPICS", rows)
		flags.printFooter(out, cmd.CommandPath(), page.Cursor, page.Errors)
	})
}

func newRooms(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rooms",
		Short: "List the live rooms",
		Long: `Lists the rooms that are running on any node, a page at a time. A room that has been idle for long may not be listed,
but "gamed state TOPIC" still reads it.`,
		Example: `  gamed rooms --filter duel:   # the rooms of one game
  gamed rooms --all -o json`,
		Args: cobra.NoArgs,
	}

	flags := addListFlags(cmd)
	ask := func(ctx context.Context, a *admin.Client, _ string) (admin.RoomsPage, error) {
		sum := admin.RoomsPage{Rooms: []admin.RoomRow{}}
		err := flags.eachPage(func(query admin.ListQuery) (string, error) {
			page, err := admin.ListRooms.Call(ctx, a, query)
			sum = admin.RoomsPage{Rooms: append(sum.Rooms, page.Rooms...), Cursor: page.Cursor, Errors: append(sum.Errors, page.Errors...)}
			return page.Cursor, err
		})
		return sum, err
	}
	return queryCommand(e, cmd, ask, func(out io.Writer, page admin.RoomsPage) {
		rows := make([]string, 0, len(page.Rooms))
		for _, r := range page.Rooms {
			rows = append(rows, FormatRow("%s\t%s\t%d\t%d", r.Topic, r.Owner, r.Members, r.StateBytes))
		}
		PrintColumns(out, "TOPIC\tOWNER\tMEMBERS\tBYTES", rows)
		flags.printFooter(out, cmd.CommandPath(), page.Cursor, page.Errors)
	})
}

func newTrace(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "trace TOPIC|PLAYER",
		Short: "Stream the handlers that run for one room or player",
		Long: `Prints a line for each handler that has run, until interrupted: time, node, topic, player, handler, duration and result.
A player's trace includes what rooms do with that player's messages. Payloads are not shown.

The trace follows a room or player to another node. It ends if the node that --admin names stops. It never slows the game: beyond
2,500 lines a second, or if you read too slowly, lines are dropped, and a line says how many.
It needs the role operator, and is logged.`,
		Example: `  gamed trace chat:lobby
  gamed trace ann -o json`,
		Args: ArgsFromUsage,
	}

	a := addAdminClient(cmd, e)
	o := AddOutput(cmd)
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		return admin.Trace.Watch(ctx, a, args[0], func(line admin.TraceLine) (bool, error) {
			return true, o.printJSONOrText(e.Stdout, line, func(out io.Writer) { printTraceLine(out, line) })
		})
	})
	return cmd
}

func printTraceLine(out io.Writer, l admin.TraceLine) {
	text := l.Text
	if l.Handler != "" {
		text = fmt.Sprintf("%s  %s  %-8s %-28s %8.3f ms  %s  %s",
			l.Node, l.Topic, cmp.Or(l.Player, "-"), l.Handler, l.DurationMS, l.Result, l.Text)
	}
	if l.From != "" {
		text = strings.TrimSpace(text) + "  from " + l.From
	}
	fmt.Fprintf(out, "%s  %s\n", l.Time.Local().Format("15:04:05.000"), Printable(strings.TrimSpace(text)))
}
