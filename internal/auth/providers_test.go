package auth

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

func TestLoginService_UsualProviders(t *testing.T) {
	b64 := base64.RawURLEncoding.EncodeToString
	rs, _ := rsa.GenerateKey(rand.Reader, 2048)
	es, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	point, _ := es.PublicKey.Bytes()
	cert, _ := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, &rs.PublicKey, rs)
	thumbprint := sha1.Sum(cert)
	rsaKey := fmt.Sprintf(`"kty":"RSA","alg":"RS256","n":%q,"e":"AQAB"`, b64(rs.N.Bytes()))
	chain := fmt.Sprintf(`,"x5t":%q,"x5c":[%q]`, b64(thumbprint[:]), base64.StdEncoding.EncodeToString(cert))
	ecKey := fmt.Sprintf(`"kty":"EC","alg":"ES256","crv":"P-256","ext":true,"key_ops":["verify"],"x":%q,"y":%q`,
		b64(point[1:33]), b64(point[33:]))

	const uuid = "6f1c2a9e-52b4-4c0d-9a57-0e3d8b7f41aa"
	const cognitoKid = "q8Zr+1kT0bW/3xYv5nLm7cJd9sHf2gPa4eUo6iRtKyE="
	for name, c := range map[string]struct{ kid, key, audience, audienceClaim, claims string }{
		"Auth0": {kid: "x7Qm-2LpR_9vTz4KbN1cW", key: rsaKey + chain, audience: "https://play.example.com",
			claims: `{"sub":"google-oauth2|1047","aud":["https://play.example.com","https://login.example/userinfo"],"azp":"app"}`},
		"Cognito access token": {kid: cognitoKid, key: rsaKey, audience: "app", audienceClaim: "client_id",
			claims: `{"client_id":"app","token_use":"access","cognito:groups":["host"],"username":"ann","version":2}`},
		"Cognito ID token": {kid: cognitoKid, key: rsaKey, audience: "app", audienceClaim: "client_id",
			claims: `{"aud":"app","token_use":"id","cognito:username":"ann","email_verified":true}`},
		"Firebase": {kid: fmt.Sprintf("%x", thumbprint), key: rsaKey, audience: "project",
			claims: `{"sub":"Zk3vQ9x1","user_id":"Zk3vQ9x1","aud":"project","firebase":{"identities":{},"sign_in_provider":"password"}}`},
		"Supabase": {kid: uuid, key: ecKey, audience: "authenticated",
			claims: `{"aud":"authenticated","role":"authenticated","amr":[{"method":"password"}],"user_metadata":{"role":"host"}}`},
	} {
		t.Run(name, func(t *testing.T) {
			keys, err := ParseKeys(fmt.Appendf(nil, `{"keys":[{"kid":%q,"use":"sig",%s}]}`, c.kid, c.key))
			if err != nil {
				t.Fatal(err)
			}
			r, _ := LoadKeyring(Trust{Issuer: "https://login.example/", Audience: c.audience, AudienceClaim: c.audienceClaim})
			r.service.lastFetch.Store(&fetchResult{keys: keys})

			check := func(change map[string]any) (Claims, error) {
				body := map[string]any{"iss": r.trust.Issuer, "sub": uuid, "exp": time.Now().Add(time.Hour).Unix()}
				if err := json.Unmarshal([]byte(c.claims), &body); err != nil {
					t.Fatal(err)
				}
				maps.Copy(body, change)
				maps.DeleteFunc(body, func(_ string, v any) bool { return v == nil })
				signer := map[string]any{RS256: rs, ES256: es}[keys[0].Alg]
				got, _, err := r.Check(signed(t, jwt.GetSigningMethod(keys[0].Alg), signer, map[string]any{"kid": c.kid}, body))
				return got, err
			}

			if got, err := check(nil); err != nil || got.Role != "" {
				t.Errorf("Check = %+v, %v, want a player without a role", got, err)
			}
			if _, err := check(map[string]any{"aud": nil, "client_id": c.audience}); (err == nil) != (c.audienceClaim != "") {
				t.Errorf("Check without aud = %v, want success only with AudienceClaim", err)
			}
			for _, change := range []map[string]any{
				{"iss": "https://login.example/other"},
				{"aud": "other", "client_id": c.audience},
				{"aud": []string{}, "client_id": c.audience},
				{"aud": nil, "client_id": "other", "CLIENT_ID": c.audience},
				{"aud": nil, "client_id": nil, "": c.audience},
			} {
				if _, err := check(change); err == nil {
					t.Errorf("Check accepted a token with %v, want an error", change)
				}
			}
		})
	}
}
