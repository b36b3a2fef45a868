package ops

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/listener/routes"
	"gamed/internal/player/accounts"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/protocol"
)

var accountQuery = newQuery("account", (*Service).handleAccountCommand)

func init() {
	implement(admin.GetAccount, (*Service).Account)
	implement(admin.LinkGuest, (*Service).Link)
	implementPlayerAction(admin.ErasePlayer, "player_erased", (*Service).Erase)
	implementPlayerAction(admin.BanPlayer, "player_banned", (*Service).Ban)
	implementPlayerAction(admin.UnbanPlayer, "player_unbanned", (*Service).Unban)
}

// accountRequest is one attempt of a command that links, erases or bans a player.
type accountRequest struct{ Command accounts.Command }

func (r accountRequest) entityKey() string { return envelope.PlayerPrefix + r.Command.Player }

func (r accountRequest) validate() error {
	switch c := &r.Command; {
	case c.ID == 0 || c.Action > accounts.ActionBan:
		return fmt.Errorf("account command %d with the action %d is unknown: the ID is 0, or the action is unsupported", c.ID, c.Action)
	case c.Action == accounts.ActionLink && !protocol.ValidPlayer(c.Account):
		return fmt.Errorf("account %.80q is not a player's name", c.Account)
	case len(c.Ban.Reason) > accounts.MaxBanReason:
		return fmt.Errorf("the reason has %d bytes, the limit is %d", len(c.Ban.Reason), accounts.MaxBanReason)
	}
	return validateKey(r.entityKey())
}

// Account implements admin.GetAccount.
func (s *Service) Account(ctx context.Context, name string) (admin.Account, error) {
	return s.resolveAndRun(ctx, accounts.Command{Action: accounts.ActionInspect, Player: name})
}

// Link implements admin.LinkGuest.
func (s *Service) Link(ctx context.Context, r admin.LinkRequest) (admin.Account, error) {
	tokens := r.Body
	guest, guestToken, err := s.verifyToken(ctx, "guest", tokens.Guest)
	if err != nil {
		return admin.Account{}, err
	}
	account, accountToken, err := s.verifyToken(ctx, "account", tokens.Account)
	if err != nil {
		return admin.Account{}, err
	}
	if s.opt.Config.HasAuthentication() && (!guestToken.IsGuest || accountToken.IsGuest) {
		return admin.Account{}, newRejection(protocol.CodeInvalid, "the guest's token must have the role guest, and the account's must not")
	}

	return s.runCommand(ctx,
		accounts.Command{Action: accounts.ActionLink, Player: guest, Token: guestToken, Account: account, AccountToken: accountToken})
}

// LinkGuest implements routes.Accounts.
func (s *Service) LinkGuest(ctx context.Context, guestToken, accountToken string) (name string, err error) {
	account, err := s.Link(ctx, admin.LinkRequest{Body: admin.Link{Guest: guestToken, Account: accountToken}})
	return account.Player, err
}

// Erase implements admin.ErasePlayer.
func (s *Service) Erase(ctx context.Context, name string) error {
	name, err := s.resolveLogin(ctx, name)
	if err != nil {
		return err
	}
	return s.erase(ctx, name, accounts.Token{})
}

// EraseSelf implements routes.Accounts.
func (s *Service) EraseSelf(ctx context.Context, token string) (name string, err error) {
	if !s.opt.Config.SelfErase {
		return "", newRejection(protocol.CodeForbidden, "players may not erase themselves here: start the server with --self-erase")
	}
	name, verified, err := s.verifyToken(ctx, "token", token)
	if err != nil {
		return "", err
	}

	err = s.erase(ctx, name, verified)
	s.opt.Log.Info("self-erasure", "player", name, "err", err) // operators repeat erasures after a restore
	return name, err
}

func (s *Service) erase(ctx context.Context, name string, token accounts.Token) error {
	account, err := s.runCommand(ctx, accounts.Command{Action: accounts.ActionErase, Player: name, Token: token})
	if err == nil && s.opt.Config.HasAuthentication() { // tokens have whole seconds: wait, so that a new token is valid
		wait.Sleep(ctx, min(time.Until(account.ErasedAt.Add(time.Second)), time.Second))
	}
	return err
}

// Ban implements admin.BanPlayer.
func (s *Service) Ban(ctx context.Context, r admin.BanRequest) error {
	ban := r.Body
	c := accounts.Command{Action: accounts.ActionBan, Player: r.Player, Ban: accounts.Ban{Reason: ban.Reason}}
	switch {
	case ban.Reason == "":
		return fmt.Errorf("%w: a ban needs a reason, which the player will see", admin.ErrInvalid)
	case ban.Until.After(time.Now()):
		c.Ban.Until = ban.Until.Add(time.Second - 1).Unix()
	case !ban.Until.IsZero():
		return fmt.Errorf("%w: until %s is in the past", admin.ErrInvalid, ban.Until.Format(time.RFC3339))
	}

	_, err := s.resolveAndRun(ctx, c)
	return err
}

// Unban implements admin.UnbanPlayer.
func (s *Service) Unban(ctx context.Context, name string) error {
	_, err := s.resolveAndRun(ctx, accounts.Command{Action: accounts.ActionBan, Player: name})
	return err
}

// verifyToken checks a token as a login does. field is the name by which an error refers to the token, such as "guest".
func (s *Service) verifyToken(ctx context.Context, field, token string) (name string, _ accounts.Token, _ error) {
	if !s.opt.Config.HasAuthentication() && protocol.ValidPlayer(token) {
		return token, accounts.Token{}, nil
	}

	identity, code, err := s.listener.VerifyToken(ctx, token)
	switch {
	case err != nil:
		return "", accounts.Token{}, newRejection(code, field+": "+err.Error())
	case identity.Topics != "":
		return "", accounts.Token{}, newRejection(protocol.CodeForbidden, field+": the token is only for "+identity.Topics)
	}
	return identity.Player, accounts.TokenOf(identity.Role, identity.ForEntity()), nil
}

// newRejection returns an error with a status for the admin port, and with a code for the player port.
func newRejection(code protocol.Code, reason string) error {
	status := admin.ErrInvalid
	if code.Class() == protocol.ClassRetry {
		status = admin.ErrUnavailable
		code = protocol.CodeUnavailable
	} else if code == protocol.CodeConflict || code == protocol.CodeBanned {
		status = admin.ErrConflict
	}
	return fmt.Errorf("%w: %w", status, &routes.Rejection{Code: code, Message: reason})
}

// resolveAndRun is runCommand for a Player that an operator or a backend has named.
func (s *Service) resolveAndRun(ctx context.Context, c accounts.Command) (_ admin.Account, err error) {
	if c.Player, err = s.resolveLogin(ctx, c.Player); err != nil {
		return admin.Account{}, err
	}
	return s.runCommand(ctx, c)
}

// runCommand retries a command until its result is final, or ctx is done.
func (s *Service) runCommand(ctx context.Context, c accounts.Command) (admin.Account, error) {
	c.ID = max(rand.Uint64(), 1)
	result, err := c.Attempt(func(c accounts.Command) (accounts.Result, error) {
		request := accountRequest{Command: c}
		return accountQuery.askOwner(ctx, s, request.entityKey(), request)
	})
	switch {
	case err != nil:
		return admin.Account{}, err
	case result.Code != protocol.CodeOK:
		return admin.Account{}, newRejection(result.Code, result.Reason)
	}
	return s.describeAccount(&result), nil
}

func (s *Service) describeAccount(result *accounts.Result) admin.Account {
	stored := &result.Account
	erasedAt := timeOrZero(stored.ErasureTime(s.opt.Clock.Skew(time.Now())))
	out := admin.Account{Player: result.Player, Account: stored.Peer, Status: "active", ErasedAt: erasedAt}
	switch {
	case stored.Erasure == accounts.Erased:
		out.Status = "erased"
		out.Account = stored.FormerAccount
	case stored.Erasure.IsRunning():
		out.Status = "erasing"
	case stored.Link == accounts.Linking:
		out.Status = "linking"
	}

	if stored.Ban != (accounts.Ban{}) {
		out.Ban = &admin.Ban{Reason: stored.Ban.Reason, Until: timeOrZero(stored.Ban.Until)}
	}
	return out
}

func timeOrZero(unixSeconds int64) time.Time {
	if unixSeconds == 0 {
		return time.Time{}
	}
	return time.Unix(unixSeconds, 0).UTC()
}

// handleAccountCommand returns a command's final result, or an error.
func (s *Service) handleAccountCommand(ctx context.Context, r accountRequest) (accounts.Result, error) {
	if r.Command.Action == accounts.ActionErase && r.Command.Token == (accounts.Token{}) {
		if err := s.deleteIfDamaged(ctx, r.entityKey()); err != nil {
			return accounts.Result{}, err
		}
	}

	reply, err := s.callEntity(ctx, r.Command.NodeCall(callTimeout/2))
	result := accounts.ResultOf(reply)
	if err == nil && !result.IsFinal() {
		err = fmt.Errorf("%w: %s", admin.ErrUnavailable, result.Reason)
	}
	return result, err
}

// deleteIfDamaged deletes a record that cannot be read, so that an operator can erase its player.
func (s *Service) deleteIfDamaged(ctx context.Context, key string) error {
	sections, err := s.visitEntityOrReadState(ctx, key, func(shard.Entity) {})
	if _, isMarked := sections[state.DamagedSection]; !isMarked && !errors.As(err, new(*store.DamagedError)) {
		return err
	}

	var refusal error
	err = s.withOwnedEntity(key, func(_ *shard.Worker, e shard.Entity) {
		if e == nil { // otherwise the record was repaired from another replica meanwhile
			refusal = s.core.Partitions.Erase(key)
		}
	})
	if err != nil {
		return err
	}
	return wrapUnavailable(refusal)
}
