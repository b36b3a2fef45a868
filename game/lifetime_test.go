package game_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/protocol"
)

// party is a vote whose room can close. A voter's OnClose reports the part's count.
type party struct {
	*gametest.World
	closed map[string]int // by player
	result int64
}

func newParty(t *testing.T, lifetime game.PartLifetime) *party {
	p := &party{closed: map[string]int{}}
	p.World = gametest.New(t, p.game(lifetime))
	return p
}

func (p *party) game(lifetime game.PartLifetime) game.Game {
	vote := func(s *counter, c *game.PlayerContext, _ game.None) (none game.None, _ error) {
		if s.Count > 0 || !crowd.Add(c, "1", 0, 1) {
			return none, game.Refuse(protocol.CodeTooLate, "you have voted")
		}
		s.Count++
		return none, nil
	}

	return crowd.Branched(game.Game{
		Name: "x",
		Room: game.RoomOf(
			act("open", func(c *game.RoomContext) { crowd.RoundOf(c, "1").Open(time.Second) }),
			act("poll", func(c *game.RoomContext) { crowd.RoundOf(c, "1").Open(30 * time.Second) }),
			act("sms", func(c *game.RoomContext) { c.Deliver(game.Address{Player: "ann", Topic: c.Topic()}, "sms", nil) }),
			act("end", func(c *game.RoomContext) {
				c.Broadcast("over", nil)
				c.Close()
			}),
			act("pay", func(c *game.RoomContext) {
				c.Deliver(game.Address{Player: "ann", Topic: c.Topic()}, news, counter{Count: 10})
			}),
			crowd.OnTally(func(_ *counter, _ *game.RoomContext, t crowd.Tally) { p.result = t.Slots[0] }),
			game.View(func(s counter, _ *game.RoomContext) counter { return s }),
			game.Sync(func(s counter, _ *game.RoomContext) counter { return s }),
		),
		PlayerParts: lifetime,
		Player: game.PlayerOf(
			game.On("vote", vote),
			game.OnDeliver("sms", func(s *counter, c *game.PlayerContext, in game.None) error {
				_, err := vote(s, c, in)
				return err
			}),
			act("note", func(*game.PlayerContext) {}),
			game.OnDeliver(news, func(s *counter, _ *game.PlayerContext, in counter) error {
				s.Count += in.Count
				return nil
			}),
			game.OnClose(func(s *counter, c *game.PlayerContext) { p.closed[c.Player()] += s.Count }),
		),
	})
}

func (p *party) calls(player, topic string, events ...string) {
	for _, event := range events {
		p.Player(player).OK(topic, event, nil)
	}
}

func (p *party) wantClosed(t *testing.T, when string, want int) {
	t.Helper()
	if p.closed["ann"] != want {
		t.Errorf("%s, ann's closed parts have the count %d, want %d", when, p.closed["ann"], want)
	}
}

func TestRoomLifetime_ReusedIDIsNewRoom(t *testing.T) {
	for lead, joined := range map[string]string{"x:a": "x:a", "x:a..1": "x:a..1.0"} {
		p := newParty(t, game.EndWithRoom)
		for _, voters := range [][]string{{"ann", "bob", "cat"}, {"ann", "bob"}, {"dan"}} {
			p.calls("host", lead, "open")
			for _, name := range voters {
				p.calls(name, joined, "join", "vote")
			}
			p.calls(voters[0], joined, "leave")
			p.Restart()
			p.Advance(5 * time.Second)
			if p.result != int64(len(voters)) {
				t.Errorf("%s: result = %d, want the votes of %v", lead, p.result, voters)
			}
			p.calls("host", lead, "end")
		}
	}
}

func TestRoomLifetime_NonMemberVotesInCurrentRoom(t *testing.T) {
	p := newParty(t, game.OutliveRoom)
	p.Player("ann").Refused(protocol.CodeTooLate, "x:a", "vote", nil)
	p.calls("ann", "x:a", "join", "leave", "end", "open", "vote")
	p.Advance(5 * time.Second)
	if p.result != 1 {
		t.Errorf("result = %d, want 1", p.result)
	}
}

func TestPlayerParts_WhenTheyEnd(t *testing.T) {
	for when, trigger := range map[string]func(p *party){
		"after a login": func(p *party) { p.Player("ann").End(); p.calls("ann", "x:other", "join") },
		"after a call":  func(p *party) { p.calls("ann", "x:a", "join") },
		"after a day":   func(p *party) { p.Player("ann").End(); p.Advance(25 * time.Hour) },
	} {
		p := newParty(t, game.EndWithRoom)
		p.calls("ann", "x:a", "open", "join", "vote", "leave")
		trigger(p)
		p.wantClosed(t, "while the room exists", 0)
		p.calls("ann", "x:a", "join", "leave")
		p.Player("ann").Refused(protocol.CodeTooLate, "x:a", "vote", nil)

		p.calls("host", "x:a", "end")
		p.Restart()
		trigger(p)
		p.wantClosed(t, when, 1)
	}
}

func TestPlayerParts_GetLastMessageBeforeTheyEnd(t *testing.T) {
	p := newParty(t, game.EndWithRoom)
	p.calls("ann", "x:a", "open", "join", "vote")
	p.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Lose })
	p.calls("host", "x:a", "pay", "end")
	p.Advance(48 * time.Hour)
	p.wantClosed(t, "while a message is on its way", 0)
	p.Faults(nil)
	p.Advance(25 * time.Hour)
	p.wantClosed(t, "after the message", 11)
}

func TestPlayerParts_SilenceEndsNothing(t *testing.T) {
	p := newParty(t, game.EndWithRoom)
	p.calls("ann", "x:a", "open", "join", "vote", "leave")
	name := "p"
	for i := 0; shard.PartitionOf("player/"+name) != shard.PartitionOf(envelope.RoomKey("x:a")); i++ {
		name = fmt.Sprint("p", i)
	}
	p.Advance(time.Minute)
	p.Silence(name)
	p.Advance(72 * time.Hour)
	p.wantClosed(t, "while the room has no owner", 0)
}

func TestPlayerParts_DoNotLockOut(t *testing.T) {
	p := newParty(t, game.EndWithRoom)
	for i := range 600 {
		topic := fmt.Sprint("x:", i)
		p.calls("ann", topic, "open", "join", "vote", "leave")
		p.calls("host", topic, "end")
		p.Advance(time.Second)
	}
	p.Advance(25 * time.Hour)
	p.wantClosed(t, "at the end", 600)
}

func TestPlayerParts_PersistUnlessDeclared(t *testing.T) {
	for lifetime, topic := range map[game.PartLifetime]string{game.OutliveRoom: "x:a", game.EndWithRoom: "x:"} {
		p := newParty(t, lifetime)
		p.calls("ann", topic, "open", "join", "vote", "end", "open", "join")
		p.Advance(72 * time.Hour)
		p.wantClosed(t, "in "+topic, 0)
	}
	wantInvalid(t, new(party).game(0), "set Game.PlayerParts")
}

func TestPlayerParts_StateFromBeforeRoomOpens(t *testing.T) {
	p := newParty(t, game.EndWithRoom)
	p.calls("ann", "x:a", "note", "note")
	p.Restart()
	p.calls("ann", "x:a", "join")
	p.wantClosed(t, "after the join", 0)
	p.calls("ann", "x:a", "end")
	p.wantClosed(t, "after the close", 2)
}

func TestRoomLifetime_AbsentClientLearnsOutcome(t *testing.T) {
	p := newParty(t, game.OutliveRoom)
	ann := p.Player("ann")
	ann.OK("x:a", "join", nil)
	ann.Pushes()
	ann.Drop()
	p.calls("host", "x:a", "end")
	p.Advance(30 * time.Second)
	p.Restart()

	for _, want := range []string{"over state sync ended", ""} {
		ann.Resume()
		var events []string
		for _, push := range ann.Pushes() {
			events = append(events, push.Event)
		}
		if got := strings.Join(events, " "); got != want || ann.State("x:a").Int("count") != 1 {
			t.Errorf("pushes = %q and state = %s, want %q and the final state", got, ann.State("x:a"), want)
		}
		ann.Drop()
	}
}

func TestPlayerParts_BlankPartForgetsOldRoom(t *testing.T) {
	p := newParty(t, game.EndWithRoom)
	p.calls("ann", "x:a", "join", "leave")
	p.calls("host", "x:a", "end", "pay")
	p.calls("ann", "x:a", "join")
	p.wantClosed(t, "in the second room", 0)
}

func TestRoomLifetime_DeliveredVoteCounts(t *testing.T) {
	p := newParty(t, game.OutliveRoom)
	p.calls("host", "x:a", "poll", "sms")
	p.Advance(time.Minute)
	if p.result != 1 {
		t.Errorf("result = %d, want 1", p.result)
	}
}

func TestRoomLifetime_BranchGetsLastPush(t *testing.T) {
	p := newParty(t, game.EndWithRoom)
	p.calls("ann", "x:a..1.0", "join")
	p.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Lose })
	p.calls("host", "x:a..1", "poll")
	p.Faults(nil)
	p.calls("host", "x:a..1", "end")
	p.Advance(10 * time.Second)
	p.Player("ann").Push("over")
	p.Player("ann").Push("ended")
}
