package auth

import (
	"regexp"
	"slices"
	"strings"

	"gamed/protocol"
)

// Prefixes that say how the rest of a text names a player. No player's name contains "=".
const (
	ByUserID = "user=" // the subject of a token
	ByName   = "name=" // the name that games see
)

var (
	serviceName = regexp.MustCompile(`^id(\..+|-[0-9a-f]{32})$`) // a result of PlayerOf
	guestName   = regexp.MustCompile(`^guest-[a-z2-7]{20}$`)     // a result of Keyring.NewGuest

	// unlikelyUserID matches what is probably a mistake: a malformed name, an entity's key, a token, or a text with whitespace around it.
	unlikelyUserID = regexp.MustCompile(`^(id[.-]|guest-|player/|\s)|\s$|\.eyJ`)
)

// Logins says how players can log in to a cluster, and so which names can exist.
type Logins struct {
	AnyName   bool // there is no authentication, or the program checks tokens itself
	OwnTokens bool
	Service   bool
	Guests    bool
}

// Candidates returns the players that an operator or a backend may mean by text. If isCertain is set, there is one, and a login can produce
// it. Otherwise text means a candidate only if that player exists.
func (l Logins) Candidates(text string) (names []string, isCertain bool) {
	if name, ok := strings.CutPrefix(text, ByName); ok {
		return ifValid(name), l.CanProduce(name)
	}
	if subject, ok := strings.CutPrefix(text, ByUserID); ok {
		names = l.playersOfSubject(subject)
		return names, len(names) == 1
	}

	isGenerated := serviceName.MatchString(text) || guestName.MatchString(text)
	if l.CanProduce(text) && (isGenerated || !l.Service) { // a user who chooses the id "id.ann" must not get what is meant for id.ann
		return []string{text}, true
	}

	names = l.playersOfSubject(text)
	if l.CanProduce(text) || unlikelyUserID.MatchString(text) { // such as "id.auth0|123", or a guest after guests were turned off
		return slices.Compact(append(ifValid(text), names...)), false
	}
	return names, len(names) == 1
}

// CanProduce reports whether somebody could log in under this name.
func (l Logins) CanProduce(name string) bool {
	isGenerated := l.Service && serviceName.MatchString(name) || l.Guests && guestName.MatchString(name)
	return protocol.ValidPlayer(name) && (l.AnyName || l.OwnTokens || isGenerated)
}

// playersOfSubject returns the player that a token with this subject logs in as, if there is one.
func (l Logins) playersOfSubject(subject string) []string {
	switch {
	case subject == "":
	case l.Service, l.OwnTokens && !protocol.ValidPlayer(subject):
		return []string{PlayerOf(subject)}
	case l.CanProduce(subject):
		return []string{subject}
	}
	return nil
}

func ifValid(name string) []string {
	if !protocol.ValidPlayer(name) {
		return nil
	}
	return []string{name}
}

// AcceptsOwnTokens reports whether the key file has a key for tokens like those of the command gamed token.
func (r *Keyring) AcceptsOwnTokens() bool {
	return slices.ContainsFunc(r.keys.Load().cluster, func(k *Key) bool { return !k.hasLoginServiceAlgorithm() })
}
