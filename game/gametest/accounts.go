package gametest

import (
	"time"

	"gamed/internal/part"
	"gamed/internal/player/accounts"
	"gamed/protocol"
)

// Link links a guest to an account, as a client does with both tokens. The player keeps the guest's name and state. Afterwards
// w.Player(account) logs in as that player, and a login with the role guest is rejected. Any name can be the guest.
//
// Link returns CodeOK, CodeConflict if the account has logged in or has state, or if either already has another link, CodeBanned for a
// banned account, or CodeBadToken for an erased guest. Like [World.Erase], it may advance the clock.
func (w *World) Link(guest, account string) protocol.Code {
	w.tb.Helper()
	return w.runCommand(accounts.Command{Action: accounts.ActionLink, Player: guest, Account: account})
}

// Erase erases a player as "gamed player erase" does: the session ends, and [game.OnClose] runs for each player part that has state.
// Messages to the player then get not_found. The player's next call logs in as with a new token, and starts from nothing.
//
// Erase returns CodeOK. While it waits for the outcomes of the player's pending messages and tasks, it advances the clock. After a minute
// it returns CodeUnavailable, and an erasure that has begun continues.
func (w *World) Erase(name string) protocol.Code {
	w.tb.Helper()
	return w.runCommand(accounts.Command{Action: accounts.ActionErase, Player: name})
}

// Ban ends a player's session, and rejects logins for the duration d, or until [World.Unban] if d is 0. The player's calls return
// CodeBanned meanwhile. The reason must have 1 to 200 bytes. Ban returns CodeOK, or CodeUnavailable after a minute without the store.
func (w *World) Ban(name, reason string, d time.Duration) protocol.Code {
	w.tb.Helper()
	if reason == "" || len(reason) > accounts.MaxBanReason {
		w.tb.Fatalf("gametest: the reason of a ban has %d bytes, want 1 to %d", len(reason), accounts.MaxBanReason)
	}

	ban := accounts.Ban{Reason: reason}
	if d != 0 {
		ban.Until = w.Now().Add(d).Unix()
	}
	return w.runCommand(accounts.Command{Action: accounts.ActionBan, Player: name, Ban: ban})
}

// Unban lifts a ban. It returns the same codes as [World.Ban].
func (w *World) Unban(name string) protocol.Code {
	w.tb.Helper()
	return w.runCommand(accounts.Command{Action: accounts.ActionBan, Player: name})
}

func (w *World) runCommand(c accounts.Command) protocol.Code {
	w.tb.Helper()
	w.lastID++
	c.ID = w.lastID
	deadline := w.Now().Add(part.AskTimeout)
	for pause := time.Duration(0); ; pause = time.Second {
		result, _ := c.Attempt(w.applyCommand) // applyCommand does not fail
		if result.IsFinal() || !w.Now().Before(deadline) {
			return result.Code
		}
		w.Advance(pause)
	}
}

func (w *World) applyCommand(c accounts.Command) (accounts.Result, error) {
	w.runUntilIdle()
	w.nodeReply = part.Reply{}
	w.deliverToEntity(c.NodeCall(0))
	w.runUntilIdle()
	return accounts.ResultOf(w.nodeReply), nil
}
