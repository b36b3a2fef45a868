package auth

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"gamed/protocol"
)

func guestRing(guests *Key, cluster ...*Key) *Keyring {
	r := ring()
	r.setFileKeys(cluster, guests)
	return r
}

func TestGuestTokens(t *testing.T) {
	key := mustKey(t, EdDSA, "k")
	own := mustKey(t, HS256, "k")
	for maker, checker := range map[*Keyring]*Keyring{
		ring(key): ring(key), guestRing(own, key.Public()): guestRing(own), OpenKeyring("show"): OpenKeyring("show"),
	} {
		player, token, _ := maker.NewGuest()
		other, _, _ := maker.NewGuest()
		got, _, err := checker.Check(token)
		if err != nil || withoutTimes(got) != (Claims{Player: player, Role: "guest", IsGuest: true}) || other == player {
			t.Errorf("guests %s and %s: Check = %+v, %v, want distinct names and the first guest's claims", player, other, got, err)
		}
		if _, _, err := ring(key.Public()).Check(token); err == nil {
			t.Error("the cluster's public key verifies a guest token, want a separate key for guests")
		}
	}

	if _, _, err := ring(key.Public()).NewGuest(); err == nil {
		t.Error("NewGuest with only a public key succeeded, want an error")
	}
	if got, _, _ := ring(key).Check(mustMint(t, key, "show", Claims{Player: "ann", Role: "guest"}, time.Hour)); got.IsGuest {
		t.Error("IsGuest = true for an account with the role guest, want false")
	}
}

func TestGuestKey_SignsOnlyGuests(t *testing.T) {
	r := guestRing(mustKey(t, HS256, "g"), mustKey(t, EdDSA, "k"))
	for _, stolen := range r.keys.Load().guests {
		for _, c := range []Claims{{Player: "guest-a", Role: "host"}, {Player: "guest-a"}, {Player: "ann", Role: "guest"}} {
			if got, _, err := r.Check(mustMint(t, stolen, "show", c, time.Hour)); err == nil {
				t.Errorf("token signed by guest key %v: Check = %+v, want an error", stolen, got)
			}
		}
	}
}

func TestGuest_RenewsToken(t *testing.T) {
	key := mustKey(t, EdDSA, "k")
	r := ring(key)
	player, first, _ := r.NewGuest()

	r.setFileKeys([]*Key{key}, mustKey(t, HS256, "g"))
	r.now = func() time.Time { return noon.Add(GuestTokenTTL - time.Hour) }
	same, second, _, err := r.RenewGuest(first)
	if err != nil || same != player {
		t.Fatalf("RenewGuest = %s, %v, want %s", same, err, player)
	}

	r.now = func() time.Time { return noon.Add(GuestTokenTTL + time.Hour) }
	if _, _, code, _ := r.RenewGuest(first); code != protocol.CodeExpiredToken {
		t.Errorf("RenewGuest of an expired token = %q, want CodeExpiredToken", code)
	}
	if _, _, code, _ := r.RenewGuest(mustMint(t, key, "show", Claims{Player: "ann"}, 2*GuestTokenTTL)); code != protocol.CodeBadToken {
		t.Errorf("RenewGuest of an account's token = %q, want CodeBadToken", code)
	}

	r.setFileKeys([]*Key{mustKey(t, EdDSA, "next")}, r.keys.Load().guestsFile...)
	if got, _, err := r.Check(second); err != nil || got.ExpiresAt != noon.Add(2*GuestTokenTTL-time.Hour).Unix() {
		t.Errorf("Check of the renewed token after key rotation = %+v, %v, want an extended expiry", got, err)
	}
}

func TestToken_Scope(t *testing.T) {
	key := mustKey(t, HS256, "k")
	scoped := Claims{Player: "ann", Role: "host", Topics: "trivia:a chat:*", MaxPrize: new(int64(0))}
	got, _, err := ring(key).Check(mustMint(t, key, "show", scoped, time.Hour))
	if err != nil || got.Topics != scoped.Topics || got.MaxPrize == nil || *got.MaxPrize != 0 {
		t.Errorf("Check = %+v, %v, want the minted topics and a MaxPrize of 0", got, err)
	}

	for _, wrong := range []struct {
		claim string
		value any
	}{
		{"gamed_topics", []string{}}, {"gamed_topics", []string{""}}, {"gamed_topics", []string{"trivia:a bank:"}}, {"gamed_topics", "trivia:a"},
		{"gamed_max_prize", -1}, {"gamed_max_prize", "5"}, {"GAMED_MAX_PRIZE", 5},
	} {
		body := map[string]any{"sub": "ann", "aud": "show", "exp": noon.Unix() + 60, wrong.claim: wrong.value}
		if got, _, err := ring(key).Check(signed(t, jwt.SigningMethodHS256, key.signer, nil, body)); err == nil {
			t.Errorf("Check with the claim %v = %+v, want an error", wrong, got)
		}
	}
}

// The issuer decides how the player's name and role are read. All other claims limit the token, so no issuer's path may lose one.
func TestToken_LimitsHoldForEveryIssuer(t *testing.T) {
	own := mustKey(t, HS256, "own")
	guests := mustKey(t, HS256, "guests")
	r := guestRing(guests, own)
	guests = &Key{ID: guestKeyPrefix + guests.ID, signer: guests.signer}
	r.trust = Trust{Cluster: "show", Issuer: "https://login.example/", Roles: []string{"host"}, Claims: []string{"country"}}
	want := Claims{Topics: "trivia:a chat:*", MaxPrize: new(int64(5)), IssuedAt: noon.Unix(), ExpiresAt: noon.Unix() + 60,
		Listed: "country=nz"}

	for name, issuer := range map[string]struct {
		key            *Key
		iss, sub, role string
	}{
		"the cluster":                   {key: own, sub: "ann", role: "host"},
		"the cluster, a mapped subject": {key: own, sub: "auth0|123", role: "host"},
		"the key for guests":            {key: guests, sub: "guest-abc", role: guestRole},
		"a login service":               {key: own, iss: r.trust.Issuer, sub: "ann", role: "host"},
	} {
		body := map[string]any{"iss": issuer.iss, "sub": issuer.sub, "role": issuer.role, "aud": "show", "iat": want.IssuedAt,
			"exp": want.ExpiresAt, "country": "nz", "gamed_topics": strings.Fields(want.Topics), "gamed_max_prize": *want.MaxPrize}
		got, _, err := r.Check(signed(t, jwt.SigningMethodHS256, issuer.key.signer, map[string]any{"kid": issuer.key.ID}, body))

		want.Player = got.Player
		want.Role = issuer.role
		want.IsGuest = issuer.key == guests
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: Check = %+v, %v, want %+v", name, got, err, want)
		}
	}
}
