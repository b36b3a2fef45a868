package playercmd

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/cli/cmdkit"
	"gamed/protocol"
)

func newRevoke(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke PLAYER | TOKEN | LINK",
		Short: "Revoke a player's tokens, such as a leaked host link",
		Long: `Revokes all tokens that the player has now. Their sockets are closed on all nodes, and their logins get bad_token. A token
or a host's link stands for its player. A token that you create afterwards is valid, so a host can continue with the same name and the
same show. For a linked player it covers the guest's name and the account's.

The revocation is stored like a game's durable state. It lasts until --undo; that of a guest expires a day after the nodes'
--guest-ttl. A cluster stores up to 2,000 revocations. It needs the role operator, and is logged.`,
		Example: `  gamed player revoke ann
  gamed token --auth-key-file sign.json --role host --topic trivia:friday ann   # her new token
  gamed player revoke --list`,
		Args: cobra.MaximumNArgs(1),
	}

	isUndo := cmd.Flags().Bool("undo", false, "undo the revocation: old tokens that have not expired are valid again")
	wantsList := cmd.Flags().Bool("list", false, "show the players whose tokens are revoked")
	cmd.MarkFlagsMutuallyExclusive("undo", "list")
	a := cmdkit.AddAdminClient(cmd, e)
	out := cmdkit.AddOutput(cmd)
	cmd.RunE = cmdkit.Action(func(cmd *cobra.Command, args []string) error {
		if *wantsList == (len(args) == 1) {
			return cmdkit.UsageError(errors.New("name a PLAYER, or use --list (see gamed player revoke --help)"))
		}
		if *wantsList {
			list, err := admin.ListRevocations.Call(cmd.Context(), a, admin.None{})
			if err != nil {
				return err
			}
			return out.PrintJSONOrText(e.Stdout, list, func(w io.Writer) {
				var rows []string
				for _, r := range list {
					rows = append(rows, cmdkit.FormatRow("%s\t%s", r.Player, r.Time.Format(time.RFC3339)))
				}
				cmdkit.PrintColumns(w, "PLAYER\tTOKENS ISSUED UP TO", rows)
			})
		}

		player, err := playerNamedBy(args[0])
		if err != nil {
			return cmdkit.UsageError(err)
		}

		action := admin.RevokeTokens
		state := "revoked"
		if *isUndo {
			action = admin.UnrevokeTokens
			state = "not revoked"
		}
		done, err := action.WithResponse().Call(cmd.Context(), a, player)
		if err != nil {
			return err
		}
		player = strings.TrimPrefix(player, auth.ByName)
		result := map[string]any{"player": player, "revoked": !*isUndo, "unknown": done.IsUnknown}
		return out.PrintJSONOrText(e.Stdout, result, func(w io.Writer) {
			fmt.Fprintf(w, "The tokens of %s are %s.\n", player, state)
			cmdkit.WarnIfUnknown(w, done)
		})
	})
	return cmd
}

// playerNamedBy reads a player, a token, or a link with a token in its fragment. A damaged token or link must not pass for a user id.
// The error does not repeat the text, which may be a secret.
func playerNamedBy(text string) (string, error) {
	if player, err := auth.PlayerNamedIn(text[strings.LastIndexByte(text, '#')+1:]); err == nil {
		return auth.ByName + player, nil
	}

	isTokenOrLink := strings.Contains(text, "eyJ") || strings.ContainsAny(text, "/#") // each part of a JWT is JSON in base64
	if isTokenOrLink && !protocol.ValidPlayer(text) && !strings.HasPrefix(text, auth.ByUserID) {
		return "", errors.New("want a player's name, user=ID, a token, or a link with a token after its #")
	}
	return text, nil
}
