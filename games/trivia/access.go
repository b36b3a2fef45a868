package trivia

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"gamed/game"
	"gamed/protocol"
)

// This file implements access control for hosts and players, and detects winners who may be the same person.

// Who may enter a show.
const (
	Anybody  = "anybody"
	WithCode = "code"     // those who send the show's code with join
	Accounts = "accounts" // everybody but guests
)

// MinCodeLen is the length of the shortest code, in bytes. Guests can try thousands of codes a second.
const MinCodeLen = 6

// Access controls who may host a show and who may enter it. Only Entry is visible to players.
type Access struct {
	Hosts []string `msgpack:",omitempty" limit:"..16"` // co-hosts, in addition to the host who opens the show
	Entry string   `msgpack:",omitempty"`              // "": WithCode if there is a Code, otherwise Anybody
	Code  string   `msgpack:",omitempty" limit:"..64"` // case-insensitive
}

func (a *Access) validate() error {
	if a.Entry == "" && a.Code != "" {
		a.Entry = WithCode
	}

	switch {
	case slices.ContainsFunc(a.Hosts, func(name string) bool { return !protocol.ValidPlayer(name) }):
		return errors.New("hosts: want the names of players")
	case !slices.Contains([]string{"", Anybody, WithCode, Accounts}, a.Entry):
		return fmt.Errorf("entry %.20q: want %s, %s or %s", a.Entry, Anybody, WithCode, Accounts)
	case a.Entry == WithCode && len(strings.TrimSpace(a.Code)) < MinCodeLen:
		return fmt.Errorf("code: want at least %d characters", MinCodeLen)
	case a.Entry != WithCode && a.Code != "":
		return fmt.Errorf("code: not allowed when entry is %q: remove the code, or set entry to \"code\"", a.Entry)
	}
	return nil
}

// checkHost rejects a host to whom the show does not belong. Without authentication everybody has the role *, and may host every show.
func (r *room) checkHost(c *game.RoomContext) error {
	if r.Owner == "" || r.isLedBy(c.Player()) || c.HasRole("*") {
		return nil
	}
	return game.Refuse(protocol.CodeForbidden, "this show belongs to another host: choose another name for yours")
}

func (r *room) isLedBy(player string) bool {
	return player == r.Owner || slices.Contains(r.Hosts, player)
}

// onHost handles an event of the show's own hosts.
func onHost[In, Out any](event string, f func(*room, *game.RoomContext, In) (Out, error)) game.Handler[room, *game.RoomContext] {
	return game.On(event, func(r *room, c *game.RoomContext, in In) (out Out, err error) {
		if err := r.checkHost(c); err != nil {
			return out, err
		}
		return f(r, c, in)
	}, game.Role("host"))
}

// largestPrize is the most that the room's state can make a player's part pay.
func (r room) largestPrize() int64 {
	prize := r.Prize
	for _, p := range r.Payouts {
		prize = max(prize, p.Share)
	}
	return prize
}

// entryRequest is the payload of join and stage.
type entryRequest struct {
	Code string `msgpack:",optional" limit:"..64"`
}

// ticket holds the credentials that a player presented with join. A player may join before the show is opened, and stay for the next one.
// So the player's part stores the ticket, and checks it against the entry requirements that the room publishes.
type ticket struct {
	CodeHash string `msgpack:",omitempty"`
	IsGuest  bool   `msgpack:",omitempty"`
}

// gate holds a show's requirements for a ticket. The zero value admits all.
type gate struct {
	CodeHash     string `msgpack:",omitempty"`
	NeedsAccount bool   `msgpack:",omitempty"`
}

func (a Access) buildGate() gate {
	return gate{CodeHash: hashCode(a.Code), NeedsAccount: a.Entry == Accounts}
}

var (
	errNeedsCode    = game.Refuse(protocol.CodeForbidden, "this show needs its code: send it with join")
	errNeedsAccount = game.Refuse(protocol.CodeForbidden, "this show is for players with an account, not for guests")
	errLockedOut    = game.Refuse(protocol.CodeForbidden, "this show needs its code or an account: leave, and join with it")
)

func (g gate) checkTicket(t ticket) error {
	switch {
	case g.CodeHash != "" && g.CodeHash != t.CodeHash:
		return errNeedsCode
	case g.NeedsAccount && t.IsGuest:
		return errNeedsAccount
	}
	return nil
}

// hashCode returns "" for no code.
func hashCode(code string) string {
	if code = strings.TrimSpace(code); code == "" {
		return ""
	}
	return shortHash(strings.ToUpper(code), 12)
}

func shortHash(text string, length int) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:])[:length]
}

// memberGroup returns the name of a member's group, in which the room stores two optional facts, separated by a space. lateRound is
// tallyRoundName("late") if the member joined the current show late. codeHash is the hash of the entry code that the member joined with.
func memberGroup(lateRound, codeHash string) string {
	return strings.TrimSuffix(lateRound+" "+codeHash, " ")
}

func splitMemberGroup(c *game.RoomContext) (lateRound, codeHash string) {
	if hasBranches(c) && !isBranch(c) { // a lead or head has no members
		return "", ""
	}
	lateRound, codeHash, _ = strings.Cut(c.Group(c.Player()), " ")
	return lateRound, codeHash
}

// networkTagLen is the length of a networkTag. The label of a finalist's score, which is limited to 128 bytes, must hold the longest
// nickname and the tag.
const networkTagLen = 7

// networkTag returns a pseudonym for a player's IP address during one run of a show, so that no room and no host gets the address itself.
// It returns "" if the address is not known.
func networkTag(run int64, network netip.Addr) string {
	if !network.IsValid() {
		return ""
	}
	return shortHash(fmt.Sprint(run, network), networkTagLen)
}

// labelSeparator separates the nickname and the networkTag in the label of a finalist. No nickname has a control character.
const labelSeparator = "\n"

func (p *contestant) finalistLabel() string {
	if p.Network == "" {
		return p.Nick
	}
	return p.Nick + labelSeparator + p.Network
}

// sharedAddress is a group of finalists who have answered from one address.
type sharedAddress struct {
	Winners []string // their names
	Others  int      // finalists who have not won
}

// findSharedAddresses returns the groups that have a winner and somebody else. It considers only the top 100 finalists.
func (b board) findSharedAddresses(cutoff int32) (groups []sharedAddress) {
	indexByTag := map[string]int{}
	for _, s := range b.Best {
		_, tag, _ := strings.Cut(s.Label, labelSeparator)
		if tag == "" {
			continue
		}

		i, isKnown := indexByTag[tag]
		if !isKnown {
			i = len(groups)
			indexByTag[tag] = i
			groups = append(groups, sharedAddress{})
		}

		if s.Score >= cutoff && !b.Banned.contains(s.Player) {
			groups[i].Winners = append(groups[i].Winners, s.Player)
		} else {
			groups[i].Others++
		}
	}
	return slices.DeleteFunc(groups, func(g sharedAddress) bool { return len(g.Winners) == 0 || len(g.Winners)+g.Others < 2 })
}
