package cmdkit

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/protocol"
)

// NewState returns the command that prints the state of a player or a room. It tells them apart by the argument.
func NewState(e *Process, use, example string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   use,
		Short: "Print the stored state as JSON",
		Long: "Reads from memory, or from the store if it is not loaded. It changes nothing. " +
			"It needs the role operator, and is logged.",
		Example: example,
		Args:    cobra.RangeArgs(1, 2),
	}

	a := AddAdminClient(cmd, e)
	cmd.RunE = Action(func(cmd *cobra.Command, args []string) error {
		if cmd.Parent().Name() == "room" && !protocol.ValidTopic(args[0]) {
			return UsageError(fmt.Errorf("%q is not a topic: want GAME:ID, such as chat:lobby", args[0]))
		}

		var state any
		var err error
		if protocol.ValidTopic(args[0]) {
			var room admin.RoomState
			room, err = admin.GetRoomState.Call(cmd.Context(), a, admin.RoomStateQuery{Topic: args[0], Key: strings.Join(args[1:], "")})
			maps.DeleteFunc(room.Tables, func(name string, _ admin.StoredTable) bool { return strings.HasPrefix(name, ".") }) // the server's own
			state = room
		} else {
			state, err = admin.GetPlayerState.Call(cmd.Context(), a, admin.PlayerStateQuery{Player: args[0], Topic: strings.Join(args[1:], "")})
		}
		if err != nil {
			return err
		}
		out := json.NewEncoder(e.Stdout)
		out.SetIndent("", "  ")
		return out.Encode(state)
	})
	return cmd
}

// NewTrace returns the command that traces a player or a room.
func NewTrace(e *Process, use, example string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   use,
		Short: "Stream the handlers as they run",
		Long: `Prints a line for each handler that has run, until interrupted: time, node, topic, player, handler, duration and result.
A player's trace includes what rooms do with that player's messages. Payloads are not shown.

The trace follows a room or player to another node. It ends if the node that --admin names stops. It never slows the game: beyond
2,500 lines a second, or if you read too slowly, lines are dropped, and a line says how many.
It needs the role operator, and is logged.`,
		Example: example,
		Args:    ArgsFromUsage,
	}

	a := AddAdminClient(cmd, e)
	o := AddOutput(cmd)
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		return admin.Trace.Watch(ctx, a, args[0], func(line admin.TraceLine) (bool, error) {
			return true, o.PrintJSONOrText(e.Stdout, line, func(out io.Writer) { printTraceLine(out, line) })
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
