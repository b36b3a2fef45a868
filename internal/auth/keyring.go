package auth

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"

	"gamed/protocol"
)

// Skew is the tolerated clock skew between a token's issuer and this node.
const Skew = 30 * time.Second

// HasExpired reports whether a login has rejected a token as expired for at least the given time. expiresAt is in Unix seconds; 0: never.
func HasExpired(expiresAt int64, since time.Duration) bool {
	return expiresAt != 0 && time.Now().Add(-Skew-since).Unix() >= expiresAt
}

// maxTokenBytes is the limit for a token, in bytes. A longer one does not fit into HELLO.
const maxTokenBytes = protocol.MaxFrameHello

// Claims describes the player of a token.
type Claims struct {
	Player   string
	Role     string // "" if the token has no role
	Topics   string // the only topics that the player may call, separated by spaces; "": all. A trailing * matches any suffix
	MaxPrize *int64 // the largest prize that the player may award, such as in a quiz show; nil: any

	// [Keyring.Check] sets these, and [Mint] ignores them.
	IsGuest             bool   // the cluster issued the token for a guest
	IssuedAt, ExpiresAt int64  // in Unix seconds; 0: the claim is absent
	Listed              string // the claims of Trust.Claims, encoded as a URL query; "": the token has none of them
}

// Trust says whose tokens a Keyring accepts. At least one of KeyFile, GuestKeyFile and KeysURL is set.
type Trust struct {
	Cluster      string // the aud of gamed's own tokens
	KeyFile      string
	GuestKeyFile string        // keys that are valid only for guest tokens
	GuestTTL     time.Duration // the lifetime of a guest token; 0: GuestTokenTTL
	KeysURL      string        // where a login service publishes its JSON Web Key Set
	Issuer       string        // the iss of a login service's tokens; "": no login service is trusted
	Audience     string        // the aud of a login service's tokens; "": Cluster
	Roles        []string      // the roles that the login service may grant
	Claims       []string      // the claims that games may read

	// AudienceClaim is the claim that must equal Audience in a token without aud; "": such a token is rejected.
	AudienceClaim string

	// Ignored is called at each reading of KeyFile for each key that gamed does not use, with its number and the reason. It may be nil.
	Ignored func(why error)
}

// Keyring verifies players' tokens.
type Keyring struct {
	trust   Trust
	now     func() time.Time
	keys    atomic.Pointer[fileKeys]
	service loginServiceKeyCache
}

// fileKeys are the keys from files. They never change; Reload creates new ones.
type fileKeys struct {
	cluster    []*Key // of Trust.KeyFile
	guestsFile []*Key // of Trust.GuestKeyFile
	guests     []*Key // the keys of the guest key file, then one derived from each signing key
}

// LoadKeyring reads the key files. The keys of a login service are fetched by [Keyring.PollServiceKeys].
func LoadKeyring(trust Trust) (*Keyring, error) {
	r := &Keyring{trust: trust, now: time.Now, service: loginServiceKeyCache{fetchRequests: make(chan struct{}, 1)}}
	r.setFileKeys(nil)
	return r, r.Reload()
}

// Reload reads the key files again. After an error the old keys stay in use.
func (r *Keyring) Reload() error {
	cluster, err := r.readKeyFile(r.trust.KeyFile)
	if err != nil {
		return err
	}
	guests, err := r.readKeyFile(r.trust.GuestKeyFile)
	if err != nil {
		return err
	}

	r.setFileKeys(cluster, guests...)
	return nil
}

func (r *Keyring) readKeyFile(file string) ([]*Key, error) {
	if file == "" {
		return nil, nil
	}

	keys, ignored, err := readKeySet(file)
	for _, why := range ignored {
		if r.trust.Ignored != nil {
			r.trust.Ignored(why)
		}
	}
	return keys, err
}

func (r *Keyring) setFileKeys(cluster []*Key, guests ...*Key) {
	r.keys.Store(&fileKeys{cluster: cluster, guestsFile: guests, guests: guestKeysOf(guests, cluster)})
}

// HasKeys reports whether any token could be accepted now.
func (r *Keyring) HasKeys() bool {
	keys := r.keys.Load()
	return len(keys.cluster)+len(keys.guests)+len(r.service.currentKeys()) > 0
}

// Fingerprint returns a short hash of the keys of the key files. It is the same for two files that accept the same tokens, whether they
// can sign or not. It reveals no more of a key than a token does.
func (r *Keyring) Fingerprint() string {
	var parts []string
	keys := r.keys.Load()
	for _, k := range slices.Concat(keys.cluster, keys.guestsFile) {
		material, _ := jose.JSONWebKey{Key: k.verifier, KeyID: k.ID, Algorithm: k.Alg}.MarshalJSON() // the key was read from this form
		parts = append(parts, string(material))
	}
	return fingerprintOf(parts)
}

// claims is the content of a token.
type claims struct {
	Role     any      `json:"role,omitempty"` // login services also use lists
	Topics   []string `json:"gamed_topics,omitempty"`
	MaxPrize *int64   `json:"gamed_max_prize,omitempty"`
	jwt.RegisteredClaims

	all map[string]json.RawMessage
}

// encodeListed returns the value of Claims.Listed. A claim that is not a string keeps its JSON text.
func (c *claims) encodeListed(names []string) string {
	listed := url.Values{}
	for _, name := range names {
		var text string
		if json.Unmarshal(c.all[name], &text) != nil {
			text = string(c.all[name])
		}
		if text != "" {
			listed.Set(name, text)
		}
	}
	return listed.Encode()
}

// audienceOr returns aud, or the fallback claim if the token has no aud. So a token that our app got for another API stays invalid here.
func (c *claims) audienceOr(fallback string) []string {
	var app string
	if c.all["aud"] != nil || fallback == "" || json.Unmarshal(c.all[fallback], &app) != nil {
		return c.Audience
	}
	return []string{app}
}

// claimNames are the names of the claims that gamed reads.
var claimNames = []string{"role", "gamed_topics", "gamed_max_prize", "iss", "sub", "aud", "exp", "nbf", "iat", "jti"}

// UnmarshalJSON rejects a token that has a duplicate claim. It also rejects a claim such as "SUB", whose name differs from one that gamed
// reads only in case.
//
// Example of the attack: the service that signs tokens copies some claims that its users choose. A user adds "SUB" with the name of
// another player. encoding/json treats "SUB" like "sub" and uses the last one, so the user would be logged in as the other player.
func (c *claims) UnmarshalJSON(b []byte) error {
	dec := json.NewDecoder(bytes.NewReader(b))
	if start, err := dec.Token(); err != nil || start != json.Delim('{') {
		return errBadToken
	}

	c.all = map[string]json.RawMessage{}
	for dec.More() {
		key, err := dec.Token()
		if err != nil {
			return err
		}
		name, _ := key.(string)
		isLookalike := slices.ContainsFunc(claimNames, func(n string) bool { return n != name && strings.EqualFold(n, name) })
		if c.all[name] != nil || isLookalike {
			return errBadToken
		}
		var value json.RawMessage
		if err := dec.Decode(&value); err != nil {
			return err
		}
		c.all[name] = value
	}

	type plain claims
	return json.Unmarshal(b, (*plain)(c))
}

// The reasons to reject a token. Their texts go to clients.
var (
	errBadToken = errors.New("the token is not accepted")
	errExpired  = errors.New("the token has expired")
	errRole     = errors.New("the token's role may contain only a-z, 0-9 and -")
	errSubject  = errors.New("the token's subject is not a valid player name")
	errScope    = fmt.Errorf("the token's scope is invalid: want at most %d topics such as trivia:friday or trivia:*, "+
		"and a prize of 0 or more",
		maxTopics)

	errIssuer     = errors.New("the token's iss does not match --auth-issuer")
	errNoAudience = errors.New("the token has no aud: if another claim names the app, set --auth-audience-claim")
	errAudience   = errors.New("the token's aud matches neither --auth-audience nor the cluster's name")
)

// Check verifies a token. If err is not nil, code is one of these:
//   - CodeExpiredToken: the token has expired, but is otherwise valid.
//   - CodeUnavailable: the login service's keys cannot be fetched, and the token may be signed by one that is not known.
//   - CodeBadToken: anything else.
//
// If newer keys of the login service could change the result, err is a *UnknownKeyError.
func (r *Keyring) Check(token string) (c Claims, code protocol.Code, err error) {
	// base64 decoders ignore line breaks, so one token would have many spellings.
	if len(token) > maxTokenBytes || strings.ContainsAny(token, "\r\n") {
		return Claims{}, protocol.CodeBadToken, errBadToken
	}

	var body claims
	var signer *Key
	parsed, err := jwt.ParseWithClaims(token, &body, func(t *jwt.Token) (any, error) {
		signer = r.findVerificationKey(t)
		if signer == nil {
			return nil, errBadToken
		}
		return signer.verifier, nil
	}, jwt.WithStrictDecoding(), jwt.WithExpirationRequired(), jwt.WithLeeway(Skew), jwt.WithTimeFunc(r.now))
	if r.shouldRefetchKeys(parsed, err) {
		code = protocol.CodeBadToken
		if signer == nil && !r.service.lastFetchSucceeded() {
			code = protocol.CodeUnavailable
		}
		return Claims{}, code, &UnknownKeyError{&r.service, code}
	}

	expired := errors.Is(err, jwt.ErrTokenExpired) && !slices.ContainsFunc(nonExpiryErrors, func(f error) bool { return errors.Is(err, f) })
	if err != nil && !expired {
		return Claims{}, protocol.CodeBadToken, errBadToken
	}
	if c, err = r.validateClaims(&body, signer); err != nil {
		return Claims{}, protocol.CodeBadToken, err
	}
	if expired {
		return Claims{}, protocol.CodeExpiredToken, errExpired
	}
	return c, "", nil
}

// validateClaims checks the claims of a token whose signature is valid.
func (r *Keyring) validateClaims(body *claims, signer *Key) (Claims, error) {
	if body.Subject == "" {
		return Claims{}, errSubject
	}
	if !isValidScope(body.Topics, body.MaxPrize) {
		return Claims{}, errScope
	}

	c := Claims{Player: body.Subject, Topics: strings.Join(body.Topics, " "), MaxPrize: body.MaxPrize, ExpiresAt: body.ExpiresAt.Unix()}
	c.Listed = body.encodeListed(r.trust.Claims)
	if body.IssuedAt != nil {
		c.IssuedAt = body.IssuedAt.Unix()
	}
	role, isText := body.Role.(string)
	hasValidRole := body.Role == nil || isText && IsValidRole(role)

	isForCluster := body.Issuer == "" && slices.Contains(body.Audience, r.trust.Cluster)
	namesGuest := role == guestRole && IsGuestName(c.Player)
	hasOwnKey := !signer.hasLoginServiceAlgorithm() && slices.Contains(r.keys.Load().cluster, signer)
	isOwn := hasOwnKey && isForCluster // issued by the command gamed token
	switch {
	case signer.isForGuests && (!isForCluster || !namesGuest):
		return Claims{}, errBadToken
	case isOwn && !hasValidRole:
		return Claims{}, errRole
	case isOwn && !protocol.ValidPlayer(c.Player):
		c.Player = PlayerOf(c.Player)
	case isOwn, signer.isForGuests:
		c.IsGuest = namesGuest
	default:
		return r.validateServiceClaims(body, c, role)
	}

	c.Role = role
	return c, nil
}

// validateServiceClaims checks the issuer and audience of a login service's token, and returns c with the player's name and role added.
func (r *Keyring) validateServiceClaims(body *claims, c Claims, role string) (Claims, error) {
	audience := body.audienceOr(r.trust.AudienceClaim)
	switch {
	case r.trust.Issuer == "" || body.Issuer != r.trust.Issuer:
		return Claims{}, errIssuer
	case len(audience) == 0:
		return Claims{}, errNoAudience
	case !slices.Contains(audience, cmp.Or(r.trust.Audience, r.trust.Cluster)):
		return Claims{}, errAudience
	}

	c.Player = PlayerOf(body.Subject)
	isListed := slices.Contains(r.trust.Roles, role) && IsValidRole(role)
	if isListed || role == guestRole { // dropping the guest role would escalate privileges
		c.Role = role
	}
	return c, nil
}

// maxTopics is how many topics a token can name.
const maxTopics = 16

func isValidScope(topics []string, maxPrize *int64) bool {
	isMalformed := func(topic string) bool {
		return !protocol.ValidTopic(strings.TrimSuffix(topic, "*")) || !strings.Contains(topic, ":")
	}
	hasValidPrize := maxPrize == nil || *maxPrize >= 0
	isEmptyList := topics != nil && len(topics) == 0 // the issuer meant no topics, which must not grant all
	hasValidTopics := !isEmptyList && len(topics) <= maxTopics && !slices.ContainsFunc(topics, isMalformed)
	return hasValidPrize && hasValidTopics
}

// PlayerOf returns the name of the player with this subject at a login service: "id." and the subject. If that is not a valid name, as for
// auth0|123, it is "id-" and the first 32 hex digits of the subject's SHA-256.
//
// So a user who can choose a subject cannot impersonate a guest, another user, or a player whose token was issued by the command gamed
// token, such as the host of a show.
func PlayerOf(subject string) string {
	if name := "id." + subject; protocol.ValidPlayer(name) {
		return name
	}
	sum := sha256.Sum256([]byte(subject))
	return "id-" + hex.EncodeToString(sum[:16])
}

// shouldRefetchKeys reports whether a token failed in a way that a new key of the login service would explain.
func (r *Keyring) shouldRefetchKeys(t *jwt.Token, err error) bool {
	if r.trust.KeysURL == "" || t == nil || t.Method == nil {
		return false
	}
	isUnverified := errors.Is(err, jwt.ErrTokenUnverifiable) || errors.Is(err, jwt.ErrTokenSignatureInvalid)
	return isUnverified && slices.Contains([]string{RS256, ES256, EdDSA}, t.Method.Alg())
}

// nonExpiryErrors are the validation errors other than expiry.
var nonExpiryErrors = []error{jwt.ErrTokenMalformed, jwt.ErrTokenUnverifiable, jwt.ErrTokenSignatureInvalid,
	jwt.ErrTokenRequiredClaimMissing, jwt.ErrTokenNotValidYet, jwt.ErrTokenUsedBeforeIssued}

// findVerificationKey returns the key to verify the signature with, or nil. The key decides the algorithm, not the token. Otherwise an
// attacker could take the public key and use it as the shared secret of an HS256 token.
func (r *Keyring) findVerificationKey(t *jwt.Token) *Key {
	if _, critical := t.Header["crit"]; critical { // these are extensions that must be understood, and gamed knows none
		return nil
	}

	id, isNamed := t.Header["kid"].(string)
	own := r.keys.Load()
	if i := slices.IndexFunc(own.guests, func(k *Key) bool { return k.ID == id && k.Alg == t.Method.Alg() }); i >= 0 {
		return own.guests[i]
	}

	for _, keys := range [][]*Key{own.cluster, r.service.currentKeys()} {
		for _, k := range keys {
			if isMeant := k.ID == id || !isNamed && len(keys) == 1; isMeant && k.Alg == t.Method.Alg() {
				return k
			}
		}
	}
	return nil
}

// IsValidRole reports whether a role is "" or a single word. part.AnyRole is not valid: it is for servers without authentication.
func IsValidRole(role string) bool {
	return len(role) <= 32 && strings.Trim(role, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

// Mint creates a token that expires at the given time.
func Mint(k *Key, cluster string, c Claims, now, expiry time.Time) (string, error) {
	topics := slices.Collect(strings.FieldsSeq(c.Topics))
	switch {
	case !k.CanSign():
		return "", errors.New("the key can verify tokens, but not sign them: use the file with the private key")
	case !protocol.ValidPlayer(c.Player):
		return "", errSubject
	case !IsValidRole(c.Role):
		return "", errRole
	case !isValidScope(topics, c.MaxPrize):
		return "", errScope
	case !expiry.After(now):
		return "", errors.New("the token would already be expired")
	}

	body := claims{Topics: topics, MaxPrize: c.MaxPrize, Subject: c.Player,
		Audience: jwt.ClaimStrings{cluster}, IssuedAt: jwt.NewNumericDate(now), ExpiresAt: jwt.NewNumericDate(expiry)}
	if c.Role != "" {
		body.Role = c.Role
	}

	t := jwt.NewWithClaims(jwt.GetSigningMethod(k.Alg), body)
	t.Header["kid"] = k.ID
	return t.SignedString(k.signer)
}

// PlayerNamedIn returns the player whom [Keyring.Check] would find in a token. It does not check the signature.
func PlayerNamedIn(token string) (string, error) {
	var claims jwt.RegisteredClaims
	if _, _, err := jwt.NewParser().ParseUnverified(token, &claims); err != nil || claims.Subject == "" {
		return "", errors.Join(errors.New("this is not a token (JWT) that names a player"), err)
	}
	if claims.Issuer != "" || !protocol.ValidPlayer(claims.Subject) {
		return PlayerOf(claims.Subject), nil
	}
	return claims.Subject, nil
}
