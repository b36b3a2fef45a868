package accounts

import (
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Account holds the state of a player's life cycle: the link between a guest and an account, the progress of an erasure, and a ban. Most
// players have none of these. See docs/adr/0137.
type Account struct {
	State

	player  Player
	runtime *entity.Runtime
	// linkID is the command that began the last link, and linkRejection is why the account rejected that link. Neither is replicated, so a new
	// owner retries the link.
	linkID        uint64
	linkRejection *part.Reply
	drainUntil    *time.Time // an erasure waits for the parts' pending results until then
	commands      []openCommand
}

// State is the stored state of a player's life cycle. It is zero for an ordinary player.
type State struct {
	Link LinkPhase `msgpack:"link"`
	Peer string    `msgpack:"peer"` // the player at the other end of the link
	// IsClaimed means that the name of a guest has logged in with a regular token. Such a player never expires.
	IsClaimed bool `msgpack:"claimed"`

	Erasure   ErasurePhase `msgpack:"erasure"`
	ErasedAt  int64        `msgpack:"erased_at"`  // when the last erasure began, in Unix seconds. Tokens up to then stay invalid
	ErasureID uint64       `msgpack:"erasure_id"` // the command that began it
	// IsErasedAtTimeOfDay says that ErasedAt is a time of day, like a token's iat. Up to 0.5.0 it was in cluster time.
	IsErasedAtTimeOfDay bool `msgpack:"erased_at_time_of_day,omitempty"`
	// FormerAccount is the account that was linked to this player before its erasure. A ban of the player also applies to that account,
	// because abuse reports name the player.
	FormerAccount string `msgpack:"former_account"`

	Ban Ban `msgpack:"ban"`
}

// Ban keeps a player from logging in. The zero value is no ban.
type Ban struct {
	Reason string `msgpack:"reason"`
	Until  int64  `msgpack:"until"` // a time of day, in Unix seconds; 0: the ban does not expire
}

// MaxBanReason is the maximum length of a ban's reason, in bytes.
const MaxBanReason = 200

func (b Ban) isSet() bool { return b.Reason != "" }

func (b Ban) isInForce(now int64) bool { return b.isSet() && (b.Until == 0 || now < b.Until) }

func (b Ban) goaway() wire.Goaway {
	reason := b.Reason
	if b.Until != 0 {
		reason += " (until " + time.Unix(b.Until, 0).UTC().Format(time.RFC3339) + ")"
	}
	return wire.Goaway{Code: protocol.CodeBanned, Reason: reason, RetryMS: -1}
}

// Token is what an account needs to know of a verified token. The zero value stands for an operator, or a login without authentication.
type Token struct {
	IssuedAt    int64 `msgpack:"issued_at"` // when the token was issued, in Unix seconds; 1: it does not say; 0: no token
	IsGuest     bool  `msgpack:"guest"`     // it has the role guest
	IsRenewable bool  `msgpack:"renewable"` // the token can be exchanged for a newer one, so IssuedAt proves nothing
}

// TokenOf returns the token of a login.
func TokenOf(role string, identity part.Identity) Token {
	return Token{IssuedAt: identity.IssuedAt, IsGuest: role == part.GuestRole, IsRenewable: identity.IsGuest}
}

var (
	tokenErased  = part.Failed(protocol.CodeBadToken, -1, "the player of this token was erased")
	tokenLinked  = part.Failed(protocol.CodeBadToken, -1, "this guest is linked to an account: sign in with the account")
	tokenClaimed = part.Failed(protocol.CodeBadToken, -1, "this guest has become an account: use the account's token")
)

// ErasureTime returns the time of day at which the last erasure began, in Unix seconds, or 0. skew is how far the time of day is ahead of
// cluster time now. Nobody knows whether the clocks were so far apart when an old release wrote its stamp, so the later reading counts:
// a player can get a new token, but an old one must never come back.
func (a *State) ErasureTime(skew time.Duration) int64 {
	if a.ErasedAt == 0 || a.IsErasedAtTimeOfDay {
		return a.ErasedAt
	}
	return a.ErasedAt + int64(max(skew, 0)/time.Second)
}

// checkToken returns why a token is no longer valid for the player, or nil. skew is as for [State.ErasureTime].
func (a *State) checkToken(t Token, skew time.Duration) *part.Reply {
	isOlder := t.IssuedAt != 0 && t.IssuedAt <= a.ErasureTime(skew)
	switch {
	case isOlder, t.IsRenewable && a.ErasedAt != 0:
		return &tokenErased
	case t.IsGuest && a.Link == Linked:
		return &tokenLinked
	}
	return nil
}

// New returns an account with the zero State.
func New(p Player) *Account { return &Account{player: p, runtime: p.Runtime()} }

// Restore loads the section that Record has written. It logs an error if the section is corrupt.
func (a *Account) Restore(section []byte) {
	if envelope.Unmarshal(section, &a.State) != nil {
		a.runtime.Deps().Log.Error("dropped a player's corrupt link, erasure or ban during restore", "key", a.runtime.Key)
	}
}

// Stored returns the account's State. a may be nil.
func (a *Account) Stored() State {
	if a == nil {
		return State{}
	}
	return a.State
}

// IsErased reports whether an erasure has begun or finished. a may be nil.
func (a *Account) IsErased() bool { return a != nil && a.Erasure != NotErased }

// IsBanned reports whether a ban is in force.
func (a *Account) IsBanned(w *shard.Worker) bool { return a.Ban.isInForce(w.Now().Unix()) }

// AfterMessage continues the erasure and the open commands. Call it at the end of each message, before the change is committed.
func (a *Account) AfterMessage(w *shard.Worker) {
	a.continueErasure(w)
	a.continueCommands(w)
	if a.Link == Linked { // the link has made guest tokens invalid, but the account can resume the session
		a.player.DisconnectGuest(w, wire.Goaway{Code: protocol.CodeUnavailable, Reason: tokenLinked.Text, RetryMS: 100})
	}
}

// HasState reports whether there is anything to store. a may be nil.
func (a *Account) HasState() bool { return a != nil && a.State != State{} }

// Record writes the account's section, or deletes it if the state is zero.
func (a *Account) Record(c *state.Change) {
	if a.HasState() {
		c.Put(state.AccountSection, envelope.Marshal(&a.State))
	} else {
		c.Delete(state.AccountSection)
	}
}

// persist records the account as a durable change.
func (a *Account) persist() {
	a.Record(a.runtime.Change())
	a.runtime.MarkAllDurable()
}

func (a *Account) clockSkew(w *shard.Worker) time.Duration {
	return a.runtime.Deps().Clock.Skew(w.Now())
}

func (a *Account) isStorable() bool {
	return a.runtime.Deps().Replica.CheckStorable(a.runtime.Key) == nil
}

func (a *Account) dropExpiredBan(w *shard.Worker) {
	if a.Ban.Until != 0 && a.Ban.Until <= w.Now().Unix() {
		a.Ban = Ban{}
		a.Record(a.runtime.Change())
	}
}

// Intercept handles a message that must not reach the player's session or games because of a link, an erasure or a ban. It reports whether
// e was such a message.
func (a *Account) Intercept(w *shard.Worker, e *envelope.Envelope) bool {
	a.runtime.DependOn(entity.AccountTopic)
	isFromEntity := e.Kind == envelope.Call || e.Kind == envelope.Cast
	switch {
	case e.Kind == envelope.Hello:
		return a.interceptLogin(w, e)
	case e.Kind == envelope.Frames && a.Link == Alias:
		a.redirectSocket(e)
	case isFromEntity && a.Link == Alias:
		a.forward(e)
	case isFromEntity && a.Erasure != NotErased:
		a.player.RejectCall(*e, playerErased)
	default:
		return false
	}
	return true
}

// interceptLogin rejects or redirects a HELLO. It returns false if the login may continue.
func (a *Account) interceptLogin(w *shard.Worker, hello *envelope.Envelope) bool {
	a.dropExpiredBan(w)
	token := TokenOf(hello.Role, hello.Identity())
	// A client library that reconnects by itself may have fetched a new token, but it still names its old session. If this player is an
	// account that was linked to a guest, that session is the guest's.
	isReconnect := hello.Session != "" && hello.Session != wire.LastSession

	var goaway wire.Goaway
	switch invalid := a.checkToken(token, a.clockSkew(w)); {
	case a.Ban.isSet():
		goaway = a.Ban.goaway()
	case invalid != nil:
		goaway = wire.Goaway{Code: invalid.Code, Reason: invalid.Text, RetryMS: -1}
	case isReconnect && a.Erasure != NotErased:
		goaway = erasedGoaway
	case !a.confirmAlias(hello.Alias()), a.Erasure.IsRunning():
		goaway = wire.Goaway{Code: protocol.CodeUnavailable, Reason: "the player is being erased", RetryMS: 1000}
	case a.Link == Alias:
		a.redirectSocket(hello)
		return true
	case a.Erasure == Erased:
		a.Erasure = NotErased
		a.FormerAccount = ""
		a.Record(a.runtime.Change())
		return false
	default:
		return false
	}

	a.runtime.Outbox.ToNode(a.player.GatewayOf(*hello),
		new(envelope.NewOut(hello.Conn, envelope.FlagClose, wire.AppendGoaway(nil, goaway))))
	return true
}

// InterceptDelivery returns the outcome of a Deliver message that must not reach a player part, and nil for any other.
func InterceptDelivery(w *shard.Worker, p Player, m *deliver.Incoming) *part.Reply {
	switch a := p.Account(); {
	case m.From.Topic == entity.AccountTopic:
		return p.EnsureAccount().handlePeerMessage(w, m)
	case a == nil:
	case a.Link == Alias:
		return new(part.Failed(deliver.CodeRedirect, -1, a.Peer))
	case a.Erasure != NotErased:
		return a.rejectDelivery(m)
	}
	return nil
}

// HandleDelivered handles the outcome of a message to the other end of a link.
func HandleDelivered(p Player, m *deliver.Sent) {
	if m.Event == linkEvent {
		p.EnsureAccount().finishLink(m)
	}
}
