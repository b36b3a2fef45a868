package trivia

import (
	"math"
	"slices"
	"time"

	"gamed/game"
	"gamed/game/crowd"
)

// This file implements the finale: the finalists' player parts add their scores to the round "win", the room publishes a payout, and each
// winner's part pays itself.

// Credit is the payload of the message that pays a prize. It is executed exactly once.
type Credit struct {
	Amount int64 // 1 to 2⁵³
	Run    int64 // distinguishes the shows of one topic
}

// payout says which finalists of a run have won.
type payout struct {
	Run, Share int64
	Cutoff     int32 // the lowest score that wins
	IsApproved bool  // false only in a state that version 0.2 has stored during the approval
	Banned     banList
	Uncounted  crowd.Uncounted // these players have no share, because the prize was divided without them
	ClaimKey   string          `msgpack:",omitempty"` // the secret from which the winners' claim codes are derived

	// The islands store these for a hub that is restored; see lastPayout.
	Total    int64  `msgpack:",omitempty"`
	Division string `msgpack:",omitempty"`

	// After a recount, RecountCutoff replaces Cutoff, which is then unreachable. An island on version 0.2 takes no part in recounts, so it
	// must pay nobody.
	Recounts      int   `msgpack:",omitempty"`
	RecountCutoff int32 `msgpack:",omitempty"`
}

// covers reports whether a finalist was in the count that has divided the prize, and has enough points.
func (pay payout) covers(c *game.PlayerContext, p *contestant) bool {
	cutoff := pay.Cutoff
	if pay.Recounts > 0 {
		cutoff = pay.RecountCutoff
	}
	return p.Points >= cutoff && p.Recounts == pay.Recounts && !pay.Uncounted.Includes(c)
}

// maxUnpaid is the number of earlier runs whose unreached winners are still paid when they come back.
const maxUnpaid = 8

// settlement tracks a room's payouts until the winners have their prizes.
type settlement struct {
	Payouts   []payout      // of this run, and of earlier ones with winners that could not be reached
	HasUnpaid bool          // some winners of this run may not have their prize yet
	OwedSince time.Time     // when the room began polling for those prizes; zero if it is not polling
	Poll      time.Duration // the current interval
}

func (s *settlement) put(p payout) { s.Payouts = append(s.without(p.Run), p) }

func (s *settlement) without(run int64) []payout {
	return slices.DeleteFunc(slices.Clone(s.Payouts), func(p payout) bool { return p.Run == run })
}

// carryOver returns what the next run inherits from this one.
func (s *settlement) carryOver(run int64) settlement {
	unpaid := s.Payouts
	if !s.HasUnpaid {
		unpaid = s.without(run)
	}
	return settlement{Payouts: unpaid[max(0, len(unpaid)-maxUnpaid):]}
}

func (s *settlement) startPolling(c *game.RoomContext) {
	s.HasUnpaid = true
	s.OwedSince = c.Now()
	s.Poll = payoutPollMin
	c.After("poll", s.Poll)
}

func (s *settlement) pollAgain(c *game.RoomContext) {
	s.Poll = min(2*s.Poll, payoutPollMax)
	c.After("poll", s.Poll)
}

// winningScore returns the lowest score that wins.
func (r room) winningScore(b board) int32 {
	if r.Kind != Points {
		return 0
	}
	if placed := firstN(max(r.Places, 1), b.rankedEntries()); len(placed) > 0 {
		return max(1, placed[len(placed)-1].Points)
	}
	return math.MaxInt32
}

// determineWinners finds the winners on the leaderboard. It starts the payout, or waits for the host's approval if a prize needs it.
func (r *room) determineWinners(c *game.RoomContext, isApproved bool) {
	b, _ := boards(c).Get("")
	isExhausted := r.Kind == Points && b.isTruncated() && len(b.rankedEntries()) < max(r.Places, 1)
	if isExhausted && r.canRecount(c) { // the next winners are not among the best 100
		r.recountFinalists(c, isApproved)
		return
	}

	cutoff := r.winningScore(b)
	r.Winners = winners{Count: int64(b.Ranking.Above(cutoff - 1)), Uncounted: b.Uncounted.Players, Islands: r.countedIslands(c)}
	for _, s := range b.Best {
		switch {
		case s.Score < cutoff:
		case b.hides(s):
			r.Winners.Count--
		case len(r.Winners.Names) < 20:
			r.Winners.Names = append(r.Winners.Names, s.Player)
		}
	}

	r.AlreadyPaid = r.paidBeforeRestore(c, r.divisionKey(b))
	if r.Winners.Count > 0 {
		r.Winners.Share = max(r.Prize-r.AlreadyPaid, 0) / r.Winners.Count
	}
	mayGainWinners := r.LacksFinalists || r.Banned != "" || r.Recounts > 0 // the host may have removed the only winner by mistake
	if isApproved || r.Prize == 0 || r.Winners.Count == 0 && !mayGainWinners {
		if r.Winners.Share > 0 && b.lowestListedScore() >= cutoff {
			r.Winners.Unpaid = r.UnlistedErasures
		}
		r.startPayout(c, r.approvePayout(c, b, cutoff))
		return
	}

	r.enterPhase(c, approving)
	c.After("poll", r.approvalPollInterval())
}

func (r room) approvePayout(c *game.RoomContext, b board, cutoff int32) payout {
	p := payout{Run: r.Run, Share: r.Winners.Share, Cutoff: cutoff, IsApproved: true, Banned: r.Banned, Uncounted: b.Uncounted}
	p.Total = r.AlreadyPaid + p.Share*r.Winners.Count
	if r.AlreadyPaid == 0 {
		p.Division = r.divisionKey(b)
	} else {
		c.Log().Warn("the prize was awarded before the hub was restored, so only the rest is paid", "prize", r.Prize, "awarded", r.AlreadyPaid)
	}
	return p
}

func (r *room) startPayout(c *game.RoomContext, p payout) {
	p.ClaimKey = r.ClaimKey
	if r.Recounts > 0 {
		p.Recounts = r.Recounts
		p.RecountCutoff = p.Cutoff
		p.Cutoff = math.MaxInt32
	}
	r.settlement.put(p)
	r.enterPhase(c, paying)
	if p.Share > 0 || r.HasPages || r.HasExport {
		r.settlement.startPolling(c)
	} else {
		r.announceWinnersAndEnd(c)
	}
}

// roundKeepAlive is how often the room reads the count of unpaid prizes (the round "owed") while it waits for the host's approval.
// Otherwise the nodes would expire the round as unused.
const roundKeepAlive = time.Minute

// handleOwedPrizesTally receives the count of unpaid prizes, and announces the winners once all prizes have reached their accounts. It does
// not wait for winners on unresponsive partitions, and never longer than payoutTimeout. After the announcement it keeps polling, so that
// operators can see that prizes are outstanding.
func (r *room) handleOwedPrizesTally(c *game.RoomContext, t crowd.Tally) {
	if r.Phase == approving {
		r.recountOrKeepWaiting(c, t.Uncounted)
		return
	}

	isOwed := t.Uncounted.HasPartialCluster() || t.Slots[prizeSlot] > 0
	r.HasUnpaid = isOwed || t.Uncounted.Islands != r.Islands // a cluster that reconnects still needs the published payout
	if r.Phase == paying && (t.Slots[prizeSlot] <= 0 || c.Now().Sub(r.OwedSince) >= payoutTimeout) {
		r.Winners.Unpaid += max(t.Slots[prizeSlot], 0) + t.Slots[refusedSlot]
		r.announceWinnersAndEnd(c)
	}

	if isOwed {
		r.settlement.pollAgain(c)
	} else {
		r.OwedSince = time.Time{}
	}
}

func (r room) describeWait() (since time.Time, what string) {
	return r.OwedSince, "prizes to reach the winners' accounts"
}

func (r *room) announceWinnersAndEnd(c *game.RoomContext) {
	r.Winners.At = r.pushTimestamp(c)
	c.Broadcast(winnersPush, r.Winners)
	r.enterPhase(c, over)
}

// storeOutcome freezes the player's points and role, and promotes a surviving player to finalist.
func (p *contestant) storeOutcome(c *game.PlayerContext, s *standing) {
	sc := p.scoreBy(c, s, s.Keys)
	isIdle := len(p.Answers) == 0 && (!s.requiresFullAttendance() || p.isLockedOut(s)) // with enough lives an idle tab would win
	isExcusedTooOften := s.Kind != Points && sc.excused > maxExcused

	switch role := p.roleAt(sc); {
	case role != playing:
		p.Role = role
	case c.IsBanned() || c.IsErased():
		p.Role = banned
	case s.Phase > approving || isIdle || isExcusedTooOften:
		p.Role = watching
	case s.Phase == approving || !p.enterFinalCount(c, s, sc.points): // a later attempt or a recount may include the player
		return
	default:
		p.Role = finalist
		crowd.Add(c, roundName(p.Run, "owed"), prizeSlot, 1)
	}
	p.IsJudged = true
	p.Points = sc.points
}

// applyPayout pays a finalist who has won.
func (p *contestant) applyPayout(c *game.PlayerContext, payouts []payout, prizesTopic string) {
	i := slices.IndexFunc(payouts, func(pay payout) bool { return pay.Run == p.Run })
	if i < 0 || p.Role != finalist || !payouts[i].IsApproved {
		return
	}

	switch pay := payouts[i]; {
	case pay.Banned.contains(c.Player()):
		p.Role = banned
	case !pay.covers(c, p):
		p.Role = placed
	case c.IsErased(): // OnClose reports an erased player's share
		return
	case c.IsBanned():
		p.Role = banned
		c.Deliver(game.Address{Topic: c.Topic()}, withheldMessage, p.Run)
		return
	default:
		p.Role = winner
		if pay.ClaimKey != "" {
			p.Claim = claimCode(pay.ClaimKey, c.Player())
		}
		p.Prize = pay.Share
		if pay.Share > 0 {
			c.Deliver(game.Address{Player: c.Player(), Topic: prizesTopic}, creditMessage, Credit{Amount: pay.Share, Run: p.Run})
			return
		}
	}
	crowd.Add(c, roundName(p.Run, "owed"), prizeSlot, -1)
}

// onPrizeCredited is called when the account has the prize. A rejected prize is left to an operator, so that the show can end.
func (p *contestant) onPrizeCredited(c *game.PlayerContext, sent Credit, refused error) {
	if refused != nil {
		c.KeepDeadLetter()
		p.IsPrizeRejected = p.IsPrizeRejected || sent.Run == p.Run
		crowd.Add(c, roundName(sent.Run, "owed"), refusedSlot, 1)
	}
	crowd.Add(c, roundName(sent.Run, "owed"), prizeSlot, -1)
}

// onWithholdingReported settles a banned winner's prize only now, so that the announcement of the winners includes it as unpaid.
func (*contestant) onWithholdingReported(c *game.PlayerContext, run int64, _ error) {
	crowd.Add(c, roundName(run, "owed"), prizeSlot, -1)
}

// handleWithheldShare handles the message of a winner whom an operator has banned since the finalists were counted.
func (r *room) handleWithheldShare(c *game.RoomContext, run int64) error {
	c.Log().Warn("a banned winner's prize is withheld", "winner", c.From().Player, "run", run)
	if run == r.Run {
		r.reportUnpaidShare()
	}
	return nil
}

func (r *room) reportUnpaidShare() {
	if r.Winners.Share > 0 {
		r.Winners.Unpaid++
	}
}
