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

func NewState(e *Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "state PLAYER [TOPIC] | ROOM [KEY]",
		Short: "Print the stored state of a player or a room, as JSON",
		Long: "Reads from memory, or from the store if the player is offline. It changes nothing. " +
			"It needs the role operator, and is logged.",
		Example: `  gamed state ann bank:     # one game
  gamed state ann           # all games
  gamed state duel:         # a room, with the first 100 rows of each of its key-value tables and leaderboards
  gamed state race: ann     # a room, with only the rows whose key is ann`,
		Args: cobra.RangeArgs(1, 2),
	}

	a := AddAdminClient(cmd, e)
	cmd.RunE = Action(func(cmd *cobra.Command, args []string) error {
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

func NewTrace(e *Process) *cobra.Command {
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

func NewRelease(e *Process) *cobra.Command {
	cmd := PostCommand(e, "release TOPIC|PLAYER", "Let a quarantined handler of a room or player run again",
		`A handler that has killed a node is quarantined, and gamed check names it. A new build releases it automatically, as soon as all
nodes run that build and none is missing. Use this command if the cause was outside the code, for example a service or too little memory.

If the cause is still there, another node dies. So release one room or player at a time, and run gamed check in between.
It needs the role operator, and is logged.`,
		admin.Release)
	cmd.Example = "  gamed release paint:cat\n  gamed release ann"
	return cmd
}
