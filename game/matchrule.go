package game

import (
	"fmt"
	"runtime/debug"
	"slices"

	"gamed/internal/part"
)

// matchRule runs a game's rule, and recovers from panics. It also reports a panic if this version of the game cannot decode a player's
// preferences.
type matchRule func(waiting []encodedTicket) ([]match, *part.Panic)

// These bound the work after a panic, each time that the lobby makes matches.
const (
	maxEndedTickets  = 100
	maxSearchRuns    = 200
	maxSearchTickets = 10 * maxSeekers // in all runs together
)

func catchPanic(f func()) (caught *part.Panic) {
	defer func() {
		if cause := recover(); cause != nil {
			caught = &part.Panic{Cause: fmt.Sprint(cause), Stack: string(debug.Stack())}
		}
	}()
	f()
	return nil
}

// findMatches runs the rule. Clients choose the preferences in their tickets, so one ticket that makes the rule panic must not keep the
// others from being matched.
func (rule matchRule) findMatches(c *part.Context, waiting []encodedTicket) []match {
	if len(waiting) == 0 {
		return nil
	}
	matches, caught := rule(waiting)
	if caught == nil {
		return matches
	}

	c.Outcome().Recovered = caught
	search := matchSearch{rule: rule, waiting: rule.endBadTickets(c, waiting)}
	for len(search.matches) == 0 && len(search.accepted) < len(search.waiting) && search.hasBudget() {
		search.accepted = nil
		search.addTickets(c.Rand.Perm(len(search.waiting)))
	}
	return search.matches
}

// endBadTickets cancels the tickets that make the rule panic on their own. It returns those that passed the check.
func (rule matchRule) endBadTickets(c *part.Context, waiting []encodedTicket) (good []encodedTicket) {
	for i, t := range waiting {
		if i-len(good) == maxEndedTickets {
			break
		}
		if _, caught := rule(waiting[i : i+1]); caught == nil {
			good = append(good, t)
			continue
		}

		for _, player := range t.Players {
			removeSeeker(c, player)
			pushToPlayer(c, player, "unmatched", part.NewMap().Text("topic", c.Me.Topic).Text("reason", "the game cannot match this wish"))
		}
	}
	return good
}

// matchSearch looks for a long list of tickets on which the rule works. Example: the rule panics when it compares a bad wish with any
// other. If the bad ticket is accepted first, no other one is. So each attempt adds the tickets in another order.
type matchSearch struct {
	rule          matchRule
	waiting       []encodedTicket
	accepted      []int   // indexes into waiting, sorted
	matches       []match // of the accepted tickets
	runs, tickets int
}

func (s *matchSearch) hasBudget() bool { return s.runs < maxSearchRuns && s.tickets < maxSearchTickets }

// addTickets accepts the candidates if the rule works with them. Otherwise it tries each half.
func (s *matchSearch) addTickets(candidates []int) {
	if !s.hasBudget() {
		return
	}

	trial := slices.Concat(s.accepted, candidates)
	slices.Sort(trial)
	s.runs++
	s.tickets += len(trial)

	tickets := make([]encodedTicket, len(trial))
	for i, index := range trial {
		tickets[i] = s.waiting[index]
	}

	matches, caught := s.rule(tickets)
	if caught == nil {
		s.accepted = trial
		s.matches = matches
	} else if half := len(candidates) / 2; half > 0 {
		s.addTickets(candidates[:half])
		s.addTickets(candidates[half:])
	}
}
