package player

import (
	"net/netip"
	"testing"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

var crowdedAddress = netip.MustParseAddr("192.0.2.66")

// runWithManyAlarms is run on a node whose alarms have taken their share. useUpQuota lets other guests of crowdedAddress come and go.
func runWithManyAlarms(t *testing.T, f func(t *testing.T, r *rig, useUpQuota func())) {
	run(t, func(t *testing.T, r *rig) {
		r.deps.Guests = entity.Guests{TokenTTL: guestTTL, IsName: func(string) bool { return true }}
		r.deps.Memory = budget.New(32 << 20)
		r.deps.Memory.SetAlarms(40_000)
		lobbies := part.SingleKind(part.Capabilities{OpensRooms: true}, func() part.Room { return nil })
		r.deps.Games["match"] = &part.Game{Name: "match", Room: lobbies}
		for _, g := range r.deps.Games {
			g.Guests = []string{"*"}
		}
		f(t, r, func() {
			for r.deps.Memory.AdmitGuest(time.Now(), crowdedAddress) {
			}
		})
	})
}

func (r *rig) helloAsGuest(conn uint64, address netip.Addr) heard {
	hello := envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far}
	hello.SetIdentity(part.Identity{IsGuest: true, ExpiresAt: time.Now().Add(guestTTL).Unix(), Network: address})
	hello.Role = part.GuestRole
	r.sayHello(hello)
	return r.conn(conn)
}

func TestGuestQuota_RefusesNewGuestsOfOneAddress(t *testing.T) {
	runWithManyAlarms(t, func(t *testing.T, r *rig, useUpQuota func()) {
		useUpQuota()
		if got := r.helloAsGuest(1, crowdedAddress); got.goaway == nil || got.goaway.Code != protocol.CodeUnavailable {
			t.Errorf("a new guest of the crowded address got %+v, want GOAWAY unavailable", got)
		}
		if got := r.helloAsGuest(2, netip.MustParseAddr("192.0.2.1")); got.welcome == nil {
			t.Errorf("a new guest of another address got %+v, want WELCOME", got)
		}
	})
}

func TestGuestQuota_RefusesOnlyEntriesOfKnownGuests(t *testing.T) {
	runWithManyAlarms(t, func(t *testing.T, r *rig, useUpQuota func()) {
		r.helloAsGuest(1, crowdedAddress)
		wantN(t, r.call(1, 1, "solo:", "add", nil), 1)
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
		useUpQuota()

		if got := r.helloAsGuest(2, crowdedAddress); got.welcome == nil {
			t.Fatalf("a guest with state got %+v, want WELCOME", got)
		}
		wantN(t, r.call(2, 1, "solo:", "add", nil), 2)
		wantCode(t, r.call(2, 2, "rooms:invented", "join", nil), protocol.CodeBusy)
		wantCode(t, r.call(2, 3, "probe:invented", "join", nil), protocol.CodeBusy)
		wantCode(t, r.call(2, 4, "match:", "queue", nil), protocol.CodeBusy)
		if got := r.send(2, frames{}.call(5, "match:", "cancel", nil)); len(got.replies) > 0 {
			t.Errorf("cancel got %+v from the player, want it to reach the matchmaker", got)
		}
	})
}
