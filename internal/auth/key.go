package auth

import (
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
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"gamed/internal/config/textfile"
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
	maxFileBytes = 64 << 10
	maxKeys      = 16
	minSecret    = 32 // shortest HS256 key, in bytes: the length of the hash
	maxSecret    = 512
	minRSABits   = 2048
	maxRSABits   = 4096 // bounded because the goroutine that verifies signatures also serves many other sockets
)

// Key is one key of a key file. Printing it never shows the secret.
type Key struct {
	ID       string
	Alg      string
	signer   any // a []byte or an ed25519.PrivateKey; nil: the key can only verify tokens
	verifier any // the same []byte, or a public key

	isForGuests bool // the key is valid only for guest tokens
}

// CanSign reports whether the key can sign tokens.
func (k *Key) CanSign() bool { return k.signer != nil }

// hasLoginServiceAlgorithm reports whether the key has an algorithm that only login services use.
func (k *Key) hasLoginServiceAlgorithm() bool { return k.Alg == RS256 || k.Alg == ES256 }

// String names the key without its secret.
func (k *Key) String() string { return fmt.Sprintf("%s (%s)", k.ID, k.Alg) }

// GoString hides the secret when the key is printed with %#v.
func (k *Key) GoString() string { return k.String() }

// Public returns the public key, which can only verify tokens. It returns nil for HS256, whose keys are symmetric.
func (k *Key) Public() *Key {
	if k.Alg != EdDSA {
		return nil
	}
	return &Key{ID: k.ID, Alg: k.Alg, verifier: k.verifier}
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

	if !isValidKeyID(id) {
		return nil, errBadKeyID
	}

	switch alg {
	case HS256:
		return keyFromMaterial(id, random)
	case EdDSA:
		return keyFromMaterial(id, ed25519.NewKeyFromSeed(random))
	}
	return nil, fmt.Errorf("algorithm %q: want %s or %s", alg, HS256, EdDSA)
}

var errBadKeyID = errors.New("kid: want 1 to 64 printable ASCII characters without spaces")

func isValidKeyID(id string) bool {
	return len(id) >= 1 && len(id) <= 64 && !strings.ContainsFunc(id, func(r rune) bool { return r <= ' ' || r > '~' })
}

// ParseKeys reads the text of a key file: 1 to 16 keys with different kids. Errors give the number of a key, never its content.
//
// The key set of an identity provider often contains keys for other programs, such as keys for encryption. They are ignored, as RFC 7517,
// section 5, requires. It is an error if no key remains.
func ParseKeys(text []byte) ([]*Key, error) {
	keys, _, err := parseKeySet(text)
	return keys, err
}

// parseKeySet also returns the number of each key that was ignored, with the reason.
func parseKeySet(text []byte) (keys []*Key, ignored []error, err error) {
	if len(text) > maxFileBytes {
		return nil, nil, fmt.Errorf("the file is too large: a key file has at most %d bytes", maxFileBytes)
	}

	var set struct {
		Keys []json.RawMessage `json:"keys"` // decoded one by one, because a key of another kind may use the same names for other types
	}
	if err := json.Unmarshal(text, &set); err != nil { // not wrapped: this error may contain a part of the file
		return nil, nil, errors.New(`want a JSON Web Key Set: {"keys":[{"kty":…,"kid":…}]}; gamed token --new-key creates one`)
	}

	seen := map[string]bool{}
	for i, raw := range set.Keys {
		k, err := parseKey(raw)
		if err != nil {
			ignored = append(ignored, fmt.Errorf("key %d: %w", i+1, err))
			continue
		}
		if seen[k.ID] { // a token with this kid would be ambiguous
			return nil, nil, fmt.Errorf("key %d: the kid appears twice", i+1)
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

var (
	errKeyType   = errors.New(`want "kty":"oct" (HS256), "kty":"OKP","crv":"Ed25519" (EdDSA), or a public key for RS256 or ES256`)
	errBadSecret = fmt.Errorf("k: want base64url of %d to %d bytes", minSecret, maxSecret)
)

// parseKey checks a key from a file and converts it. It wraps no error of a decoder, because that may contain a part of the file.
func parseKey(raw []byte) (*Key, error) {
	var head struct {
		Kty, Kid, Alg, Use, Crv string
		Ops                     []string `json:"key_ops"`
	}
	if json.Unmarshal(raw, &head) != nil {
		return nil, errors.New("not a JSON Web Key: want an object with text for kty, kid and alg")
	}

	var parsed jose.JSONWebKey
	_ = parsed.UnmarshalJSON(raw) // sets parsed.Key if the key is valid. An error in another JSON field, such as x5t, does not matter
	switch {
	case !isValidKeyID(head.Kid):
		return nil, errBadKeyID
	case head.Use != "" && head.Use != "sig":
		return nil, errors.New(`use: want "sig"`)
	case len(head.Ops) > 0 && !slices.Contains(head.Ops, "verify") && !slices.Contains(head.Ops, "sign"):
		return nil, errors.New(`key_ops: want "verify"`)
	case parsed.Key == nil && head.Kty == "oct":
		return nil, errBadSecret
	case parsed.Key == nil && head.Crv == "Ed25519":
		return nil, errors.New("x: want base64url of an Ed25519 public key. If there is a private key d, the two must belong together")
	}

	k, err := keyFromMaterial(head.Kid, parsed.Key)
	if err == nil && head.Alg != "" && head.Alg != k.Alg {
		return nil, errKeyType
	}
	return k, err
}

// keyFromMaterial creates a key. The type of the material decides the algorithm.
func keyFromMaterial(id string, material any) (*Key, error) {
	switch m := material.(type) {
	case []byte:
		if len(m) < minSecret || len(m) > maxSecret {
			return nil, errBadSecret
		}
		return &Key{ID: id, Alg: HS256, signer: m, verifier: m}, nil
	case ed25519.PrivateKey:
		return &Key{ID: id, Alg: EdDSA, signer: m, verifier: m.Public()}, nil
	case ed25519.PublicKey:
		return &Key{ID: id, Alg: EdDSA, verifier: m}, nil
	case *rsa.PublicKey:
		if bits := m.N.BitLen(); bits < minRSABits || bits > maxRSABits {
			return nil, fmt.Errorf("an RSA key of %d bits: want %d to %d", bits, minRSABits, maxRSABits)
		}
		return &Key{ID: id, Alg: RS256, verifier: m}, nil
	case *ecdsa.PublicKey:
		if m.Curve == elliptic.P256() {
			return &Key{ID: id, Alg: ES256, verifier: m}, nil
		}
	}
	return nil, errKeyType
}

func (k *Key) toJWK() jose.JSONWebKey {
	j := jose.JSONWebKey{Key: k.verifier, KeyID: k.ID, Algorithm: k.Alg, Use: "sig"}
	if k.CanSign() {
		j.Key = k.signer
	}
	return j
}

// ReadKeys reads a key file. Keys that gamed does not use are ignored.
func ReadKeys(file string) ([]*Key, error) {
	keys, _, err := readKeySet(file)
	return keys, err
}

// ReadOwnKeys reads a key file that will be rewritten. It rejects a file with keys that gamed cannot write, because writing would delete
// them.
func ReadOwnKeys(file string) ([]*Key, error) {
	keys, ignored, err := readKeySet(file)
	if i := slices.IndexFunc(keys, (*Key).hasLoginServiceAlgorithm); i >= 0 {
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
	text, err := ReadFile(file)
	if err != nil {
		return nil, nil, err
	}
	if keys, ignored, err = parseKeySet(text); err != nil {
		return nil, nil, fmt.Errorf("key file %s: %w", file, err)
	}
	return keys, ignored, nil
}

// WriteKeys atomically writes a key file that only its owner may read.
func WriteKeys(file string, keys []*Key) error {
	text, err := EncodeKeys(keys)
	if err != nil {
		return err
	}
	return WriteFile(file, text)
}

// EncodeKeys returns the text of a key file.
func EncodeKeys(keys []*Key) ([]byte, error) {
	var set jose.JSONWebKeySet
	for _, k := range keys {
		set.Keys = append(set.Keys, k.toJWK())
	}

	text, err := json.MarshalIndent(set, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("write keys: %w", err)
	}
	if _, err := ParseKeys(text); err != nil {
		return nil, fmt.Errorf("write keys: %w", err)
	}
	return append(text, '\n'), nil
}

// WriteFile atomically writes a file of keys or tokens that only its owner may read.
func WriteFile(file string, b []byte) error {
	err := textfile.Replace(file, func(f *os.File) error {
		_, err := f.Write(b)
		return err
	})
	if err != nil {
		return fmt.Errorf("write keys: %w", err)
	}
	return nil
}
