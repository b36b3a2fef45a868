package player

import (
	"testing"
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/accounts"
	"gamed/internal/shard"
)

// setClusterTime puts cluster time ahead of the time of day, or behind it.
func (r *rig) setClusterTime(ahead time.Duration) {
	r.deps.Clock = clock.New()
	r.deps.Clock.Follow(time.Now().Add(ahead), 0, time.Now(), true)
}

// runWithClocksApart is run with cluster time an hour behind the time of day, and an hour ahead.
func runWithClocksApart(t *testing.T, f func(t *testing.T, r *rig)) {
	for _, ahead := range []time.Duration{-time.Hour, time.Hour} {
		t.Run(ahead.String(), func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				r.hello(99, "")
				r.setClusterTime(ahead)
				f(t, r)
			})
		})
	}
}

// admits reports whether a token that was issued at the given time can log in.
func (r *rig) admits(conn uint64, issuedAt time.Time) bool {
	hello := envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far}
	hello.SetIdentity(part.Identity{IssuedAt: issuedAt.Unix()})
	r.sayHello(hello)
	return r.conn(conn).welcome != nil
}

func TestErasure_JudgesTokensByTimeOfDay(t *testing.T) {
	runWithClocksApart(t, func(t *testing.T, r *rig) {
		before := time.Now()
		r.apply(accounts.Command{Action: accounts.ActionErase})
		time.Sleep(time.Second)

		if r.admits(1, before) {
			t.Error("a token from before the erasure has logged in")
		}
		if !r.admits(2, time.Now()) {
			t.Error("a token from after the erasure is rejected")
		}
	})
}

func TestErasure_ReadsStampInClusterTime(t *testing.T) {
	runWithClocksApart(t, func(t *testing.T, r *rig) {
		r.entity(func(w *shard.Worker, p *Entity) {
			accountOwner{p}.EnsureAccount().State = accounts.State{Erasure: accounts.Erased, ErasedAt: r.deps.Clock.Of(w.Now()).Unix()}
		})

		if r.admits(1, time.Now()) {
			t.Error("a token from before the erasure has logged in")
		}
		if !r.admits(2, time.Now().Add(time.Hour+time.Second)) {
			t.Error("a token from after both readings of the stamp is rejected")
		}
	})
}

func TestBan_EndsByTimeOfDay(t *testing.T) {
	runWithClocksApart(t, func(t *testing.T, r *rig) {
		r.apply(accounts.Command{Action: accounts.ActionBan, Ban: accounts.Ban{Reason: "spam", Until: time.Now().Add(time.Minute).Unix()}})
		if r.admits(1, time.Now()) {
			t.Error("the player has logged in during the ban")
		}

		time.Sleep(time.Minute)
		if !r.admits(2, time.Now()) {
			t.Error("the player is rejected after the ban")
		}
	})
}

func TestGuest_ExpiresByTimeOfDay(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, c := range []struct {
		clusterAhead, wait time.Duration
		wantsState         bool
	}{
		{clusterAhead: time.Hour, wait: guestTTL - time.Minute, wantsState: true},
		{clusterAhead: time.Hour, wait: guestTTL + time.Minute},
		{clusterAhead: -time.Hour, wait: guestTTL - time.Minute, wantsState: true},
		{clusterAhead: -time.Hour, wait: guestTTL + time.Minute},
		{clusterAhead: -year, wait: guestTTL + time.Minute, wantsState: true}, // this machine's clock cannot be trusted
	} {
		run(t, func(t *testing.T, r *rig) {
			r.deps.Guests = entity.Guests{TokenTTL: guestTTL, IsName: func(string) bool { return true }}
			r.setClusterTime(c.clusterAhead)
			r.visit(1, true)
			time.Sleep(c.wait)

			r.hello(2, "")
			r.entity(func(_ *shard.Worker, p *Entity) {
				if got := p.hasCommittedGameState(); got != c.wantsState {
					t.Errorf("cluster time %v ahead: after %v the guest has state = %t, want %t", c.clusterAhead, c.wait, got, c.wantsState)
				}
			})
		})
	}
}

func TestLogin_SucceedsAfterClusterTimeWasSetBack(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.setClusterTime(time.Hour)
		r.hello(1, "")
		r.setClusterTime(0)

		r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Received: uint64(time.Now().UnixMilli())})
		if got := r.conn(2); got.welcome == nil {
			t.Errorf("a new login got GOAWAY %+v, want WELCOME", got.goaway)
		}
	})
}
