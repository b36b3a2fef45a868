package cli

import (
	"encoding/json"
	"io"
	"maps"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/protocol"
)

func newPlayer(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "player ID",
		Short: "Show one player",
		Long: `Shows the node that runs a player (the owner), the player's connection, the number of queued messages,
the sequence numbers of the latest calls (refs), and the topics.`,
		Args: ArgsFromUsage,
	}

	return queryCommand(e, cmd, admin.GetPlayer.Call, func(out io.Writer, p admin.Player) {
		refs := make([]string, len(p.Refs))
		for i, r := range p.Refs {
			refs[i] = strconv.FormatUint(r, 10)
		}
		rows := []string{FormatRow("owner\t%s", formatNodes(p.Owner)), FormatRow("copies\t%s", formatNodes(p.Copies...)),
			FormatRow("gateway\t%s", p.Gateway), FormatRow("session\t%s…", p.Session), FormatRow("mailbox\t%d", p.Mailbox),
			FormatRow("last refs\t%s", strings.Join(refs, " ")), FormatRow("topics\t%s", strings.Join(p.Topics, " "))}
		for _, command := range p.Commands {
			rows = append(rows, FormatRow("command\t%s", command))
		}
		PrintColumns(out, FormatRow("player\t%s", p.Player), rows)
	})
}

func newKick(e *Env) *cobra.Command {
	return postCommand(e, "kick PLAYER", "End a player's session",
		"Ends the session: the player leaves all topics, the socket gets GOAWAY kicked.",
		admin.KickPlayer)
}

func newState(e *Env) *cobra.Command {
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

	a := addAdminClient(cmd, e)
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

func newClose(e *Env) *cobra.Command {
	return postCommand(e, "close TOPIC", "Close a room",
		"Closes a room such as chat:lobby: its members leave it. Its state and timers stay, so this does not end a show.\n"+
			"To end a show, use the host's page.",
		admin.CloseRoom)
}

// postCommand returns a command that sends one POST request.
func postCommand(e *Env, use, short, long string, action admin.Action[string]) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: ArgsFromUsage}
	a := addAdminClient(cmd, e)
	cmd.RunE = Action(func(cmd *cobra.Command, args []string) error {
		return action.Call(cmd.Context(), a, args[0])
	})
	return cmd
}
