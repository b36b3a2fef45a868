package trivia

import (
	"cmp"
	"slices"
	"time"

	"gamed/game"
)

// This file reads what version 0.1 has stored.

// contestantV1 has the fields that were removed from contestant.
type contestantV1 struct {
	Seq, Q, Choices, Judged, Excused, Ranked, AwaitedQ     int
	IsExcused, IsAtStake, IsLockedOut, IsRenamed, IsListed bool

	Phase    phase
	OpenedAt int64
	Span     time.Duration
	Chosen   []byte // by question: the choice + 1
	Sheet    *struct {
		HasExport bool `msgpack:"export"`
		Marks     []struct {
			Took time.Duration `msgpack:"ms"`
		}
		Points  int32
		Prize   int64
		Network string
	}
}

func (p *contestant) upgradeFromV1(_ *game.PlayerContext, old contestantV1) {
	p.IsJudged = old.Phase >= judging && p.Role != playing
	if p.Role == eliminated && !p.IsJudged {
		p.Role = playing
	}
	if old.Sheet != nil {
		p.IsExported = old.Sheet.HasExport
		p.Points = old.Sheet.Points
		p.Prize = old.Sheet.Prize
		p.Network = old.Sheet.Network
	}

	for i, chosen := range old.Chosen {
		a := answer{choice: int(chosen) - 1}
		if old.Sheet != nil && i < len(old.Sheet.Marks) {
			a.took = old.Sheet.Marks[i].Took
		}
		if chosen != 0 {
			p.Answers.set(i+1, len(old.Chosen), a)
		}
	}
}

// In version 0.1, ledger rooms stored the rows of a show's export. They keep these rows for "gamed store export" until they expire, a week
// after their show.
const ledgerPrefix = "ledger.."

type ledger struct{}

var ledgerRoom = game.RoomOf(game.OnJoin(refuseJoin[ledger]))

// upgradeFromV1 migrates the room's state. As a side effect, islands that still run version 0.1 cannot read the state, and so stay out of
// the show. That is intended, because they would ignore its queries.
func (r *room) upgradeFromV1(c *game.RoomContext, _ struct{ LacksRows bool }) {
	r.ShownKeys = slices.Clone(r.Keys)
	for _, q := range firstN(r.Q, r.listQuestions(c)) {
		r.Spans = append(r.Spans, cmp.Or(seconds(q.Seconds), r.Span)) // a branch does not have the table of questions
	}
	r.WasPlayedByV1 = r.Q > 0
}
