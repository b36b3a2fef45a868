package trivia

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// This file implements the host's events. They need a token with the role host and the name of one of the show's hosts. Everything that
// they change is in the room, so a host can continue from any device.

// step is the payload of a host's event that applies to the current question. If Q is set, it must be that question's number. So a host who
// presses a button twice on a slow connection cannot skip a question.
type step struct{ Q *int }

func (r room) requireQuestionAndPhase(in step, p phase, refusal string) error {
	if in.Q != nil && *in.Q != r.Q {
		return game.Refuse(protocol.CodeConflict, "the show is at question %d now", r.Q)
	} else if r.Phase != p {
		return game.Refuse(protocol.CodeConflict, "%s", refusal)
	}
	return nil
}

func (r *room) openShow(c *game.RoomContext, in game.Payload) (out struct{ Questions int }, err error) {
	show, err := ReadShow(in)
	if err != nil {
		return out, err
	}
	if r.Owner != "" && r.Owner != c.Player() { // only the owner chooses the hosts
		show.Hosts = r.Hosts
	}
	c.Audit("prize %d, entry %s, further hosts %v", show.Prize, cmp.Or(show.Entry, Anybody), show.Hosts)
	if err := c.CheckPrize(show.Prize); err != nil {
		return out, err
	}
	if r.isRunning() {
		return out, game.Refuse(protocol.CodeConflict, "a show is under way")
	}

	*r = room{
		Run: max(r.Run+1, crowd.ReportedPayout(c).Number+1, c.Now().UnixNano()), Title: show.Title, Rules: show.Rules, Of: len(show.Questions),
		Prize: show.Prize, Pause: seconds(show.Pause), settlement: r.carryOver(r.Run),
		IsStopped: r.IsStopped, Owner: cmp.Or(r.Owner, c.Player()), Access: show.Access, Pace: show.Pace, Style: show.Style,
		GivenUpBefore: crowd.CountDisplaced(c).GivenUp,
	}
	c.ExpireAfter(0) // cancels the expiry that expireIfUnopened has set
	c.Cancel("next") // cancels a start that waits for the end of an outage
	show.shuffleQuestions(c.Rand())
	for i, q := range show.Questions {
		questions(c).Put(strconv.Itoa(i+1), q)
	}

	rememberSettings(c, show)
	keepPictures(c, show)
	boards(c).Delete("")
	if crowd.Mirrored[board](c).Run != 0 { // an erasure would no longer find the names in it
		crowd.Mirror(c, board{})
	}
	r.openLobby(c)
	includeConnectedIslands(c)
	r.enterPhase(c, lobby)
	out.Questions = r.Of
	return out, nil
}

func (r *room) startShow(c *game.RoomContext, _ game.None) (none game.None, _ error) {
	if r.Phase != lobby || r.Run == 0 {
		return none, game.Refuse(protocol.CodeConflict, "there is no show in the lobby: open one")
	}
	includeConnectedIslands(c)
	r.goOnWhenClockRuns(c)
	return none, nil
}

// includeConnectedIslands includes all connected clusters in the tallies again, even those that were excluded in an earlier show or before
// the start.
func includeConnectedIslands(c *game.RoomContext) {
	for _, island := range crowd.Islands(c) {
		if island.IsConnected(c.Now()) {
			crowd.SetCounted(c, island.Name, true)
		}
	}
}

// excludeIsland lets the show continue without one of its islands. An unreachable island normally times out. But if half of them or more
// are unreachable, none does, and the show waits until they return or the host excludes them.
func (r *room) excludeIsland(c *game.RoomContext, in struct{ Island string }) (none game.None, _ error) {
	if !crowd.SetCounted(c, in.Island, false) {
		return none, game.Refuse(protocol.CodeNotFound, "the show has no island %.70q that it could give up", in.Island)
	}
	r.noteExcludedIsland(c, in.Island)
	return none, nil
}

func (r *room) advanceShow(c *game.RoomContext, in step) (none game.None, err error) {
	isAnnounced := len(r.ShownKeys) >= r.Result.Q
	if isAnnounced && r.requireQuestionAndPhase(in, ranking, "") == nil { // a ban, an unban or a correction came just before
		r.IsNextDue = true
		return none, nil
	}
	if err = r.requireQuestionAndPhase(in, showing, "next follows a result"); err == nil {
		r.goOnWhenClockRuns(c)
	}
	return none, err
}

// closeQuestionEarly ends the open question now. Players whose video stream lags may still answer for the length of that delay.
func (r *room) closeQuestionEarly(c *game.RoomContext, in step) (none game.None, err error) {
	if r.requireQuestionAndPhase(in, reading, "") == nil { // nobody could answer, so it must not count
		c.Cancel("next")
		r.Key = 0
		r.startAnswering(c)
	}

	round := r.openQuestion(c)
	left := round.Left
	if r.IsStopped && r.Key != 0 { // players whom an outage has disconnected get as much time as the others have had
		left -= round.Stoppage
	}
	if err = r.requireQuestionAndPhase(in, asking, "no question is open"); err != nil || left <= 0 {
		return none, err
	}

	r.OpenFor -= left
	r.SkipsGrace = r.SkipsGrace || r.Key == 0 && !r.Asked.IsPoll
	crowd.RoundOf(c, r.questionRoundName()).Shorten(r.OpenFor + r.extraTime())
	r.broadcastStage(c)
	return none, nil
}

// skipQuestion voids and closes question Q if it is open, and skips it if it comes next.
func (r *room) skipQuestion(c *game.RoomContext, in struct{ Q int }) (none game.None, err error) {
	if r.IsOverdue && in.Q == r.Q {
		r.voidWithoutCount(c)
		return none, nil
	}
	if (r.Phase == asking || r.Phase == reading) && in.Q == r.Q {
		r.Key = 0
		return r.closeQuestionEarly(c, step{})
	}
	if isNext := r.Phase == showing && in.Q == r.Q+1; !isNext || in.Q > r.Of {
		return none, game.Refuse(protocol.CodeConflict, "question %d is neither open nor the next", in.Q)
	}

	r.Q++
	r.Keys = append(r.Keys, 0)
	r.enterPhase(c, showing)
	return none, nil
}

type correction struct {
	Q       int
	Answers []int // none: the question is void
}

// correctAnswerKey replaces the correct choices of a question, and all players are scored again. In an elimination show only the last
// result can be corrected: the players that an earlier result eliminated have not answered the questions since.
func (r *room) correctAnswerKey(c *game.RoomContext, in correction) (none game.None, err error) {
	c.Audit("question %d", in.Q)
	if err = r.requireQuestionAndPhase(step{}, showing, "correct follows a result"); err != nil {
		return none, err
	}

	if in.Q < 1 || in.Q > len(r.Keys) {
		return none, fmt.Errorf("q: question %d has no result", in.Q)
	} else if r.Kind != Points && in.Q != r.Result.Q {
		return none, game.Refuse(protocol.CodeTooLate, "an elimination can only correct its last result")
	}

	q, _ := questions(c).Get(strconv.Itoa(in.Q))
	if r.Keys[in.Q-1], err = answerKeyOf(in.Answers, len(q.Choices)); err == nil {
		r.startRanking(c)
	}
	return none, err
}

// banPlayer removes a player from this run.
func (r *room) banPlayer(c *game.RoomContext, in struct{ Player string }) (none game.None, _ error) {
	c.Audit("player %.64s", in.Player)
	switch err := cmp.Or(checkPlayerName(in.Player), r.requireChangeablePlayers()); {
	case r.Phase < paying && r.Banned.contains(in.Player):
		return none, nil
	case err != nil:
		return none, err
	case len(r.Banned.names()) == maxBans:
		return none, game.Refuse(protocol.CodeConflict, "a show can ban %d players", maxBans)
	}

	r.Banned += banList(in.Player + " ")
	r.publishBans(c)
	return none, nil
}

// unbanPlayer lets a removed player back in, with the answers from before the removal.
func (r *room) unbanPlayer(c *game.RoomContext, in struct{ Player string }) (none game.None, _ error) {
	c.Audit("player %.64s", in.Player)
	err := checkPlayerName(in.Player)
	if r.Phase != ranking { // the ban itself starts a ranking, which publishBans restarts
		err = cmp.Or(err, r.requireChangeablePlayers())
	}
	if err != nil || !r.Banned.contains(in.Player) {
		return none, err
	}

	b, _ := boards(c).Get("")
	needsRecount := r.Phase == approving && b.indexOf(in.Player) < 0
	if needsRecount && !r.canRecount(c) {
		return none, game.Refuse(protocol.CodeConflict, "the finalists cannot be counted again while an island is missing")
	}

	r.Banned = r.Banned.without(in.Player)
	if needsRecount {
		r.recountFinalists(c, false)
	} else {
		r.publishBans(c)
	}
	return none, nil
}

// publishBans sends the changed ban list to the player parts, and updates the ranks or the winners.
func (r *room) publishBans(c *game.RoomContext) {
	r.refreshNames(c)
	switch r.Phase {
	case ranking, showing:
		r.startRanking(c)
	case approving:
		b, _ := boards(c).Get("")
		b.Banned = r.Banned
		r.saveLeaderboard(c, b)
		r.determineWinners(c, false)
	case lobby, reading, asking, judging, paying, over:
		r.enterPhase(c, r.Phase)
	}
}

type approval struct {
	Prize int64 `msgpack:",optional" limit:"0..9007199254740992"` // if given, it replaces the show's: the share may be too small
}

func (r *room) approveWinners(c *game.RoomContext, in approval) (none game.None, err error) {
	if r.Phase == judging && r.Recounts > 0 || r.Phase == approving && len(r.returnedIslands(c)) > 0 {
		return none, game.Refuse(protocol.CodeBusy, "the finalists are being counted again")
	}
	if err = r.requireQuestionAndPhase(step{}, approving, "no winners wait for approval"); err != nil {
		return none, err
	}
	r.Prize = cmp.Or(in.Prize, r.Prize)
	c.Audit("prize %d for %d winners", r.Prize, r.Winners.Count)
	if err := c.CheckPrize(r.Prize); err != nil {
		return none, err
	}
	if r.UnlistedErasures > 0 && r.canRecount(c) {
		r.recountFinalists(c, true)
	} else {
		r.determineWinners(c, true)
	}
	return none, nil
}

// abortShow ends the show without winners.
func (r *room) abortShow(c *game.RoomContext, _ game.None) (none game.None, _ error) {
	if r.Run == 0 || r.Phase >= paying {
		return none, game.Refuse(protocol.CodeConflict, "there is no show, or its prize has been paid")
	}
	crowd.RoundOf(c, r.questionRoundName()).Shorten(0)
	r.endOverdue(c)
	c.Cancel("next")
	r.applyEarlyErasures(c, &board{})
	r.Winners = winners{IsAborted: true}
	r.Top = nil
	r.pauseState.setByHost(false)
	r.startPayout(c, payout{Run: r.Run, Cutoff: math.MaxInt32, IsApproved: true})
	return none, nil
}

// status is the host's view of the show: the stage, which the audience sees too, and what only the host may know.
type status struct {
	Stage     stage
	Right     []int     // of the question asked last
	Next      *Question `msgpack:",omitempty"`
	Best      []entry
	Banned    []string
	Winners   winners   // before the approval: as they would be
	HasExport bool      `msgpack:"export"`
	Stoppages durations `msgpack:"stoppages_ms,omitempty"` // by question
	Returning int       `msgpack:",omitempty"`             // players for whom the show waits after an outage
	GivenUp   int       `msgpack:",omitempty"`             // players who did not return in time
	Islands   []island  `msgpack:",omitempty"`             // with branches: this cluster, then the others

	AlreadyPaid     int64           `msgpack:",omitempty"` // the part of the prize that was awarded before the hub was restored
	Code            string          `msgpack:",omitempty"`
	SharedAddresses []sharedAddress `msgpack:",omitempty"` // during the approval
	Names           []namedPlayer   `msgpack:",omitempty"` // the newest 100, the newest first
	Unavailable     []string        `msgpack:",omitempty"` // what a show with branches cannot report now: "names", "removals"
	Claims          []namedPlayer   `msgpack:",omitempty"` // when the show is over
}

type island struct {
	Name        string
	Players     int
	Delay       time.Duration `msgpack:"delay_ms"`
	IsConnected bool          `msgpack:"connected"`
	IsCounted   bool          `msgpack:"counted"`
}

func (r room) readHostStatus(c *game.RoomContext, _ game.None) (status, error) {
	if err := r.checkHost(c); err != nil {
		return status{}, err
	}

	b, _ := boards(c).Get("")
	b.Banned = r.Banned
	s := status{
		Stage:           r.buildStage(c),
		Right:           rightChoicesOfKey(r.Key),
		Next:            nil,
		Best:            b.rankedEntries(),
		Banned:          r.Banned.names(),
		Winners:         r.Winners,
		HasExport:       r.HasExport,
		Stoppages:       nil,
		Returning:       crowd.CountDisplaced(c).Returning,
		GivenUp:         max(crowd.CountDisplaced(c).GivenUp-r.GivenUpBefore, 0),
		Islands:         nil,
		AlreadyPaid:     r.AlreadyPaid,
		Code:            r.Code,
		SharedAddresses: nil,
		Unavailable:     r.listUnavailable(c),
		Claims:          r.listClaims(b),
	}
	if r.listsNames(c) {
		s.Names, _ = newestNames(c).Get("")
	}
	if r.Phase == approving {
		s.SharedAddresses = b.findSharedAddresses(r.winningScore(b))
	}

	for q := 1; q <= len(r.Keys) && len(r.Stoppages) > 0; q++ {
		s.Stoppages = append(s.Stoppages, r.Stoppages.ofQuestion(q))
	}

	for _, i := range crowd.Islands(c) {
		s.Islands = append(s.Islands, island{
			Name:        i.Name,
			Players:     i.Players,
			Delay:       i.Delay,
			IsConnected: i.IsConnected(c.Now()),
			IsCounted:   i.IsCounted,
		})
	}

	if r.hasNextQuestion() {
		next, _ := questions(c).Get(strconv.Itoa(r.Q + 1))
		s.Next = &next
	}
	return s, nil
}
