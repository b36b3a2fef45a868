package trivia

import (
	"cmp"
	"slices"
	"time"

	"gamed/game"
	"gamed/game/crowd"
)

// This file has what clients see of the room. The At fields hold the server's time, in Unix milliseconds, at which a client shows a push if
// its video is not delayed. They are sent only in shows with web pages or a video delay.

type asked struct {
	Q, Of   int
	Text    string
	Choices []string
	Left    time.Duration `msgpack:"closes_in_ms"`
	Picture string        `msgpack:",omitempty"`
	Alt     string        `msgpack:",omitempty"`
	IsPoll  bool          `msgpack:"poll,omitempty"`
	At      int64         `msgpack:",omitempty"`
}

type result struct {
	Q, Answer   int // the first correct choice; -1: there is none
	Counts      []int64
	Alive       int64
	Answers     []int         `msgpack:",omitempty"` // if several are correct
	Explanation string        `msgpack:",omitempty"`
	Uncounted   int           `msgpack:",omitempty"` // the number of members missing from Counts
	Stoppage    time.Duration `msgpack:"stoppage_ms,omitempty"`
	Islands     []string      `msgpack:",omitempty"` // the clusters that were counted, if there are several
	At          int64         `msgpack:",omitempty"`
}

type winners struct {
	Count, Share int64
	Names        []string
	Uncounted    int      `msgpack:",omitempty"`
	Islands      []string `msgpack:",omitempty"`
	Unpaid       int64    `msgpack:",omitempty"` // prizes that were withheld, rejected, or still in flight after payoutTimeout
	IsAborted    bool     `msgpack:"aborted,omitempty"`
	At           int64    `msgpack:",omitempty"`
}

// entry is a line of the leaderboard. Players with equal points have the same rank.
type entry struct {
	Rank         int
	Player, Nick string
	Points       int32
}

// stage is all that the audience may know now. A page needs nothing else to draw itself.
type stage struct {
	Run                int64 `msgpack:"opened_at"`
	At                 int64
	Title, Kind, Phase string
	Q, Of, Players     int
	Answered, Prize    int64
	Delay              time.Duration `msgpack:"delay_ms"`
	Lag                time.Duration `msgpack:"lag_ms,omitempty"` // on an island: add it to all times
	IsPaused           bool          `msgpack:"paused"`
	IsStopped          bool          `msgpack:"stopped,omitempty"` // the show is waiting because of a server fault
	IsPausedByStoppage bool          `msgpack:"paused_by_stoppage,omitempty"`
	Stoppage           time.Duration `msgpack:"stoppage_ms,omitempty"` // time added to the last question for outages
	IsManual           bool          `msgpack:"manual"`
	IsFlat             bool          `msgpack:"flat,omitempty"` // points do not depend on the time
	IsLocked           bool          `msgpack:"locked,omitempty"`
	IsFinishing        bool          `msgpack:"finishing,omitempty"`
	Reading            time.Duration `msgpack:"reading_ms,omitempty"` // the length of the reading phase
	Names              []namedPlayer `msgpack:",omitempty"`           // only in the reply to "stage": a push to all would be large
	PIN                string        `msgpack:"pin,omitempty"`
	Preload            string        `msgpack:",omitempty"`
	Entry              string        `msgpack:",omitempty"`
	Question           *asked        `msgpack:",omitempty"`
	ClosesAt           int64         `msgpack:",omitempty"`
	Result             *result       `msgpack:",omitempty"`
	Best               []entry       `msgpack:",omitempty"`
	Winners            *winners      `msgpack:",omitempty"`
	Style
}

// The names of the phases in the reply to "join", and in the event "stage".
var (
	phaseNames = [...]string{"lobby", "question", "question", "question", "result", "result", "result", "result", "over"}
	stageNames = [...]string{"lobby", "question", "reading", "counting", "result", "judging", "approval", "paying", "over"}
)

func (r room) pushTimestamp(c *game.RoomContext) int64 {
	if r.HasPages || r.Delay > 0 {
		return c.Now().UnixMilli()
	}
	return 0
}

func (r room) questionWithTimeLeft(c *game.RoomContext) asked {
	r.Asked.Left = max(r.openQuestion(c).Left, 0)
	return r.Asked
}

// refreshReplayedQuestion gives a reconnecting client the time that is left now. The question is still open if its push is the newest, or
// if it is the one asked last: only pushes of "stage" can follow it while it is open.
func (r room) refreshReplayedQuestion(c *game.RoomContext, old asked, isNewest bool) asked {
	if isNewest || old.At != 0 && old.At == r.Asked.At {
		return r.questionWithTimeLeft(c)
	}
	old.Left = 0
	return old
}

func (r room) refreshReplayedStage(c *game.RoomContext, old stage, _ bool) stage {
	old.Lag = crowd.Lag(c)
	if old.Question != nil {
		old.Question = new(r.refreshReplayedQuestion(c, *old.Question, false))
	}
	if round := r.openQuestion(c); round.IsOpen && old.Question != nil && old.Question.At == r.Asked.At {
		old.ClosesAt = c.Now().Add(round.Left).UnixMilli()
	}
	return old
}

func (r room) lastQuestionResult() result {
	out := r.Result
	out.Answer = -1
	if right := rightChoicesOfKey(r.Keys[out.Q-1]); len(right) == 1 {
		out.Answer = right[0]
	} else if len(right) > 1 {
		out.Answer = right[0]
		out.Answers = right
	}
	return out
}

func rightChoicesOfKey(key byte) (right []int) {
	for choice := range MaxChoices {
		if key&(1<<choice) != 0 {
			right = append(right, choice)
		}
	}
	return right
}

// hides reports whether a line belongs to a player who was removed or erased after the scores were collected.
func (b board) hides(s crowd.Scored) bool {
	return s.Player == withdrawnName || b.Banned.contains(s.Player)
}

func (b board) indexOf(player string) int {
	return slices.IndexFunc(b.Best, func(s crowd.Scored) bool { return s.Player == player })
}

// isTruncated reports whether more players have a score than Best lists.
func (b board) isTruncated() bool { return b.Ranking.Len() > len(b.Best) }

func (b board) lowestListedScore() int32 { return b.Best[len(b.Best)-1].Score }

func (b board) rankedEntries() (list []entry) {
	for i, s := range b.Best {
		if b.hides(s) {
			continue
		}
		e := entry{Rank: len(list) + 1, Player: s.Player, Nick: nickOf(s), Points: s.Score}
		if slices.Contains(b.Namesakes, i) {
			e.Nick += " " + playerTag(s.Player)
		}
		if n := len(list); n > 0 && list[n-1].Points == e.Points {
			e.Rank = list[n-1].Rank
		}
		list = append(list, e)
	}
	return list
}

// rankOfScore returns the rank of a score, and the number of ranked players.
func (b board) rankOfScore(score int32) (rank, of int) {
	rank = b.Ranking.Above(score) + 1
	of = b.Ranking.Len()
	for _, s := range b.Best {
		if b.hides(s) {
			of--
			if s.Score > score {
				rank--
			}
		}
	}
	return rank, max(rank, of)
}

func (r room) buildStage(c *game.RoomContext) stage {
	s := stage{
		Run: time.Unix(0, r.Run).UnixMilli(), At: c.Now().UnixMilli(), Title: r.Title, Kind: cmp.Or(r.Kind, Elimination),
		Phase: stageNames[r.Phase], Q: r.Q, Of: r.Of, Players: r.countPlayers(c), Answered: r.Answered, Prize: r.Prize,
		Delay: seconds(r.Delay), Lag: crowd.Lag(c), IsPaused: r.IsPaused, IsManual: r.IsManual, Entry: r.Entry,
		IsStopped: r.IsStopped && r.Phase < judging, IsPausedByStoppage: r.IsPausedByStoppage, Stoppage: r.Stoppages.ofQuestion(r.Asked.Q),
		IsLocked: r.IsLocked, IsFinishing: r.IsFinishing, PIN: r.PIN, IsFlat: r.hasFlatPoints(), Preload: r.preloadAddress(c),
		Style: r.Style,
	}

	switch r.Phase {
	case reading:
		s.Question = new(r.Asked)
		s.Reading = r.readingTime()
	case asking, ranking:
		round := r.openQuestion(c)
		s.Question = new(r.questionWithTimeLeft(c))
		s.ClosesAt = c.Now().Add(round.Left).UnixMilli()
		s.Stoppage = max(s.Stoppage, round.Stoppage)
		if !round.IsOpen { // closed in this branch, while the others may still be playing
			s.Phase = stageNames[ranking]
		}
	case showing:
		s.Question = new(r.questionWithTimeLeft(c))
		s.Result = new(r.lastQuestionResult())
		if !r.HidesLeaderboard {
			s.Best = r.Top
		}
	case over:
		s.Winners = &r.Winners
		s.Best = r.Top
	case lobby, judging, approving, paying:
	}
	return s
}

// readStage handles the stage event, with which the big screen follows a show without being a member. It needs the show's code, if there is
// one.
func (r room) readStage(c *game.RoomContext, in entryRequest) (stage, error) {
	_, shownAtJoin := splitMemberGroup(c)
	wanted := hashCode(r.Code)
	hasCode := wanted == "" || wanted == hashCode(in.Code) || wanted == shownAtJoin
	if !hasCode && !r.isLedBy(c.Player()) {
		return stage{}, errNeedsCode
	}

	s := r.buildStage(c)
	s.Names = r.Newest
	return s, nil
}

// broadcastStage pushes the stage. While the scores are collected, a page has nothing new to show.
func (r room) broadcastStage(c *game.RoomContext) {
	if r.HasPages && r.Phase != ranking {
		c.Broadcast(stagePush, r.buildStage(c))
	}
}

// view is what the room sends to the part of a player who joins.
type view struct {
	IsLate   bool `msgpack:",omitempty"` // the player came after the start and may only watch; see requiresFullAttendance
	Players  int
	Question *asked
	Stage    *stage `msgpack:",omitempty"`
	Offset   uint64
	Ticket   *ticket `msgpack:",omitempty"` // nil: an account without a code
}

func (r room) buildJoinView(c *game.RoomContext) view {
	lateRound, codeHash := splitMemberGroup(c)
	v := view{IsLate: lateRound == r.tallyRoundName("late"), Players: c.MemberCount(), Offset: c.Offset()}
	if codeHash != "" || c.IsGuest() {
		v.Ticket = &ticket{CodeHash: codeHash, IsGuest: c.IsGuest()}
	}
	if r.Phase == asking {
		v.Question = new(r.questionWithTimeLeft(c))
	}
	if r.HasPages {
		v.Stage = new(r.buildStage(c))
	}
	return v
}
