package player

import (
	"testing"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/accounts"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/protocol"
)

const guestTTL = time.Hour

// runAsGuest is run for a player who has the name of a guest, and some state.
func runAsGuest(t *testing.T, f func(t *testing.T, r *rig)) {
	run(t, func(t *testing.T, r *rig) {
		r.deps.Guests = entity.Guests{TokenTTL: guestTTL, IsName: func(string) bool { return true }}
		r.visit(1, true)
		f(t, r)
	})
}

// visit logs in with a new token, changes a part, and leaves. It returns false if the login was rejected.
func (r *rig) visit(conn uint64, isGuest bool) bool {
	hello := envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far}
	hello.SetIdentity(part.Identity{IsGuest: isGuest, IssuedAt: time.Now().Unix(), ExpiresAt: time.Now().Add(guestTTL).Unix()})
	r.sayHello(hello)
	if r.conn(conn).welcome == nil {
		return false
	}

	r.call(conn, 1, "probe:a", "expire", part.NewMap().Int("ms", 0).Payload())
	r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: conn, Node: far, Flags: envelope.FlagBye})
	return true
}

func (r *rig) apply(c accounts.Command) (result accounts.Result) {
	c.ID = max(c.ID, 1)
	c.Player = "ann"
	r.Post(c.NodeCall(0))
	for _, reply := range r.Take(isNodeReply) {
		result = accounts.ResultOf(reply.Answer())
	}
	return result
}

func TestGuest_ExpiresUnlessSignedIn(t *testing.T) {
	for name, signIn := range map[string]func(r *rig){
		"never": func(*rig) {},
		"regular token, then guest token": func(r *rig) {
			r.visit(2, false)
			r.visit(3, true)
		},
		"regular token in 0.1.0, then guest token": func(r *rig) {
			r.visit(2, false)
			r.entity(func(_ *shard.Worker, p *Entity) { p.account = nil })
			r.visit(3, true)
		},
		"link pending": func(r *rig) { r.apply(accounts.Command{Action: accounts.ActionLink, Account: "bob"}) },
		"linked":       func(r *rig) { r.apply(accounts.Command{Action: accounts.ActionLink, Account: "ann"}) },
	} {
		runAsGuest(t, func(t *testing.T, r *rig) {
			signIn(r)
			time.Sleep(2 * guestTTL)
			if _, isKept := r.Copy()[state.PlayerPartPrefix+"probe:a"]; isKept == (name == "never") {
				t.Errorf("sign-in %s: state retained = %v, want it to expire only without a sign-in", name, isKept)
			}
		})
	}
}

func TestGuest_TombstoneExpiresWithLastToken(t *testing.T) {
	runAsGuest(t, func(t *testing.T, r *rig) {
		r.apply(accounts.Command{Action: accounts.ActionErase})
		time.Sleep(guestTTL / 2)
		if r.visit(2, true) {
			t.Error("a renewed token has created the guest again")
		}

		time.Sleep(guestTTL)
		if left := r.Copy(); len(left) > 0 {
			t.Errorf("the copy still has %q", left)
		}
	})
}

func TestGuest_ClaimedNameIsAnAccount(t *testing.T) {
	for _, isRecorded := range []bool{true, false} { // version 0.1.0 did not record a claim
		runAsGuest(t, func(t *testing.T, r *rig) {
			r.visit(2, false)
			if !isRecorded {
				r.entity(func(_ *shard.Worker, p *Entity) { p.account = nil })
			}
			for _, action := range []accounts.Action{accounts.ActionLink, accounts.ActionErase} {
				got := r.apply(accounts.Command{Action: action, Account: "thief", Token: accounts.Token{IsGuest: true, IsRenewable: true}})
				if got.Code != protocol.CodeBadToken {
					t.Errorf("action %d with the guest token: %+v, want bad_token", action, got)
				}
			}

			r.apply(accounts.Command{Action: accounts.ActionErase})
			time.Sleep(3 * guestTTL)
			if r.Copy()[state.AccountSection] == nil {
				t.Error("the tombstone has expired")
			}
		})
	}
}

func TestGuest_TombstoneStaysAfterLink(t *testing.T) {
	runAsGuest(t, func(t *testing.T, r *rig) {
		r.entity(func(_ *shard.Worker, p *Entity) { // the alias has just confirmed its tombstone
			accountOwner{p}.EnsureAccount().State = accounts.State{Link: accounts.Linked, Peer: "bob", Erasure: accounts.Unlinking, ErasedAt: 1}
			p.RemoveEnd()
			p.parts = nil
		})
		r.apply(accounts.Command{Action: accounts.ActionErase})
		time.Sleep(3 * guestTTL)
		if r.Copy()[state.AccountSection] == nil {
			t.Error("the tombstone has expired")
		}
	})
}

func TestErase_SeparatesTwoLives(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		old := accounts.Token{IssuedAt: time.Now().Unix()}
		session := r.hello(1, "").Session
		r.apply(accounts.Command{Action: accounts.ActionErase, Token: old})
		time.Sleep(time.Second)

		for i, id := range []string{session, newSessionID(envelope.PlayerPrefix+"guest-a", 1)} {
			hello := envelope.Envelope{Kind: envelope.Hello, Conn: uint64(2 + i), Node: far, Session: id}
			hello.SetIdentity(part.Identity{IssuedAt: time.Now().Unix()})
			r.sayHello(hello)
			if got := r.conn(hello.Conn).goaway; got == nil || got.Code != protocol.CodeKicked {
				t.Errorf("resume %d with a new token: %v, want kicked", i, got)
			}
		}

		r.hello(4, "")
		if got := r.apply(accounts.Command{ID: 2, Action: accounts.ActionErase, Token: old}); got.Code != protocol.CodeBadToken {
			t.Errorf("an erasure with a token of the first life: %+v, want bad_token", got)
		}
	})
}

func TestLink_ClosesGuestSocketAndKeepsSession(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 1, Node: far, Role: part.GuestRole})
		session := r.conn(1).welcome.Session
		r.apply(accounts.Command{Action: accounts.ActionLink, Account: "ann"})
		time.Sleep(time.Second)
		if r.conn(1).goaway == nil {
			t.Error("the guest's socket is still open")
		}
		if !r.hello(2, session).Resumed {
			t.Error("the account cannot resume the session")
		}
	})
}

func isNodeReply(s sent) bool { return s.Kind == envelope.NodeReply }

func TestNodeCall_ReplyWaitsForCopy(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hush()
		for range 2 { // the retry changes nothing, and must wait too
			if got := r.apply(accounts.Command{Action: accounts.ActionBan, Ban: accounts.Ban{Reason: "spam"}}); got.Code != "" {
				t.Errorf("reply before the copy has the ban = %+v, want none", got)
			}
		}
		r.speak()
		if got := r.Take(isNodeReply); len(got) != 2 {
			t.Errorf("got %d replies, want 2", len(got))
		}
	})
}

func TestLogin_MarksOnlyAccountsAndKeepsNobodyInMemory(t *testing.T) {
	for _, role := range []string{"", part.GuestRole} {
		run(t, func(t *testing.T, r *rig) {
			r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 1, Node: far, Role: role})
			r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
			if isMarked := r.Copy()[state.LoggedInSection] != nil; isMarked != (role == "") {
				t.Errorf("role %q: marked = %v, want a mark only for an account", role, isMarked)
			}
			r.entity(func(w *shard.Worker, p *Entity) {
				if !p.CanEvict(w) {
					t.Errorf("role %q: CanEvict = false, want true", role)
				}
			})
		})
	}
}
