package crowd_test

import (
	"fmt"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/protocol"
)

// Each player's part counts its vote. The room gets only the sum, however many players there are.
func ExampleRound_Collect() {
	type ballot struct {
		Choice int `limit:"0..1"`
	}
	vote := func(hasVoted *bool, c *game.PlayerContext, in ballot) (game.None, error) {
		if *hasVoted || !crowd.Add(c, "tea", in.Choice, 1) {
			return game.None{}, game.Refuse(protocol.CodeTooLate, "you have voted, or the vote is over")
		}
		*hasVoted = true
		return game.None{}, nil
	}

	end := func(_ *game.None, c *game.RoomContext, _ game.None) (game.None, error) {
		crowd.RoundOf(c, "tea").Collect()
		return game.None{}, nil
	}
	announce := func(_ *game.None, c *game.RoomContext, sum crowd.Tally) { c.Broadcast("result", sum.Slots[:2]) }

	w := gametest.New(&testing.T{}, game.Game{
		Name:        "poll",
		PlayerParts: game.EndWithRoom,
		Player:      game.PlayerOf(game.On("vote", vote)),
		Room:        game.RoomOf(game.On("end", end, game.Role("host")), crowd.OnTally(announce)),
	})

	host := w.Player("host")
	host.OK("poll:", "join", nil)
	for i := range 5 {
		w.Player(fmt.Sprint("p", i)).OK("poll:", "vote", ballot{i % 2})
	}

	host.OK("poll:", "end", nil)
	fmt.Println(host.Push("result"))
	w.Player("late").Refused(protocol.CodeTooLate, "poll:", "vote", ballot{1})
	// Output: poll: result [3,2]
}

type poll struct{ Round string }
type voter struct{ Round string } // the last round in which the player has voted

func (p *poll) open(c *game.RoomContext, _ game.None) (game.None, error) {
	round := crowd.NewRound(c)
	round.Open(10 * time.Second)
	p.Round = round.Name()
	crowd.PublishStanding(c)
	return game.None{}, nil
}

type choice struct {
	Choice int `limit:"0..1"`
}

func (v *voter) vote(c *game.PlayerContext, in choice) (game.None, error) {
	round := crowd.ReadStanding[poll](c).Round
	if round == v.Round || !crowd.Add(c, round, in.Choice, 1) {
		return game.None{}, game.Refuse(protocol.CodeTooLate, "you have voted, or the poll has closed")
	}
	v.Round = round
	return game.None{}, nil
}

var polls = game.Game{
	Name:        "poll",
	PlayerParts: game.EndWithRoom,
	Player:      game.PlayerOf(game.On("vote", (*voter).vote, game.Members)),
	Room: game.RoomOf(
		game.On("open", (*poll).open, game.Role("host")),
		crowd.Standing(func(p poll, _ *game.RoomContext) poll { return p }),
		crowd.OnTally(func(_ *poll, c *game.RoomContext, t crowd.Tally) { c.Broadcast("result", t.Slots[:2]) }),
	),
}

// Two players play the poll of the package comment.
func Example() {
	w := gametest.New(&testing.T{}, polls)
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK("poll:tea", "join", nil)
	bob.OK("poll:tea", "join", nil)
	w.Player("host").OK("poll:tea", "open", nil)

	ann.OK("poll:tea", "vote", choice{Choice: 1})
	code, _ := ann.Call("poll:tea", "vote", choice{Choice: 1})
	fmt.Println(code)

	w.Advance(time.Minute)
	fmt.Println(bob.Push("result"))
	code, _ = bob.Call("poll:tea", "vote", choice{Choice: 0})
	fmt.Println(code)
	// Output:
	// too_late
	// poll:tea result [0,1]
	// too_late
}
