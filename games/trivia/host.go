package trivia

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"time"

	"gamed/game"
	"gamed/protocol"
)

// This file has the host's events. They need only a token with the role host, and everything that they change is in the room. So a host
// can go on from any device.

// maxUnpaid is the number of earlier runs whose unreached winners are still paid when they come back.
const maxUnpaid = 8

// step is the payload of an event that depends on where the show is. With Q, a second press on a slow line cannot skip a question.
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
	if r.isRunning() {
		return out, game.Refuse(protocol.CodeConflict, "a show is under way")
	}
	if !r.HasUnpaid {
		r.deleteCurrentPayout()
	}

	*r = room{
		Run: max(r.Run+1, c.Now().UnixNano()), Title: show.Title, Rules: show.Rules, Of: len(show.Questions),
		Prize: show.Prize, Pause: seconds(show.Pause), Payouts: r.Payouts[max(0, len(r.Payouts)-maxUnpaid):],
	}
	for i, q := range show.Questions {
		questions(c).Put(strconv.Itoa(i+1), q)
	}

	boards(c).Delete("")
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
	r.askNextQuestion(c)
	return none, nil
}

// includeConnectedIslands gives the islands that were lost in an earlier show, or in the lobby, a new chance.
func includeConnectedIslands(c *game.RoomContext) {
	for _, island := range c.Islands() {
		if island.IsConnected(c.Now()) {
			c.CountIsland(island.Name, true)
		}
	}
}

// excludeIsland lets the show go on without an island. If half of them cannot be reached, the show waits for that.
func (*room) excludeIsland(c *game.RoomContext, in struct{ Island string }) (none game.None, _ error) {
	if !c.CountIsland(in.Island, false) {
		return none, game.Refuse(protocol.CodeNotFound, "the show has no island %.70q", in.Island)
	}
	return none, nil
}

func (r *room) advanceShow(c *game.RoomContext, in step) (none game.None, err error) {
	if err = r.requireQuestionAndPhase(in, showing, "next follows a result"); err == nil {
		r.askNextOrCountFinalists(c)
	}
	return none, err
}

// pauseShow holds the show at the next result. An open question keeps its time: a stopped clock would let players look the answer up.
func (r *room) pauseShow(c *game.RoomContext, _ game.None) (game.None, error) {
	return r.setPaused(c, true)
}

func (r *room) resumeShow(c *game.RoomContext, _ game.None) (game.None, error) {
	return r.setPaused(c, false)
}

func (r *room) setPaused(c *game.RoomContext, isPaused bool) (none game.None, _ error) {
	if r.Phase == lobby || r.Phase >= judging {
		return none, game.Refuse(protocol.CodeConflict, "no question is being played")
	}
	r.IsPaused = isPaused
	c.Cancel("next")
	r.scheduleNextQuestion(c)
	r.broadcastStage(c)
	return none, nil
}

// closeQuestionEarly ends the open question now. Players with a late video may answer until they see that.
func (r *room) closeQuestionEarly(c *game.RoomContext, in step) (none game.None, err error) {
	if err = r.requireQuestionAndPhase(in, asking, "no question is open"); err != nil || c.Now().After(r.Closes) {
		return none, err
	} else if r.IsSpreading && hasBranches(c) && r.Key != 0 { // an island would get the question and its end at once
		return none, game.Refuse(protocol.CodeBusy, "not all players have the question yet")
	}

	r.Closes = c.Now()
	r.IsSpreading = false
	r.Spread = 0
	r.IsClosedEarly = true
	r.enterPhase(c, asking)
	r.scheduleQuestionClose(c, closeGrace)
	return none, nil
}

// skipQuestion voids and closes question Q if it is open, and leaves it out if it comes next.
func (r *room) skipQuestion(c *game.RoomContext, in struct{ Q int }) (none game.None, err error) {
	if r.Phase == asking && in.Q == r.Q {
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

// correctAnswerKey replaces the right choices of a question, and all players are scored again. An elimination can only correct its last
// result: the players that an earlier one put out have not answered since.
func (r *room) correctAnswerKey(c *game.RoomContext, in correction) (none game.None, err error) {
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

// banPlayer takes a player out of this run.
func (r *room) banPlayer(c *game.RoomContext, in struct{ Player string }) (none game.None, _ error) {
	switch {
	case !protocol.ValidPlayer(in.Player):
		return none, fmt.Errorf("player %.70q: want the name from the leaderboard or the export, not the nickname", in.Player)
	case r.Run == 0 || r.Phase >= paying:
		return none, game.Refuse(protocol.CodeConflict, "there is no show, or its prize has been paid")
	case r.Banned.contains(in.Player):
		return none, nil
	case r.Phase == ranking || r.Phase == judging: // some nodes may have counted the player already
		return none, game.Refuse(protocol.CodeBusy, "the scores are being counted")
	case len(r.Banned.names()) == maxBans:
		return none, game.Refuse(protocol.CodeConflict, "a show can ban %d players", maxBans)
	}

	r.Banned += banList(in.Player + " ")
	switch r.Phase {
	case showing:
		r.startRanking(c)
	case approving:
		b, _ := boards(c).Get("")
		b.Banned = r.Banned
		r.saveLeaderboard(c, b)
		r.determineWinners(c, false)
	case lobby, asking, counting, ranking, judging, paying, over:
		r.enterPhase(c, r.Phase)
	}
	return none, nil
}

type approval struct {
	Prize int64 `msgpack:",optional" limit:"0..9007199254740992"` // if given, it replaces the show's: the share may be too small
}

func (r *room) approveWinners(c *game.RoomContext, in approval) (none game.None, err error) {
	if err = r.requireQuestionAndPhase(step{}, approving, "no winners wait for approval"); err != nil {
		return none, err
	}
	r.Prize = cmp.Or(in.Prize, r.Prize)
	r.determineWinners(c, true)
	return none, nil
}

// abortShow ends the show without winners.
func (r *room) abortShow(c *game.RoomContext, _ game.None) (none game.None, _ error) {
	if r.Run == 0 || r.Phase >= paying {
		return none, game.Refuse(protocol.CodeConflict, "there is no show, or its prize has been paid")
	}
	c.Cancel("close")
	c.Cancel("next")
	r.Winners = winners{IsAborted: true}
	r.Top = nil
	r.IsPaused = false
	r.startPayout(c, payout{Run: r.Run, Cutoff: math.MaxInt32, IsApproved: true})
	return none, nil
}

// status is the stage with what only the host may know.
type status struct {
	Stage     stage
	Right     []int     // of the question asked last
	Next      *Question `msgpack:",omitempty"`
	Best      []entry
	Banned    []string
	Winners   winners  // before the approval: as they would be
	HasExport bool     `msgpack:"export"`
	Islands   []island `msgpack:",omitempty"` // with branches: the hub, and then the others
}

type island struct {
	Name        string
	Players     int
	Delay       time.Duration `msgpack:"delay_ms"`
	IsConnected bool          `msgpack:"connected"`
	IsCounted   bool          `msgpack:"counted"`
}

func (r room) readHostStatus(c *game.RoomContext, _ game.None) (status, error) {
	b, _ := boards(c).Get("")
	b.Banned = r.Banned
	s := status{
		Stage:     r.buildStage(c),
		Right:     rightChoicesOfKey(r.Key),
		Next:      nil,
		Best:      b.rankedEntries(),
		Banned:    r.Banned.names(),
		Winners:   r.Winners,
		HasExport: r.HasExport,
		Islands:   nil,
	}

	for _, i := range c.Islands() {
		s.Islands = append(s.Islands, island{
			Name:        i.Name,
			Players:     i.Players,
			Delay:       i.Delay,
			IsConnected: i.IsConnected(c.Now()),
			IsCounted:   i.IsCounted,
		})
	}

	if r.Q < r.Of && r.Phase < judging {
		next, _ := questions(c).Get(strconv.Itoa(r.Q + 1))
		s.Next = &next
	}
	return s, nil
}
