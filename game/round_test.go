package game_test

import (
	"fmt"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/internal/part"
	"gamed/protocol"
)

// poll is a room whose calls use the round that they name. Ann is its member.
type poll struct {
	scene
	tallies []string
	onTally func(*game.RoomContext, crowd.Tally)
}

func eachPoll(t *testing.T, test func(*testing.T, *poll)) {
	t.Helper()
	on := func(event string, f func(crowd.Round)) game.Handler[counter, *game.RoomContext] {
		return game.On(event, func(s *counter, c *game.RoomContext, name string) (string, error) {
			s.Count++
			round := crowd.RoundOf(c, name)
			if name == "" {
				round = crowd.NewRound(c)
			}
			f(round)
			return round.Name(), nil
		}, game.Anyone)
	}
	vote := func(_ *counter, c *game.PlayerContext, name string) (bool, error) {
		return crowd.Add(c, name, 0, 1), nil
	}

	for name, topics := range map[string]scene{"plain": {lead: "x:a", joined: "x:a"}, "branched": {lead: "x:a..1", joined: "x:a..1.0"}} {
		t.Run(name, func(t *testing.T) {
			p := &poll{scene: topics, onTally: func(*game.RoomContext, crowd.Tally) {}}
			p.World = gametest.New(t, p.gameOf(hookCase{player: playerHooks{game.On("vote", vote)}, room: roomHooks{
				on("open", func(r crowd.Round) { r.Open(time.Second) }),
				on("collect", crowd.Round.Collect),
				on("peek", crowd.Round.Peek),
				on("restart", func(r crowd.Round) {
					r.Collect()
					r.Open(time.Second)
				}),
				act("close", (*game.RoomContext).Close),
				crowd.OnTally(func(_ *counter, c *game.RoomContext, sum crowd.Tally) {
					p.tallies = append(p.tallies, fmt.Sprint(sum.Slots[0], sum.IsFinal))
					p.onTally(c, sum)
				}),
			}}))
			p.ann = p.Player("ann")
			p.ann.OK(p.joined, "join", nil)
			test(t, p)
		})
	}
}

// play opens a round, votes in it, and waits for its tally.
func (p *poll) play(name string) {
	round := p.ann.OK(p.lead, "open", name).Payload
	p.ann.OK(p.joined, "vote", round)
	p.Advance(2 * time.Second)
}

func (p *poll) wantTallies(t *testing.T, want string) {
	t.Helper()
	if got := fmt.Sprint(p.tallies); got != want {
		t.Errorf("tallies = %s, want %s", got, want)
	}
}

func (p *poll) wantPanics(t *testing.T, want int) {
	t.Helper()
	if got := p.Panics(); got != want {
		t.Errorf("panics = %d, want %d", got, want)
	}
}

func TestRound_NewRoundsCountSeparately(t *testing.T) {
	eachPoll(t, func(t *testing.T, p *poll) {
		p.play("")
		p.Crash(game.Address{Topic: p.lead})
		p.play("")
		p.wantTallies(t, "[1 true 1 true]")
	})
}

func TestRound_RejectsClosedName(t *testing.T) {
	eachPoll(t, func(t *testing.T, p *poll) {
		for i := range part.MaxUsedRounds + 1 {
			p.ann.OK(p.lead, "collect", fmt.Sprint(i))
			p.Advance(time.Second)
		}
		p.Crash(game.Address{Topic: p.lead})

		p.ann.OK(p.lead, "open", "0") // the list is bounded
		p.ann.Refused(protocol.CodeInternal, p.lead, "open", "1")
		p.ann.Refused(protocol.CodeInternal, p.lead, "collect", "1")
		p.wantPanics(t, 2)
	})
}

func TestRound_RejectsOpenName(t *testing.T) {
	eachPoll(t, func(t *testing.T, p *poll) {
		p.ann.OK(p.lead, "open", "1")
		p.ann.Refused(protocol.CodeInternal, p.lead, "open", "1")
		p.ann.Refused(protocol.CodeInternal, p.lead, "restart", "2")
		p.wantPanics(t, 2)
	})
}

func TestRound_RejectsNameInItsOnTally(t *testing.T) {
	eachPoll(t, func(t *testing.T, p *poll) {
		p.onTally = func(c *game.RoomContext, sum crowd.Tally) {
			if len(p.tallies) == 1 {
				crowd.RoundOf(c, sum.Round).Open(time.Hour)
			}
		}
		p.play("1")
		p.Advance(10 * time.Second)
		p.wantPanics(t, 1)
		p.wantTallies(t, "[1 true 1 true]") // the failed handler is retried
	})
}

func TestRound_NewRoomMayReuseName(t *testing.T) {
	eachPoll(t, func(t *testing.T, p *poll) {
		p.play("1")
		p.ann.OK(p.lead, "close", nil)
		p.Advance(10 * time.Second)
		p.ann.OK(p.joined, "join", nil)
		p.play("1")
		p.wantTallies(t, "[1 true 1 true]")
	})
}

func TestRound_NameIsOpaque(t *testing.T) {
	eachPoll(t, func(t *testing.T, p *poll) {
		const name = `.query 0 0 "e" gA`
		p.ann.OK(p.lead, "peek", name)
		p.play(name)
		p.wantTallies(t, "[0 false 1 true]")
	})
}

func TestRound_LeavesNoTimerAfterPeek(t *testing.T) {
	eachPoll(t, func(t *testing.T, p *poll) {
		p.ann.OK(p.lead, "open", "1")
		p.ann.OK(p.lead, "peek", "1")
		p.Advance(10 * time.Minute)
		if timers := p.Timers(game.Address{Topic: p.joined}); len(timers) > 0 {
			t.Errorf("timers after the round has closed = %q, want none", timers)
		}
	})
}
