package branch

import (
	"cmp"
	"fmt"

	"gamed/internal/part"
	"gamed/protocol"
)

// scope detects a handler that uses what another room of the tree has: members are in their branches, and tables and play timers are on the
// lead. Such a handler would see an empty roster or table, and decide wrongly in silence. It is rolled back instead.
type scope struct {
	room      *Room
	violation string // the first one, as a message for the game's author
}

func (s *scope) reject(format string, args ...any) {
	s.violation = cmp.Or(s.violation, fmt.Sprintf(format, args...))
}

// RequireLead fails the handler unless it runs on the lead. what names the thing that the handler needs.
func (s *scope) RequireLead(what string) {
	if !s.room.isLeadOfRoomTree() {
		s.reject("only the lead of a room with branches has %s: call %s on the hub", what, s.room.location.Lead)
	}
}

// RequireBranch fails the handler unless it runs in a branch. what names the thing that the handler needs.
func (s *scope) RequireBranch(what string) {
	if !s.room.location.isBranch() {
		s.reject("only the branches of %s have %s: use the topic that the event branch returns", s.room.location.Lead, what)
	}
}

// requireBranchOf reports whether this room is the player's branch, and otherwise fails the handler.
func (s *scope) requireBranchOf(player string) bool {
	location := s.room.location
	own := location.branchOfPlayer(player)
	if player != "" && own != location.Branch {
		s.reject("in a room with branches, only %s knows whether %.64s is a member: use that topic", location.branchTopic(own), player)
	}
	return own == location.Branch
}

// Has implements part.Roster.
func (a *Audience) Has(player string) bool { return a.requireBranchOf(player) && a.Roster.Has(player) }

// Remove implements part.Roster.
func (a *Audience) Remove(player string) bool {
	return a.requireBranchOf(player) && a.Roster.Remove(player)
}

// SetGroup implements part.Roster.
func (a *Audience) SetGroup(player, group string) bool {
	return a.requireBranchOf(player) && a.Roster.SetGroup(player, group)
}

// Group implements part.Roster.
func (a *Audience) Group(player string) string {
	a.requireBranchOf(player)
	return a.Roster.Group(player)
}

// GroupLen implements part.Roster.
func (a *Audience) GroupLen(group string) int {
	a.reject("a room with branches cannot count a whole group: use BranchGroupLen in a branch, or a query")
	return a.Roster.GroupLen(group)
}

// Each implements part.Roster.
func (a *Audience) Each(f func(player string) bool) {
	a.reject("a room with branches cannot list all members: use BranchMembers in a branch, or Scan")
	a.Roster.Each(f)
}

// checkSends fails a follower's handler that sends a push to a player of another branch.
func (s *scope) checkSends(effects []part.Effect) {
	for i := range effects {
		if e := &effects[i]; e.Kind == part.EffectSend {
			s.requireBranchOf(e.Address.Player)
		}
	}
}

// failHandler rejects the handler's message, or panics if there is no sender to tell.
func failHandler(c *part.Context, why string) {
	if c.Message == nil {
		panic("game: " + why)
	}
	refuseMessage(c, codedError{code: protocol.CodeForbidden, text: why})
}
