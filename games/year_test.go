package games

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/games/cards"
	"gamed/games/duel"
	"gamed/games/odds"
	"gamed/games/trivia"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// year plays one evening of the sample games on each day. The audience has a fixed size.
type year struct {
	*gametest.World
	t       *testing.T
	random  *rand.Rand
	day     int
	names   []string // the players' login names
	players []*gametest.Player
	prizes  int64 // total paid to players who have not been erased
}

// voteGame is the guide's vote, in a room that closes with its result.
func voteGame() game.Game {
	type state struct{ IsUsed bool }
	open := func(s *state, c *game.RoomContext, _ game.None) (game.None, error) {
		s.IsUsed = true
		crowd.RoundOf(c, "1").Open(10 * time.Second)
		return game.None{}, nil
	}
	vote := func(s *state, c *game.PlayerContext, _ game.None) (game.None, error) {
		if s.IsUsed || !crowd.Add(c, "1", 0, 1) {
			return game.None{}, errors.New("you have voted")
		}
		s.IsUsed = true
		return game.None{}, nil
	}
	counted := func(_ *state, c *game.RoomContext, t crowd.Tally) {
		c.Broadcast("votes", struct{ Count int64 }{t.Slots[0]})
		c.Close()
	}
	return game.Game{
		Name:        "vote",
		Room:        game.RoomOf(game.On("open", open), crowd.OnTally(counted)),
		Player:      game.PlayerOf(game.On("vote", vote, game.Members)),
		PlayerParts: game.EndWithRoom,
	}
}

func (y *year) everybody(topic, event, payload string) {
	y.t.Helper()
	for _, p := range y.players {
		p.OK(topic, event, gametest.JSON(payload))
	}

	switch y.random.IntN(30) {
	case 0:
		y.Restart()
	case 1, 2:
		y.Crash(game.Address{Topic: topic})
	case 3, 4:
		y.Crash(game.Address{Player: fmt.Sprint("p", y.random.IntN(len(y.players)))})
	}
}

func (y *year) vote(topic string) {
	y.everybody(topic, "join", "{}")
	y.players[0].OK(topic, "open", nil)
	y.everybody(topic, "vote", "{}")
	y.players[1].OK(topic, "leave", nil)
	y.Advance(15 * time.Second)
	if got := y.players[0].Push("votes").Int("count"); got != int64(len(y.players)) {
		y.t.Fatalf("day %d: %s has counted %d votes, want %d", y.day, topic, got, len(y.players))
	}
}

func (y *year) show(topic string) {
	question := trivia.Question{Text: "?", Choices: []string{"a", "b"}, Seconds: 2}
	show := trivia.Show{Prize: 100, Questions: []trivia.Question{question}, HasExport: true, HasPages: true}
	y.Player("host").OK(topic, "open", show.Payload())
	y.everybody(topic, "join", "{}")
	y.Player("host").OK(topic, "start", nil)
	y.everybody(topic, "answer", `{"q":1,"choice":0}`)
	y.Advance(10 * time.Second)
	y.prizes += show.Prize
}

func (y *year) bet() {
	topic := fmt.Sprint("odds:", y.day)
	y.Player("host").OK(topic, "event", odds.Event{Seq: 1, Kind: "clock"})
	y.everybody(topic, "join", "{}")
	y.everybody(topic, "bet", `{"outcome":1,"stake":5,"version":1}`)
	y.everybody(topic, "leave", "{}")
	y.Player("host").OK(topic, "event", odds.Event{Seq: 2, Kind: "end"})
}

// abandonMatches starts games of cards and a duel, which the players leave.
func (y *year) abandonMatches() {
	y.everybody(cards.Lobby, "queue", `{"stake":10}`)
	y.Advance(45 * time.Second)
	for _, p := range y.players {
		table := p.Push("matched").Text("topic")
		p.Call(table, "join", nil) // the seat may have expired
		p.Call(table, "wallet", nil)
	}

	if y.day%7 != 0 { // a daily duel's ticks would take most of the test's time
		return
	}
	topic := y.players[0].OK(duel.Lobby, "find", nil).Text("topic")
	y.players[0].OK(topic, "join", nil)
	y.players[0].OK(topic, "leave", nil)
}

func (y *year) balance(p *gametest.Player) int64 { return p.OK("bank:", "balance", nil).Int("balance") }

// linkOrErase links a player to an account, or erases one who is linked. That player starts again as a guest. The first two stay all year.
func (y *year) linkOrErase() {
	i := 2 + y.random.IntN(len(y.players)-2)
	guest := fmt.Sprint("p", i)
	var code protocol.Code
	if y.names[i] == guest {
		y.names[i] = fmt.Sprint("account", i)
		code = y.Link(guest, y.names[i])
	} else {
		y.prizes -= y.balance(y.players[i])
		code = y.Erase(y.names[i])
		y.names[i] = guest
		y.players[i] = y.Player(guest) // if the account logged in again, it could not be linked
	}
	if code != protocol.CodeOK {
		y.t.Fatalf("day %d: linking or erasing %s = %s, want ok", y.day, guest, code)
	}
}

func (y *year) playDay() {
	y.players = nil
	var coins int64
	for _, name := range y.names {
		y.players = append(y.players, y.Player(name))
		coins += y.balance(y.Player(name))
	}
	if coins != y.prizes {
		y.t.Fatalf("day %d: the players have %d coins, want %d", y.day, coins, y.prizes)
	}

	y.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Fate(max(y.random.IntN(40)-35, 0)) })
	y.vote("vote:ABCD")
	y.vote(fmt.Sprint("vote:", y.day))
	y.show(fmt.Sprint("trivia:", y.day*(y.day%2)))
	y.bet()
	y.everybody(fmt.Sprint("chat:", y.day), "join", "{}")
	y.everybody(fmt.Sprint("chat:", y.day), "say", `{"text":"hello"}`)
	y.Faults(nil)
	y.abandonMatches()
	if y.day%5 == 0 {
		y.linkOrErase()
	}

	for _, p := range append(y.players, y.Player("host")) {
		p.End()
		p.Pushes()
	}
	y.Advance(24 * time.Hour)
}

func TestYear_NoLockOutAndNoGrowth(t *testing.T) {
	y := &year{World: gametest.New(t, With(voteGame())...), t: t, random: rand.New(rand.NewPCG(tier.Seed(t), 1)),
		names: []string{"p0", "p1", "p2", "p3"}}
	const period = 73
	var entities, bytes [5]int // the peaks of each period
	for y.day = range period * len(bytes) {
		y.playDay()
		e, b := y.Footprint()
		entities[y.day/period] = max(entities[y.day/period], e)
		bytes[y.day/period] = max(bytes[y.day/period], b)
	}

	t.Logf("peaks in each %d days: %v entities, %v bytes", period, entities, bytes)
	if entities[4] > entities[2]+2 || bytes[4] > bytes[2]*21/20 {
		t.Error("the state still grows in the second half of the year")
	}
}
