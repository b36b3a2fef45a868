package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// OperatorRoles are the roles of admin tokens. A viewer reads. An operator also acts on players, rooms and nodes. A backend only
// sends messages to games, and backup only takes backups. An admin may do everything.
var OperatorRoles = []string{"viewer", "operator", "admin", "backend", "backup"}

// Operator is the holder of an admin token. Only the hash of the token is stored.
type Operator struct {
	Name string
	Role string
	hash [sha256.Size]byte
}

const (
	maxOperators        = 256
	minOperatorTokenLen = 16 // in characters
	hashPrefix          = "sha256:"
)

// NewOperatorToken returns a random token.
func NewOperatorToken() string {
	b := make([]byte, 24)
	_, _ = rand.Read(b) // never returns an error
	return base64.RawURLEncoding.EncodeToString(b)
}

// OperatorLine returns the line for a token in a server's token file. It contains only the hash, so nobody can learn the token from the
// file.
func OperatorLine(role, name, token string) string {
	sum := sha256.Sum256([]byte(token))
	return role + " " + name + " " + hashPrefix + hex.EncodeToString(sum[:])
}

// ParseOperators reads the tokens of the admin port. Each line is ROLE NAME TOKEN, where TOKEN is the token itself or sha256:HEX. A file
// with a single token and nothing else gives its holder the role admin.
func ParseOperators(text string) ([]Operator, error) {
	list := contentLines(text)
	if len(list) == 0 {
		return nil, errors.New("no admin token: gamed certs admin-token creates one")
	}
	if len(list) > maxOperators {
		return nil, fmt.Errorf("more than %d admin tokens", maxOperators)
	}

	var out []Operator
	for i, line := range list {
		f := strings.Fields(line)
		if len(f) == 1 && len(list) == 1 {
			f = []string{"admin", "admin", f[0]}
		}
		if len(f) != 3 || !slices.Contains(OperatorRoles, f[0]) {
			return nil, fmt.Errorf("admin token %d: want ROLE NAME TOKEN, the role one of %s", i+1, strings.Join(OperatorRoles, ", "))
		}

		o := Operator{Name: f[1], Role: f[0]}
		if digest, hashed := strings.CutPrefix(f[2], hashPrefix); hashed {
			b, err := hex.DecodeString(digest)
			if err != nil || len(b) != sha256.Size {
				return nil, fmt.Errorf("admin token %d: want sha256: and 64 hexadecimal digits", i+1)
			}
			o.hash = [sha256.Size]byte(b)
		} else if len(f[2]) < minOperatorTokenLen {
			return nil, fmt.Errorf("admin token %d: want at least %d characters", i+1, minOperatorTokenLen)
		} else {
			o.hash = sha256.Sum256([]byte(f[2]))
		}

		if slices.ContainsFunc(out, func(p Operator) bool { return p.hash == o.hash }) {
			return nil, fmt.Errorf("admin token %d appears twice", i+1)
		}
		out = append(out, o)
	}
	return out, nil
}

// FindOperator returns the holder of a token. It compares hashes, so its timing reveals nothing about a token.
func FindOperator(all []Operator, token string) (Operator, bool) {
	sum := sha256.Sum256([]byte(token))
	for _, o := range all {
		if o.hash == sum {
			return o, true
		}
	}
	return Operator{}, false
}
