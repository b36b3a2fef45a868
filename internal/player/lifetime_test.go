package player

import (
	"testing"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/state"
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

func (r *rig) apply(c Command) {
	c.ID = 1
	c.Player = "ann"
	r.entity(func(w *shard.Worker, p *Entity) { p.Apply(w, c) })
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
		"link pending": func(r *rig) { r.apply(Command{Action: ActionLink, Account: "bob"}) },
		"linked":       func(r *rig) { r.apply(Command{Action: ActionLink, Account: "ann"}) },
	} {
		runAsGuest(t, func(t *testing.T, r *rig) {
			signIn(r)
			time.Sleep(2 * guestTTL)
			if _, isKept := r.Copy()[state.PlayerPartPrefix+"probe:a"]; isKept == (name == "never") {
				t.Errorf("%s: the state is kept: %v", name, isKept)
			}
		})
	}
}

func TestGuest_TombstoneExpiresWithLastToken(t *testing.T) {
	runAsGuest(t, func(t *testing.T, r *rig) {
		r.apply(Command{Action: ActionErase})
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
