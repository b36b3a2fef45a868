package auth

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"go.uber.org/goleak"

	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var noon = time.Date(2030, 1, 2, 12, 0, 0, 0, time.UTC)

func mustKey(t testing.TB, alg, id string) *Key {
	t.Helper()
	k, err := NewKey(alg, id)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// ring returns a keyring for the cluster "show" with its clock fixed at noon.
func ring(keys ...*Key) *Keyring {
	r := &Keyring{trust: Trust{Cluster: "show"}, now: func() time.Time { return noon }}
	r.setFileKeys(keys)
	return r
}

func mustMint(t testing.TB, k *Key, cluster string, c Claims, life time.Duration) string {
	t.Helper()
	s, err := Mint(k, cluster, c, noon.Add(-24*time.Hour), noon.Add(life))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// signed returns a token as a third-party issuer might sign it.
func signed(t testing.TB, m jwt.SigningMethod, key any, header, body map[string]any) string {
	t.Helper()
	tok := jwt.NewWithClaims(m, jwt.MapClaims(body))
	maps.Copy(tok.Header, header)
	s, err := tok.SignedString(key)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func withoutTimes(c Claims) Claims {
	c.IssuedAt = 0
	c.ExpiresAt = 0
	return c
}

func TestToken_BothAlgorithms(t *testing.T) {
	for _, alg := range []string{HS256, EdDSA} {
		k := mustKey(t, alg, "one")
		other := mustKey(t, EdDSA, "two")
		for _, r := range []*Keyring{ring(k), ring(other, k)} {
			got, code, err := r.Check(mustMint(t, k, "show", Claims{Player: "ann", Role: "host"}, time.Hour))
			if err != nil || code != "" || withoutTimes(got) != (Claims{Player: "ann", Role: "host"}) {
				t.Errorf("%s: Check = %+v, %q, %v, want ann with the role host", alg, got, code, err)
			}
		}

		if pub := k.Public(); alg == EdDSA {
			if _, _, err := ring(pub).Check(mustMint(t, k, "show", Claims{Player: "ann"}, time.Hour)); err != nil {
				t.Errorf("Check with the public key = %v, want nil", err)
			}
			if _, err := Mint(pub, "show", Claims{Player: "ann"}, noon, noon.Add(1)); err == nil {
				t.Error("Mint with the public key succeeded, want an error")
			}
		} else if pub != nil {
			t.Error("Public of a symmetric key is not nil, want nil")
		}
	}
}

// Each case differs from a valid token in the way that its name describes.
func TestToken_RejectsInvalid(t *testing.T) {
	hs := mustKey(t, HS256, "hs")
	ed := mustKey(t, EdDSA, "ed")
	priv := ed.signer
	r := ring(hs, ed)

	good := func(change map[string]any) map[string]any {
		m := map[string]any{"sub": "ann", "aud": "show", "exp": noon.Add(time.Hour).Unix()}
		for k, v := range change {
			m[k] = v
			if v == nil {
				delete(m, k)
			}
		}
		return m
	}

	kid := func(id string) map[string]any { return map[string]any{"kid": id} }
	mint := func(change map[string]any) string {
		return signed(t, jwt.SigningMethodHS256, hs.signer.([]byte), kid("hs"), good(change))
	}
	if _, _, err := r.Check(mint(nil)); err != nil {
		t.Fatalf("Check of the valid token = %v, want nil", err)
	}

	const bad, expired = protocol.CodeBadToken, protocol.CodeExpiredToken
	for name, tc := range map[string]struct {
		token string
		want  protocol.Code // "": the token is accepted
	}{
		"nothing":                   {"", bad},
		"too long":                  {strings.Repeat("x", 5000), bad},
		"dots":                      {"..", bad},
		"no signature":              {signed(t, jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType, kid("hs"), good(nil)), bad},
		"HS512":                     {signed(t, jwt.SigningMethodHS512, hs.signer.([]byte), kid("hs"), good(nil)), bad},
		"another's secret":          {signed(t, jwt.SigningMethodHS256, mustKey(t, HS256, "x").signer.([]byte), kid("hs"), good(nil)), bad},
		"public half as a secret":   {signed(t, jwt.SigningMethodHS256, []byte(ed.verifier.(ed25519.PublicKey)), kid("ed"), good(nil)), bad},
		"the other key's algorithm": {signed(t, jwt.SigningMethodEdDSA, priv, kid("hs"), good(nil)), bad},
		"unknown kid":               {signed(t, jwt.SigningMethodHS256, hs.signer.([]byte), kid("gone"), good(nil)), bad},
		"no kid among two keys":     {signed(t, jwt.SigningMethodHS256, hs.signer.([]byte), nil, good(nil)), bad},
		"kid a number":              {signed(t, jwt.SigningMethodHS256, hs.signer.([]byte), map[string]any{"kid": 1}, good(nil)), bad},
		"critical extension": {signed(t, jwt.SigningMethodHS256, hs.signer.([]byte), map[string]any{"kid": "hs", "crit": []string{"b64"}},
			good(nil)), bad},
		"another cluster":           {mint(map[string]any{"aud": "stage"}), bad},
		"no aud":                    {mint(map[string]any{"aud": nil}), bad},
		"several aud":               {mint(map[string]any{"aud": []string{"stage", "show"}}), ""},
		"no exp":                    {mint(map[string]any{"exp": nil}), bad},
		"exp a text":                {mint(map[string]any{"exp": "tomorrow"}), bad},
		"exp far beyond time":       {mint(map[string]any{"exp": 1e300}), expired},
		"over":                      {mint(map[string]any{"exp": noon.Add(-31 * time.Second).Unix()}), expired},
		"over within the skew":      {mint(map[string]any{"exp": noon.Add(-29 * time.Second).Unix()}), ""},
		"not yet":                   {mint(map[string]any{"nbf": noon.Add(31 * time.Second).Unix()}), bad},
		"not yet within the skew":   {mint(map[string]any{"nbf": noon.Add(29 * time.Second).Unix()}), ""},
		"over, and another cluster": {mint(map[string]any{"exp": 1, "aud": "stage"}), bad},
		"over, and no name":         {mint(map[string]any{"exp": 1, "sub": ""}), bad},
		"no sub":                    {mint(map[string]any{"sub": nil}), bad},
		"role that stands for all":  {mint(map[string]any{"role": "*"}), bad},
		"role of two words":         {mint(map[string]any{"role": "host admin"}), bad},
		"role a list":               {mint(map[string]any{"role": []string{"host"}}), bad},
		"another SUB":               {mint(map[string]any{"SUB": "bob"}), bad},
		"a Role beside none":        {mint(map[string]any{"Role": "host"}), bad},
		"Exp beside an old one":     {mint(map[string]any{"exp": 1, "Exp": noon.Add(time.Hour).Unix()}), bad},
		"a long s in sub":           {mint(map[string]any{"\u017fub": "bob"}), bad},
		"another Name":              {mint(map[string]any{"Name": "bob", "SUBJECT": "bob"}), ""},
		"sub twice":                 {signedText(t, hs, `{"sub":"ann","s\u0075b":"bob","aud":"show","exp":99999999999}`), bad},
		"padding":                   {mint(nil) + "=", bad},
		"a line end":                {mint(nil) + "\n", bad},
	} {
		c, code, err := r.Check(tc.token)
		if code != tc.want || (err == nil) != (tc.want == "") || err != nil && c != (Claims{}) {
			t.Errorf("%s: Check = %+v, %q, %v, want code %q", name, c, code, err, tc.want)
		}
		if err != nil && len(tc.token) > 10 && strings.Contains(err.Error(), tc.token[:10]) {
			t.Errorf("%s: error leaks the token: %v", name, err)
		}
	}

	if _, _, err := ring(hs).Check(signed(t, jwt.SigningMethodHS256, hs.signer.([]byte), nil, good(nil))); err != nil {
		t.Errorf("Check without a kid on a ring of one key = %v, want nil", err)
	}
}

// Flipping any bit of a token invalidates it.
func TestToken_RejectsTampering(t *testing.T) {
	k := mustKey(t, HS256, "k")
	r := ring(k)
	token := mustMint(t, k, "show", Claims{Player: "ann", Role: "host"}, time.Hour)
	for i := range len(token) {
		for bit := range 8 {
			b := []byte(token)
			b[i] ^= 1 << bit
			if c, _, err := r.Check(string(b)); err == nil {
				t.Fatalf("byte %d, bit %d flipped: Check = %+v, want an error", i, bit, c)
			}
		}
	}
}

func TestKeyring_Rotation(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.json")
	old := mustKey(t, HS256, "old")
	fresh := mustKey(t, EdDSA, "new")

	write := func(keys ...*Key) {
		if err := WriteKeys(file, keys); err != nil {
			t.Fatal(err)
		}
	}

	write(old)
	r, err := LoadKeyring(Trust{KeyFile: file, Cluster: "show"})
	if err != nil {
		t.Fatal(err)
	}

	r.now = func() time.Time { return noon }
	a := mustMint(t, old, "show", Claims{Player: "a"}, time.Hour)
	b := mustMint(t, fresh, "show", Claims{Player: "b"}, time.Hour)
	state := func() (s string) {
		for _, tok := range []string{a, b} {
			_, _, err := r.Check(tok)
			s += fmt.Sprint(err == nil, " ")
		}
		return s
	}

	for _, step := range []struct {
		keys []*Key
		want string
	}{{[]*Key{old}, "true false "}, {[]*Key{fresh, old}, "true true "}, {[]*Key{fresh}, "false true "}} {
		write(step.keys...)
		if err := r.Reload(); err != nil || state() != step.want {
			t.Fatalf("keys %v: tokens accepted = %q, Reload = %v, want %q and nil", step.keys, state(), err, step.want)
		}
	}

	if err := os.WriteFile(file, []byte(`{"keys":[]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := r.Reload(); err == nil || state() != "false true " {
		t.Errorf("Reload of an invalid file = %v, tokens accepted = %q, want an error and unchanged keys", err, state())
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("key file mode = %v, %v, want 0600", info.Mode(), err)
	}
}

func TestKeyFiles(t *testing.T) {
	k := mustKey(t, HS256, "k")
	secret := base64.RawURLEncoding.EncodeToString(k.signer.([]byte))
	public := base64.RawURLEncoding.EncodeToString(mustKey(t, EdDSA, "e").verifier.(ed25519.PublicKey))
	for text, want := range map[string]string{
		``:                          "JSON Web Key Set",
		`{"keys":[]}`:               "0 keys",
		`{"keys":[{"kty":"oct"}]}`:  "kid",
		`{"keys":[{"kid":"a"}]}`:    "kty",
		`{"keys":[{"kid":"a b"}]}`:  "kid",
		`{"keys":[]} {}`:            "want a JSON Web Key Set",
		`["` + secret + `"]`:        "JSON Web Key Set",
		strings.Repeat(" ", 70_000): "at most",
		`{"keys":[{"kty":"oct","kid":"a","k":"c2hvcnQ"}]}`:                                                     "32 to 512 bytes",
		`{"keys":[{"kty":"oct","kid":"a","alg":"none","k":"` + secret + `"}]}`:                                 "kty",
		`{"keys":[{"kty":"oct","kid":"a","use":"enc","k":"` + secret + `"}]}`:                                  "use",
		`{"keys":[{"kty":"oct","kid":"a","k":"` + secret + `"},{"kty":"oct","kid":"a","k":"` + secret + `"}]}`: "twice",
		`{"keys":[{"kty":"OKP","crv":"X25519","kid":"a","x":"` + public + `"}]}`:                               "kty",
		`{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"a","x":"AAAA"}]}`:                                        "x:",
		`{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"a","x":"` + public + `","d":"` + secret + `"}]}`:         "belong together",
		`{"keys":[{"kty":"RSA","kid":"a","n":"` + secret + `"}]}`:                                              "kty",
		`{"keys":[{"kty":"oct","kid":"a","k":"` + secret + `!"}]}`:                                             "base64url",
	} {
		keys, err := ParseKeys([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) || keys != nil {
			t.Errorf("ParseKeys(%.40s) = %v, %v, want an error with %q", text, keys, err, want)
		}
		if err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("error leaks the secret: %v", err)
		}
	}

	for _, verb := range []string{"%v", "%+v", "%#v", "%s"} {
		if s := fmt.Sprintf(verb, k); strings.Contains(s, secret) || strings.Contains(s, string(k.signer.([]byte))) {
			t.Errorf("formatting a key with %s leaks the secret", verb)
		}
	}
}

// An identity provider publishes the keys for many programs in one file. Keys that are not for gamed must not keep a node from starting.
func TestKeyring_IgnoresForeignKeys(t *testing.T) {
	ours := mustKey(t, EdDSA, "ours")
	text, err := json.Marshal(ours.Public().toJWK())
	if err != nil {
		t.Fatal(err)
	}

	foreign := []string{
		`{"kty":"RSA","kid":"r","use":"sig","alg":"RS256","n":"AQAB","e":"AQAB"}`, `{"kty":"EC","crv":"P-256","x":"AA","y":"AA"}`,
		`{"kty":"oct","kid":"short","k":"c2hvcnQ"}`, `{"kty":"oct","kid":"e","use":"enc","k":"c2hvcnQ"}`,
		`{"kty":"OKP","crv":"X25519","kid":"x","x":"AA"}`,
		`{"kty":"AKP","kid":7,"alg":["ML-DSA-44"],"x":{}}`,
		`{"kty":"oct","kid":"ops","key_ops":["encrypt"],"k":"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY"}`, `null`, `7`,
		`{"kty":"RSA","kid":"ours","n":"AQAB","e":"AQAB"}`,
	}

	file := filepath.Join(t.TempDir(), "jwks.json")
	if err := os.WriteFile(file, []byte("\xef\xbb\xbf"+`{"keys":[`+strings.Join(foreign, ",")+","+string(text)+"]}"), 0o600); err != nil {
		t.Fatal(err)
	}

	var left []string
	r, err := LoadKeyring(Trust{KeyFile: file, Cluster: "show", Ignored: func(why error) { left = append(left, why.Error()) }})
	if err != nil {
		t.Fatal(err)
	}

	r.now = func() time.Time { return noon }
	if len(left) != len(foreign) || !strings.HasPrefix(left[0], "key 1: ") {
		t.Errorf("ignored keys = %d, want %d starting with key 1: %q", len(left), len(foreign), left)
	}
	if _, _, err := r.Check(mustMint(t, ours, "show", Claims{Player: "ann"}, time.Hour)); err != nil {
		t.Error(err)
	}
	if _, err := ReadOwnKeys(file); err == nil || !strings.Contains(err.Error(), "would be deleted") {
		t.Errorf("ReadOwnKeys = %v, want an error that the foreign keys would be deleted", err)
	}
}

func TestMint_RejectsInvalidClaims(t *testing.T) {
	k := mustKey(t, HS256, "k")
	for _, tc := range []struct {
		c    Claims
		life time.Duration
	}{{Claims{Player: "a/b"}, time.Hour}, {Claims{Player: ""}, time.Hour},
		{Claims{Player: "a", Role: "*"}, time.Hour}, {Claims{Player: "a"}, 0}} {
		if s, err := Mint(k, "show", tc.c, noon, noon.Add(tc.life)); err == nil {
			t.Errorf("Mint(%+v) = %s, want an error", tc, s)
		}
	}

	if _, err := NewKey("RS256", ""); err == nil {
		t.Error("NewKey(RS256) succeeded, want an error")
	}
	if a, b := mustKey(t, HS256, ""), mustKey(t, HS256, ""); a.ID == b.ID || string(a.signer.([]byte)) == string(b.signer.([]byte)) {
		t.Error("two generated keys share an ID or a secret")
	}
}

// FuzzToken: nothing panics, and every accepted token has a correct signature.
func FuzzToken(base *testing.F) {
	f := tier.NewFuzzer(base)
	secret := []byte("0123456789abcdef0123456789abcdef")
	k := &Key{ID: "k", Alg: HS256, signer: secret, verifier: secret}
	f.Add("", "")
	f.Add(mustMint(f, k, "show", Claims{Player: "ann", Role: "host"}, time.Hour), "")
	f.Add(mustMint(f, k, "stage", Claims{Player: "ann", Role: ""}, -time.Hour), "")
	f.Add(`{"alg":"HS256","kid":"k"}`, `{"sub":"ann","aud":"show","exp":1e9}`)
	f.Add(`{"alg":"none"}`, `{"sub":"ann","aud":["show"],"exp":99999999999,"role":"*"}`)

	f.Fuzz(func(t *testing.T, a, b string) {
		r := ring(k)
		enc := base64.RawURLEncoding
		part := enc.EncodeToString([]byte(a)) + "." + enc.EncodeToString([]byte(b))
		mac := hmac.New(sha256.New, secret)
		mac.Write([]byte(part))

		for _, token := range []string{a, part + "." + enc.EncodeToString(mac.Sum(nil)), part + "." + b} {
			c, code, err := r.Check(token)
			if (err == nil) != (code == "") || err != nil && c != (Claims{}) {
				t.Fatalf("Check = %+v, %q, %v, want either claims, or a code and an error", c, code, err)
			}
			if err != nil {
				continue
			}

			body, sum, _ := strings.Cut(token[strings.IndexByte(token, '.')+1:], ".")
			mac.Reset()
			mac.Write([]byte(token[:len(token)-len(sum)-1]))
			if got, err := enc.DecodeString(sum); err != nil || !hmac.Equal(got, mac.Sum(nil)) || body == "" {
				t.Fatalf("Check accepted a token without a valid signature: %q", token)
			}
			if !protocol.ValidPlayer(c.Player) || c.Role == "*" {
				t.Fatalf("Check accepted the invalid claims %+v", c)
			}
		}
	})
}

// FuzzKeyFile checks that parsing never panics, and that parsed keys survive a round trip.
func FuzzKeyFile(base *testing.F) {
	f := tier.NewFuzzer(base)
	f.Add([]byte(`{"keys":[{"kty":"oct","kid":"a","k":"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY"}]}`))
	f.Add([]byte(`{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"a","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo",` +
		`"d":"nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A"}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		keys, err := ParseKeys(b)
		if err != nil {
			return
		}

		file := filepath.Join(t.TempDir(), "k")
		if err := WriteKeys(file, keys); err != nil {
			t.Fatal(err)
		}

		again, err := ReadKeys(file)
		if err != nil || len(again) != len(keys) {
			t.Fatalf("ReadKeys = %v, %v, want %d keys", again, err, len(keys))
		}

		for i := range keys {
			if again[i].ID != keys[i].ID || again[i].Alg != keys[i].Alg || !reflect.DeepEqual(again[i].signer, keys[i].signer) ||
				!reflect.DeepEqual(again[i].verifier, keys[i].verifier) {
				t.Fatalf("key after a round trip = %v, want %v", again[i], keys[i])
			}
		}
	})
}

// signedText returns a signed token with this text as its payload.
func signedText(t *testing.T, k *Key, payload string) string {
	t.Helper()
	enc := base64.RawURLEncoding
	text := enc.EncodeToString([]byte(`{"alg":"HS256","kid":"`+k.ID+`"}`)) + "." + enc.EncodeToString([]byte(payload))
	sig, err := jwt.SigningMethodHS256.Sign(text, k.signer.([]byte))
	if err != nil {
		t.Fatal(err)
	}
	return text + "." + enc.EncodeToString(sig)
}
