package auth

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// The supported algorithms. gamed signs with the first two. The others are those of login services.
const (
	HS256 = "HS256"
	EdDSA = "EdDSA"
	RS256 = "RS256"
	ES256 = "ES256"
)

// Limits of a key file and its keys.
const (
	maxFile    = 64 << 10
	maxKeys    = 16
	minSecret  = 32 // shortest HS256 key, in bytes: the length of the hash
	maxSecret  = 512
	minRSABits = 2048
	maxRSABits = 4096 // a poll loop checks the signatures
)

// Key is one key of a key file. Printing it never shows the secret.
type Key struct {
	ID      string
	Alg     string
	secret  []byte // HS256: the shared secret; EdDSA: the seed, or nil if the key can only check tokens
	public  ed25519.PublicKey
	service crypto.PublicKey // RS256 and ES256
}

// verifier returns the value that checks the key's signatures.
func (k *Key) verifier() any {
	switch k.Alg {
	case HS256:
		return k.secret
	case EdDSA:
		return k.public
	}
	return k.service
}

// Signs reports whether the key can sign tokens.
func (k *Key) Signs() bool { return len(k.secret) > 0 }

// String names the key without its secret.
func (k *Key) String() string { return fmt.Sprintf("%s (%s)", k.ID, k.Alg) }

// GoString hides the secret when the key is printed with %#v.
func (k *Key) GoString() string { return k.String() }

// Public returns the part of the key that can only check tokens. For HS256 it is nil, because the same secret signs and checks.
func (k *Key) Public() *Key {
	if k.Alg != EdDSA {
		return nil
	}
	return &Key{ID: k.ID, Alg: k.Alg, public: k.public}
}

// NewKey creates a random key. If id is empty, it gets a random one.
func NewKey(alg, id string) (*Key, error) {
	random := make([]byte, minSecret)
	_, _ = rand.Read(random) // never returns an error
	if id == "" {
		name := make([]byte, 6)
		_, _ = rand.Read(name)
		id = base64.RawURLEncoding.EncodeToString(name)
	}
	if !validID(id) {
		return nil, errID
	}
	k := &Key{ID: id, Alg: alg, secret: random}
	switch alg {
	case HS256:
	case EdDSA:
		k.public = ed25519.NewKeyFromSeed(random).Public().(ed25519.PublicKey)
	default:
		return nil, fmt.Errorf("algorithm %q: want %s or %s", alg, HS256, EdDSA)
	}
	return k, nil
}

var errID = errors.New("kid: want 1 to 64 printable ASCII characters without blanks")

func validID(id string) bool {
	return len(id) >= 1 && len(id) <= 64 && !strings.ContainsFunc(id, func(r rune) bool { return r <= ' ' || r > '~' })
}

// jwk is a key in the form in which the file contains it.
type jwk struct {
	Kty string   `json:"kty"`
	Kid string   `json:"kid"`
	Alg string   `json:"alg,omitempty"`
	Use string   `json:"use,omitempty"`
	K   string   `json:"k,omitempty"`
	Crv string   `json:"crv,omitempty"`
	X   string   `json:"x,omitempty"`
	D   string   `json:"d,omitempty"`
	Ops []string `json:"key_ops,omitempty"`
}

type jwks struct {
	Keys []jwk `json:"keys"`
}

// ParseKeys reads the text of a key file: 1 to 16 keys with different kids. Errors give the number of a key, never its content.
//
// The key set of an identity provider often contains keys for other programs, such as keys for encryption. They are left out,
// as RFC 7517, section 5, demands. It is an error if no key remains.
func ParseKeys(text []byte) ([]*Key, error) {
	keys, _, err := parseKeySet(text)
	return keys, err
}

// parseKeySet also returns the number of each key that was left out, with the reason.
func parseKeySet(text []byte) (keys []*Key, ignored []error, err error) {
	if len(text) > maxFile {
		return nil, nil, fmt.Errorf("a key file has at most %d bytes", maxFile)
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"` // decoded one by one, because a key of another kind may use the same names for other types
	}
	if err := json.Unmarshal(text, &set); err != nil { // not wrapped: this error may contain a part of the file
		return nil, nil, errors.New(`want a JSON Web Key Set: {"keys":[{"kty":…,"kid":…}]}; gamed token --new-key makes one`)
	}
	seen := map[string]bool{}
	for i, raw := range set.Keys {
		var j jwk
		var k *Key
		err := json.Unmarshal(raw, &j)
		if err != nil {
			err = errors.New("want an object with text for kty, kid and alg") // not wrapped: this error may contain a part of the file
		} else {
			k, err = j.key(raw)
		}
		if err != nil {
			ignored = append(ignored, fmt.Errorf("key %d: %w", i+1, err))
			continue
		}
		if seen[k.ID] { // it is not known which of the two a token means
			return nil, nil, fmt.Errorf("key %d: the kid stands there twice", i+1)
		}
		seen[k.ID] = true
		keys = append(keys, k)
	}
	switch {
	case len(keys) > maxKeys, len(set.Keys) == 0:
		return nil, nil, fmt.Errorf("%d keys: want 1 to %d", len(keys), maxKeys)
	case len(keys) == 0:
		return nil, nil, fmt.Errorf("no key can be used: %w", errors.Join(ignored...))
	}
	return keys, ignored, nil
}

// key checks a key from a file and converts it.
func (j *jwk) key(raw []byte) (*Key, error) {
	if !validID(j.Kid) {
		return nil, errID
	}
	if j.Use != "" && j.Use != "sig" {
		return nil, errors.New(`use: want "sig"`)
	}
	if len(j.Ops) > 0 && !slices.Contains(j.Ops, "verify") && !slices.Contains(j.Ops, "sign") {
		return nil, errors.New(`key_ops: want "verify"`)
	}
	k := &Key{ID: j.Kid}
	switch {
	case j.Kty == "oct" && (j.Alg == "" || j.Alg == HS256):
		k.Alg = HS256
		b, err := base64.RawURLEncoding.DecodeString(j.K)
		if err != nil || len(b) < minSecret || len(b) > maxSecret {
			return nil, fmt.Errorf("k: want base64url of %d to %d bytes", minSecret, maxSecret)
		}
		k.secret = b
	case j.Kty == "OKP" && j.Crv == "Ed25519" && (j.Alg == "" || j.Alg == EdDSA):
		k.Alg = EdDSA
		x, err := base64.RawURLEncoding.DecodeString(j.X)
		if err != nil || len(x) != ed25519.PublicKeySize {
			return nil, errors.New("x: want base64url of an Ed25519 public key")
		}
		k.public = x
		if j.D == "" {
			break
		}
		if k.secret, err = base64.RawURLEncoding.DecodeString(j.D); err != nil || len(k.secret) != ed25519.SeedSize {
			return nil, errors.New("d: want base64url of an Ed25519 private key")
		}
		if !bytes.Equal(ed25519.NewKeyFromSeed(k.secret).Public().(ed25519.PublicKey), x) {
			return nil, errors.New("x and d do not belong together")
		}
	default:
		return j.serviceKey(raw)
	}
	return k, nil
}

// serviceKey converts the public key of a login service. raw is the text of j.
func (j *jwk) serviceKey(raw []byte) (*Key, error) {
	var parsed jose.JSONWebKey
	_ = parsed.UnmarshalJSON(raw) // after an error there is no key; the error may contain a part of the file
	k := &Key{ID: j.Kid, service: parsed.Key}
	switch public := parsed.Key.(type) {
	case *rsa.PublicKey:
		if bits := public.N.BitLen(); bits < minRSABits || bits > maxRSABits {
			return nil, fmt.Errorf("an RSA key of %d bits: want %d to %d", bits, minRSABits, maxRSABits)
		}
		k.Alg = RS256
	case *ecdsa.PublicKey:
		if public.Curve == elliptic.P256() {
			k.Alg = ES256
		}
	}
	if k.Alg == "" || j.Alg != "" && j.Alg != k.Alg {
		return nil, errors.New(`want "kty":"oct" (HS256), "kty":"OKP","crv":"Ed25519" (EdDSA), or a public key for RS256 or ES256`)
	}
	return k, nil
}

func (k *Key) jwk() jwk {
	enc := base64.RawURLEncoding
	if k.Alg == HS256 {
		return jwk{Kty: "oct", Kid: k.ID, Alg: HS256, Use: "sig", K: enc.EncodeToString(k.secret)}
	}
	j := jwk{Kty: "OKP", Kid: k.ID, Alg: EdDSA, Use: "sig", Crv: "Ed25519", X: enc.EncodeToString(k.public)}
	if k.Signs() {
		j.D = enc.EncodeToString(k.secret)
	}
	return j
}

// ReadKeys reads a key file. Keys that gamed does not use are left out.
func ReadKeys(file string) ([]*Key, error) {
	keys, _, err := readKeySet(file)
	return keys, err
}

// ReadOwnKeys reads a key file that will be written again. It refuses a file with keys that gamed cannot write, because writing would
// delete them.
func ReadOwnKeys(file string) ([]*Key, error) {
	keys, ignored, err := readKeySet(file)
	if i := slices.IndexFunc(keys, func(k *Key) bool { return k.service != nil }); i >= 0 {
		ignored = append(ignored, fmt.Errorf("key %v", keys[i]))
	}
	if err == nil && len(ignored) > 0 {
		return nil, fmt.Errorf("key file %s also has keys of other programs, which would be deleted: use a file of its own (%w)", file,
			ignored[0])
	}
	return keys, err
}

// readKeySet reads a key file. ignored says which keys were left out and why.
func readKeySet(file string) (keys []*Key, ignored []error, err error) {
	text, err := readFile(file)
	if err != nil {
		return nil, nil, err
	}
	if keys, ignored, err = parseKeySet(text); err != nil {
		return nil, nil, fmt.Errorf("key file %s: %w", file, err)
	}
	return keys, ignored, nil
}

// WriteKeys writes a key file that only its owner may read. After a crash the file is either the old or the new one.
func WriteKeys(file string, keys []*Key) error {
	set := jwks{Keys: []jwk{}}
	for _, k := range keys {
		set.Keys = append(set.Keys, k.jwk())
	}
	text, err := json.MarshalIndent(set, "", "  ")
	if err != nil {
		return fmt.Errorf("write keys: %w", err)
	}
	if _, err := ParseKeys(text); err != nil {
		return fmt.Errorf("write keys: %w", err)
	}
	return WriteFile(file, append(text, '\n'))
}

// WriteFile writes a file of keys or tokens that only its owner may read. After a crash the file is either the old or the new one.
func WriteFile(file string, b []byte) error {
	tmp, err := os.CreateTemp(filepath.Dir(file), ".keys-*") // creates the file with mode 0600
	if err != nil {
		return fmt.Errorf("write keys: %w", err)
	}
	_, err = tmp.Write(b)
	err = errors.Join(err, tmp.Sync(), tmp.Close())
	if err == nil {
		err = os.Rename(tmp.Name(), file)
	}
	if err != nil {
		_ = os.Remove(tmp.Name())
		return fmt.Errorf("write keys: %w", err)
	}
	return nil
}
