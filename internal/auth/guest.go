package auth

import (
	"cmp"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"time"

	"gamed/protocol"
)

const (
	guestPrefix    = "guest-"
	guestRole      = "guest"
	guestKeyPrefix = "guest." // prefixes the kid of a guest key, so that it cannot collide with another kid
)

// GuestTokenTTL is the default lifetime of a guest token, from when it is issued or renewed.
const GuestTokenTTL = 30 * 24 * time.Hour

// IsGuestName reports whether a name is of the kind that [Keyring.NewGuest] creates.
func IsGuestName(player string) bool { return strings.HasPrefix(player, guestPrefix) }

// NewGuest returns a random name and a token for it, which has the role guest.
func (r *Keyring) NewGuest() (player, token string, err error) {
	player = guestPrefix + strings.ToLower(rand.Text()[:20])
	token, err = r.mintGuestToken(player)
	return player, token, err
}

var errNoGuest = errors.New("only a guest token can be renewed, and this token is not a guest's")

// RenewGuest exchanges a valid guest token for a new one. It rejects tokens as [Keyring.Check] does.
func (r *Keyring) RenewGuest(old string) (player, token string, code protocol.Code, err error) {
	c, code, err := r.Check(old)
	if err != nil {
		return "", "", code, err
	}
	if !c.IsGuest {
		return "", "", protocol.CodeBadToken, errNoGuest
	}

	if token, err = r.mintGuestToken(c.Player); err != nil {
		return "", "", protocol.CodeUnavailable, err
	}
	return c.Player, token, "", nil
}

func (r *Keyring) mintGuestToken(player string) (string, error) {
	keys := r.keys.Load().guests
	i := slices.IndexFunc(keys, (*Key).CanSign)
	if i < 0 {
		return "", errors.New("no key can sign the tokens of guests: make one with gamed token --new-key HS256 --auth-key-file FILE, " +
			"and give the nodes --guest-key-file FILE")
	}
	now := r.now()
	return Mint(keys[i], r.trust.Cluster, Claims{Player: player, Role: guestRole}, now, now.Add(cmp.Or(r.trust.GuestTTL, GuestTokenTTL)))
}

// guestKeysOf returns the keys for guests: first those of the guest key file, and then one derived key for each signing key of the cluster.
// A derived key does not reveal the key that it was derived from.
func guestKeysOf(ofGuests, ofCluster []*Key) (keys []*Key) {
	for _, k := range ofGuests {
		keys = append(keys, &Key{ID: guestKeyPrefix + k.ID, Alg: k.Alg, signer: k.signer, verifier: k.verifier, isForGuests: true})
	}

	for _, k := range ofCluster {
		origin, _ := k.signer.([]byte)
		if private, ok := k.signer.(ed25519.PrivateKey); ok {
			origin = private.Seed()
		}
		if origin == nil {
			continue
		}

		mac := hmac.New(sha256.New, origin)
		mac.Write([]byte("the key of gamed's guests")) // a JWT's signed text has a dot, so no token's signature equals this MAC
		secret := mac.Sum(nil)
		keys = append(keys, &Key{ID: guestKeyPrefix + "of." + k.ID, Alg: HS256, signer: secret, verifier: secret, isForGuests: true})
	}
	return keys
}

// OpenKeyring returns the keyring for the guests of a cluster without authentication. All nodes derive its key from the cluster's name. So
// it is not secret, and need not be: in such a cluster anybody may use any name.
func OpenKeyring(cluster string) *Keyring {
	secret := sha256.Sum256([]byte("guests of " + cluster))
	r := &Keyring{trust: Trust{Cluster: cluster}, now: time.Now}
	r.setFileKeys([]*Key{{ID: "open", Alg: HS256, signer: secret[:], verifier: secret[:]}})
	return r
}
