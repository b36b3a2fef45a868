package playercmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

// overview is the output of "player show". A section is missing if the player has none, or if NotShown says why.
type overview struct {
	Player    string                     `json:"player"`
	Account   *admin.Account             `json:"account,omitempty"`
	RevokedAt time.Time                  `json:"revoked_at,omitzero"`
	Session   *admin.Player              `json:"session,omitempty"`
	State     map[string]json.RawMessage `json:"state,omitempty"`
	NotShown  []string                   `json:"not_shown,omitempty"`

	hasFailed bool // a section is missing for another reason than the token's role
}

func newShow(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show PLAYER",
		Short: "Show all about a player: account, ban, tokens, session, nodes and state",
		Long: `The player need not be online. The owner is the node that runs the player, and the gateway is the one with the connection.
The account and the state need the role operator, and reading them is logged. With another role they are listed as not shown.
The exit code is 1 if the player is unknown, or if a node fails to provide a section.`,
		Args: cmdkit.ArgsFromUsage,
	}
	return cmdkit.CheckCommand(e, cmd, fetchOverview, printOverview, func(o overview) bool { return o.hasFailed })
}

func fetchOverview(ctx context.Context, a *admin.Client, player string) (o overview, _ error) {
	session, sessionErr := admin.GetPlayer.Call(ctx, a, player)
	if errors.Is(sessionErr, admin.ErrUnreachable) {
		return o, sessionErr
	}
	if o.recordOutcome("session", sessionErr) {
		o.Session = &session
	}

	account, err := admin.GetAccount.Call(ctx, a, player)
	if o.recordOutcome("account", err) {
		o.Account = &account
	}
	o.Player = cmp.Or(account.Player, session.Player, player)

	revocations, err := admin.ListRevocations.Call(ctx, a, admin.None{})
	o.recordOutcome("tokens", err)
	if i := slices.IndexFunc(revocations, func(r admin.Revocation) bool { return r.Player == o.Player }); i >= 0 {
		o.RevokedAt = revocations[i].Time
	}

	// Any name has an active account, so that alone does not prove that the player exists.
	hasHistory := account.Ban != nil || !account.ErasedAt.IsZero() || !o.RevokedAt.IsZero()
	if !hasHistory && (statusOf(sessionErr) == http.StatusNotFound || o.Session == nil && o.Account == nil) {
		return o, sessionErr
	}

	state, err := admin.GetPlayerState.Call(ctx, a, admin.PlayerStateQuery{Player: player})
	if err == nil {
		err = json.Unmarshal(state, &o.State)
	}
	o.recordOutcome("state", err)
	return o, context.Cause(ctx)
}

// recordOutcome reports whether a section was read, and otherwise records why not.
func (o *overview) recordOutcome(section string, err error) (ok bool) {
	if status := statusOf(err); err != nil && status != http.StatusNotFound {
		o.NotShown = append(o.NotShown, section+": "+err.Error())
		o.hasFailed = o.hasFailed || status != http.StatusUnauthorized && status != http.StatusForbidden
	}
	return err == nil
}

// statusOf returns the HTTP status of a rejected request, or 0.
func statusOf(err error) int {
	if rejection, ok := errors.AsType[*admin.StatusError](err); ok {
		return rejection.Status
	}
	return 0
}

func printOverview(out io.Writer, o overview) {
	var rows []string
	if o.Account != nil {
		rows = formatAccount(*o.Account)
	}
	if !o.RevokedAt.IsZero() {
		rows = append(rows, cmdkit.FormatRow("tokens\trevoked up to %s", o.RevokedAt.Format(time.RFC3339)))
	}
	if o.Session != nil {
		rows = append(rows, formatSession(*o.Session)...)
	}
	for _, topic := range slices.Sorted(maps.Keys(o.State)) {
		rows = append(rows, cmdkit.FormatRow("state\t%s %s", topic, string(o.State[topic])))
	}
	for _, reason := range o.NotShown {
		rows = append(rows, cmdkit.FormatRow("not shown\t%s", reason))
	}
	cmdkit.PrintColumns(out, cmdkit.FormatRow("player\t%s", o.Player), rows)
}
