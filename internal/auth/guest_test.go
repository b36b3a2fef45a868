package auth

import (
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
			t.Errorf("%s and %s: %+v %v", player, other, got, err)
		}
		if _, _, err := ring(key.Public()).Check(token); err == nil {
			t.Error("the cluster's key has signed a guest's token")
		}
	}

	if _, _, err := ring(key.Public()).NewGuest(); err == nil {
		t.Error("a public key made a guest")
	}
	if got, _, _ := ring(key).Check(mustMint(t, key, "show", Claims{Player: "ann", Role: "guest"}, time.Hour)); got.IsGuest {
		t.Error("a player with an account would end like a guest")
	}
}

func TestGuestKey_SignsOnlyGuests(t *testing.T) {
	r := guestRing(mustKey(t, HS256, "g"), mustKey(t, EdDSA, "k"))
	for _, stolen := range r.keys.Load().guests {
		for _, c := range []Claims{{Player: "guest-a", Role: "host"}, {Player: "guest-a"}, {Player: "ann", Role: "guest"}} {
			if got, _, err := r.Check(mustMint(t, stolen, "show", c, time.Hour)); err == nil {
				t.Errorf("key %v has made %+v", stolen, got)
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
		t.Fatalf("%s became %s: %v", player, same, err)
	}

	r.now = func() time.Time { return noon.Add(GuestTokenTTL + time.Hour) }
	if _, _, code, _ := r.RenewGuest(first); code != protocol.CodeExpiredToken {
		t.Errorf("renewing an expired token: %q", code)
	}
	if _, _, code, _ := r.RenewGuest(mustMint(t, key, "show", Claims{Player: "ann"}, 2*GuestTokenTTL)); code != protocol.CodeBadToken {
		t.Errorf("renewing the token of an account: %q", code)
	}

	r.setFileKeys([]*Key{mustKey(t, EdDSA, "next")}, r.keys.Load().guestsFile...)
	if got, _, err := r.Check(second); err != nil || got.ExpiresAt != noon.Add(2*GuestTokenTTL-time.Hour).Unix() {
		t.Errorf("the renewed token, after the cluster's key was replaced: %+v %v", got, err)
	}
}

func TestScopeOfAToken(t *testing.T) {
	key := mustKey(t, HS256, "k")
	scoped := Claims{Player: "ann", Role: "host", Topics: "trivia:a chat:*", MaxPrize: new(int64(0))}
	got, _, err := ring(key).Check(mustMint(t, key, "show", scoped, time.Hour))
	if err != nil || got.Topics != scoped.Topics || got.MaxPrize == nil || *got.MaxPrize != 0 {
		t.Errorf("%+v %v", got, err)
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
			t.Errorf("%v is accepted as %+v", wrong, got)
		}
	}
}
