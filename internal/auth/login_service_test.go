package auth

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"

	"gamed/protocol"
)

// follow returns a keyring that has fetched keys once. It also trusts the HS256 key own. Without keys the service is down.
func follow(t *testing.T, own *Key, keys ...jose.JSONWebKey) *Keyring {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: keys})
	}))
	r, err := LoadKeyring(Trust{Cluster: "show", KeysURL: server.URL, Issuer: "https://login.example/", Audience: "app",
		Roles: []string{"host", "*"}})
	if err != nil {
		t.Fatal(err)
	}

	r.now = func() time.Time { return noon }
	r.setFileKeys([]*Key{own})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r.PollServiceKeys(ctx, func(err error) {
		if !errors.Is(err, context.DeadlineExceeded) { // the fetch times out if the machine freezes, and is then retried
			cancel()
		}
	})
	server.Close()
	return r
}

func TestLoginService_Tokens(t *testing.T) {
	rs, _ := rsa.GenerateKey(rand.Reader, 2048)
	weak, _ := rsa.GenerateKey(rand.Reader, 1024)
	es, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	own := mustKey(t, HS256, "own")
	published := mustKey(t, HS256, "published")
	r := follow(t, own, jose.JSONWebKey{KeyID: "rs", Key: &rs.PublicKey}, jose.JSONWebKey{KeyID: "es", Key: &es.PublicKey},
		jose.JSONWebKey{KeyID: "weak", Key: &weak.PublicKey}, jose.JSONWebKey{KeyID: "published", Key: published.signer})

	sign := func(m jwt.SigningMethod, key any, kid string, change map[string]any) string {
		body := map[string]any{"sub": "ann", "iss": "https://login.example/", "aud": []string{"other", "app"}, "exp": noon.Unix() + 60}
		maps.Copy(body, change)
		return signed(t, m, key, map[string]any{"kid": kid}, body)
	}

	with := func(claim string, v any) string {
		return sign(jwt.SigningMethodRS256, rs, "rs", map[string]any{claim: v})
	}
	const mapped = "id-4043445eadeeeb2a5d885af3c133f60e" // must never change: it names the player's state
	public, _ := x509.MarshalPKIXPublicKey(&rs.PublicKey)
	for name, c := range map[string]struct {
		token string
		want  Claims // zero if the token must be rejected
	}{
		"RS256":                     {with("role", "host"), Claims{Player: "id.ann", Role: "host"}},
		"ES256":                     {sign(jwt.SigningMethodES256, es, "es", nil), Claims{Player: "id.ann"}},
		"a subject that is no name": {with("sub", "auth0|123"), Claims{Player: mapped}},
		"a role that is not listed": {with("role", "banker"), Claims{Player: "id.ann"}},
		"the role guest":            {with("role", "guest"), Claims{Player: "id.ann", Role: "guest"}},
		"roles of the service":      {with("role", []string{"Admin"}), Claims{Player: "id.ann"}},
		"the role for everything":   {with("role", "*"), Claims{Player: "id.ann"}},
		"gamed's own":               {mustMint(t, own, "show", Claims{Player: mapped}, time.Hour), Claims{Player: mapped}},
		"another issuer":            {token: with("iss", "https://evil.example/")},
		"no issuer, like our own":   {token: sign(jwt.SigningMethodRS256, rs, "rs", map[string]any{"iss": "", "aud": "show"})},
		"another audience":          {token: with("aud", "show")},
		"expired":                   {token: with("exp", 1)},
		"a weak key":                {token: sign(jwt.SigningMethodRS256, weak, "weak", nil)},
		"a published secret":        {token: sign(jwt.SigningMethodHS256, published.signer, "published", nil)},
		"public key as a secret":    {token: sign(jwt.SigningMethodHS256, public, "rs", nil)},
		"another algorithm":         {token: sign(jwt.SigningMethodPS256, rs, "rs", nil)},
	} {
		if got, _, err := r.Check(c.token); withoutTimes(got) != c.want || (err == nil) != (c.want != Claims{}) {
			t.Errorf("%s: Check = %+v, %v, want %+v", name, got, err, c.want)
		}
	}

	for _, taken := range []string{mapped, "guest-abc", "host", "id.ann"} {
		if got, _, err := r.Check(with("sub", taken)); err != nil || got.Player == taken {
			t.Errorf("subject %s: player = %q, %v, want a name other than the subject", taken, got.Player, err)
		}
	}

	r.trust.Issuer = ""
	for _, issuer := range []string{"", "https://login.example/"} {
		if got, _, err := r.Check(with("iss", issuer)); err == nil {
			t.Errorf("issuer %q while none is trusted: Check = %+v, want an error", issuer, got)
		}
	}

	for ring, want := range map[*Keyring]protocol.Code{r: protocol.CodeBadToken, follow(t, own): protocol.CodeUnavailable} {
		_, code, err := ring.Check(sign(jwt.SigningMethodRS256, rs, "new", nil))
		if unknown, _ := errors.AsType[*UnknownKeyError](err); unknown == nil || code != want {
			t.Errorf("Check with an unknown key = %s, %v, want %s and an UnknownKeyError", code, err, want)
		}
	}
}
