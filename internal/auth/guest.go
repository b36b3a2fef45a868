package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"time"
)

const (
	guestPrefix   = "guest-"
	guestRole     = "guest"
	guestTokenTTL = 30 * 24 * time.Hour
)

// NewGuest returns a random name and a token for it, which lasts 30 days and has the role guest. The first key of the key file that can
// sign makes the token.
func (r *Keyring) NewGuest() (player, token string, err error) {
	keys := *r.fileKeys.Load()
	i := slices.IndexFunc(keys, (*Key).CanSign)
	if i < 0 {
		return "", "", errors.New("no key can sign the tokens of guests: add one to --auth-key-file with gamed token --new-key")
	}
	player = guestPrefix + strings.ToLower(rand.Text()[:20])
	now := r.now()
	token, err = Mint(keys[i], r.trust.Cluster, Claims{Player: player, Role: guestRole}, now, now.Add(guestTokenTTL))
	return player, token, err
}

// OpenKeyring returns the keyring for the guests of a cluster without authentication. All nodes compute its key from the cluster's name.
// So it is no secret, and need not be one: in such a cluster anybody may use any name.
func OpenKeyring(cluster string) *Keyring {
	secret := sha256.Sum256([]byte("guests of " + cluster))
	r := &Keyring{trust: Trust{Cluster: cluster}, now: time.Now}
	r.setFileKeys([]*Key{{ID: "open", Alg: HS256, signer: secret[:], verifier: secret[:]}})
	return r
}
