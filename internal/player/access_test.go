package player

import (
	"net/netip"
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/wire"
)

// Another owner must restrict the client as the first one did.
func TestIdentity_ReachesNextOwner(t *testing.T) {
	for _, want := range []part.Identity{
		{},
		{IsGuest: true, ExpiresAt: 2_000_000_000, Network: netip.MustParseAddr("192.0.2.1")},
		{Topics: "trivia:a chat:*", Network: netip.MustParseAddr("2001:db8::")},
	} {
		sent := envelope.NewHello(ann, far, 1, "", wire.Hello{})
		sent.SetIdentity(want)
		var received envelope.Envelope
		if err := received.Decode(sent.Append(nil)); err != nil {
			t.Fatal(err)
		}

		for conn := range uint64(2) {
			stored := (&session{id: "session", conn: conn, identity: received.Identity()}).appendEncoded(nil)
			if s, _, ok := parseSession(stored); !ok || s.identity != want {
				t.Errorf("identity %+v changed in a round trip: session = %+v", want, s)
			}
		}
	}
}

func TestSession_StoresClaims(t *testing.T) {
	s := session{id: "session", identity: part.Identity{Claims: "name=Ann"}}
	if got, _, ok := parseSession(s.appendEncoded(nil)); !ok || got.identity != s.identity {
		t.Errorf("parseSession = %+v, %v, want the identity %+v", got, ok, s.identity)
	}
}
