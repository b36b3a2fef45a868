package game_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/internal/part"
	"gamed/protocol"
)

var overIsland = layout{lead: "x:a..1", joined: "x:a..1.0", hasIsland: true}

func (tr *tree) storedBytes() int {
	tr.isCut = true
	for _, w := range []*gametest.World{tr.hub, tr.members} {
		w.Advance(5 * time.Second)
	}
	_, onHub := tr.hub.Footprint()
	_, onIsland := tr.members.Footprint()
	return onHub + onIsland
}

func TestBranched_KeepsNoOldStates(t *testing.T) {
	type note struct{ Text string }
	const size = 20_000
	for _, isIslandLost := range []bool{false, true} {
		tr := newTree(t, overIsland, crowd.Branched(game.Game{Name: "x", Room: game.RoomOf(
			game.On("set", func(s *note, _ *game.RoomContext, in note) (game.None, error) {
				*s = in
				return game.None{}, nil
			}, game.Anyone))}))
		tr.isCut = isIslandLost
		tr.hub.Player("host").OK(tr.topic, "set", note{Text: strings.Repeat("x", size)})
		tr.hub.Player("host").OK(tr.topic, "set", note{})
		tr.pass(3 * time.Second)
		if isIslandLost {
			tr.hub.Advance(time.Hour)
		}
		if got := tr.storedBytes(); got > size {
			t.Errorf("island lost = %v: %d bytes are stored, want less than the %d of the old state", isIslandLost, got, size)
		}
	}
}

func TestBranched_AbandonsIslandWhileBranchAnswers(t *testing.T) {
	tr := newTree(t, overIsland, crowd.Branched(game.Game{Name: "x", Room: game.RoomOf(
		game.On("set", func(s *string, _ *game.RoomContext, in struct{ Text string }) (game.None, error) {
			*s = in.Text
			return game.None{}, nil
		}, game.Anyone))}))
	set := func(text string) { tr.hub.Player("host").OK(tr.topic, "set", map[string]string{"text": text}) }
	set("")
	tr.hub.Player("ann").OK(overIsland.joined, "join", nil)
	tr.pass(3 * time.Second)

	const size = 20_000
	tr.isCut = true
	tr.hub.Advance(50 * time.Minute)
	set(strings.Repeat("x", size))
	set("")
	tr.hub.Advance(11 * time.Minute)
	if got := tr.storedBytes(); got > size {
		t.Errorf("an hour after the island has left, %d bytes are stored, want less than the %d of an old state", got, size)
	}
}

func TestBranched_KeepsNoScoresAfterTally(t *testing.T) {
	storedWith := func(label string) int {
		tr := newTree(t, overIsland, crowd.Branched(game.Game{Name: "x", PlayerParts: game.OutliveRoom,
			Room: game.RoomOf(
				act("open", func(c *game.RoomContext) { crowd.RoundOf(c, "r").Open(2 * time.Second) }),
				crowd.OnTally(func(*counter, *game.RoomContext, crowd.Tally) {})),
			Player: game.PlayerOf(act("score", func(c *game.PlayerContext) { crowd.SetScore(c, "r", 1, label) }))}))
		tr.hub.Player("host").OK(tr.topic, "open", nil)
		tr.pass(time.Second)
		tr.members.Player("ann").OK(overIsland.joined, "join", nil)
		tr.members.Player("ann").OK(overIsland.joined, "score", nil)
		tr.pass(5 * time.Second)
		tr.members.Erase("ann")
		tr.pass(5 * time.Second)
		return tr.storedBytes()
	}
	if growth := storedWith(strings.Repeat("x", 128)) - storedWith(""); growth > 100 {
		t.Errorf("an erased player's label of 128 bytes leaves %d bytes behind, want none", growth)
	}
}

func TestBranched_ScanWaitsForOwnBranch(t *testing.T) {
	var seen string
	w := gametest.New(t, loggedGame(roomContextCases()["Scan"].use, nil, func(values ...any) { seen = fmt.Sprint(values...) }))
	w.Player("ann").OK("x:a..1.0", "join", nil)
	w.Faults(func(d gametest.Delivery) gametest.Fate {
		if d.To.Topic == "x:a..1.0" {
			return gametest.Lose
		}
		return gametest.Deliver
	})
	w.Player("host").OK("x:a..1", "room", nil)
	w.Advance(40 * time.Second)
	w.Faults(nil)
	w.Advance(time.Minute)
	if seen != "rows[ann]" {
		t.Errorf("the scan returned %q, want the row of ann", seen)
	}
}

func TestBranched_RejectsMemberOfOtherBranch(t *testing.T) {
	for _, name := range []string{"HasMember", "Remove", "Group", "SetGroup", "Send"} {
		w := gametest.New(t, loggedGame(roomContextCases()[name].use, nil, t.Log))
		branchOf := func(player string) string { return w.Player(player).OK("x:a..64", "branch", nil).Text("topic") }
		w.Player("ann").OK(branchOf("ann"), "join", nil)
		w.Player("bob").Refused(protocol.CodeForbidden, branchOf("bob"), "room", nil)
	}
}

func TestBranched_ExpiresWhenLeadIsIdle(t *testing.T) {
	hasClosed := false
	tr := newTree(t, overIsland, crowd.Branched(game.Game{Name: "x", Room: game.RoomOf(
		act("expire", func(c *game.RoomContext) { c.ExpireAfter(5 * time.Second) }),
		game.OnClose(func(*counter, *game.RoomContext) { hasClosed = true }))}))
	tr.hub.Player("host").OK(tr.topic, "expire", nil)
	tr.pass(2 * time.Second)
	tr.members.Player("ann").OK(overIsland.joined, "join", nil)
	tr.pass(4 * time.Second)
	if hasClosed {
		t.Error("the room has expired 4 s after a join on the island, want at least 5 s")
	}

	tr.pass(15 * time.Second)
	if members := tr.members.Members(overIsland.joined); !hasClosed || len(members) > 0 {
		t.Errorf("with an idle bridge: has expired = %v, members = %q; want true and none", hasClosed, members)
	}
}

// The lead polls an occupied branch every hour. That must not keep the branch of a forgotten room for ever.
func TestBranched_BranchExpiresWhilePolled(t *testing.T) {
	const lead, branch, week = "x:a..1", "x:a..1.0", 7 * 24 * time.Hour
	w := gametest.New(t, crowd.Branched(game.Game{Name: "x", Room: game.RoomOf(
		act("open", func(c *game.RoomContext) { c.ExpireAfter(4 * week) }))}))
	w.Player("host").OK(lead, "open", nil)
	w.Player("ann").OK(branch, "join", nil)

	w.Advance(week - time.Hour)
	if got := w.Members(branch); len(got) != 1 {
		t.Fatalf("members in the last hour of the week = %q, want ann", got)
	}
	w.Advance(2 * time.Hour)
	if got := w.Members(branch); len(got) > 0 {
		t.Errorf("members after a week without news = %q, want none", got)
	}
}

// rewoundRoom is a room that the call "rewind" rolls back to *earlier, as a power cut does.
type rewoundRoom struct {
	part.Room
	earlier *[]byte
}

func (r rewoundRoom) OnCall(c *part.Context, m *part.Message) {
	if m.Event != "rewind" {
		r.Room.OnCall(c, m)
	} else if r.Restore(*r.earlier) == nil {
		c.Changed()
	}
}

func TestBranched_CorrectsMembersAfterRollback(t *testing.T) {
	const lead, branch = "x:a..1", "x:a..1.0"
	cases := map[string]func(w *gametest.World){
		"next entry": func(w *gametest.World) { w.Player("host").OK(lead, "change", nil) },
		"silence":    func(w *gametest.World) { w.Advance(time.Hour) },
		"lost polls": func(w *gametest.World) {
			w.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Lose })
			w.Advance(time.Hour + time.Minute)
			w.Faults(nil)
			w.Advance(time.Minute)
		},
	}
	for name, wait := range cases {
		t.Run(name, func(t *testing.T) {
			var earlier []byte
			g := crowd.Branched(game.Game{Name: "x", Room: game.RoomOf(
				game.On("change", func(n *int, _ *game.RoomContext, _ game.None) (game.None, error) {
					*n++
					return game.None{}, nil
				}, game.Anyone),
				game.Read("count", func(_ int, c *game.RoomContext, _ game.None) (map[string]int, error) {
					return map[string]int{"members": c.MemberCount()}, nil
				}, game.Anyone))})
			kindOf := g.Room
			g.Room = func(id string) game.Room {
				kind := kindOf(id)
				return part.NewKind(*kind.Capabilities(), func() part.Room { return rewoundRoom{Room: kind.New(), earlier: &earlier} })
			}

			w := gametest.New(t, g)
			count := func() int64 {
				w.Advance(5 * time.Second)
				return w.Player("host").OK(lead, "count", nil).Int("members")
			}
			w.Player("host").OK(lead, "change", nil)
			w.Player("ann").OK(branch, "join", nil)
			count()
			earlier = w.State(game.Address{Topic: lead})
			w.Player("ann").OK(branch, "leave", nil)
			count()

			w.Player("host").OK(lead, "rewind", nil)
			if got := count(); got != 1 {
				t.Fatalf("members after the rollback = %d, want 1", got)
			}
			wait(w)
			if got := count(); got != 0 {
				t.Errorf("members = %d, want 0", got)
			}
		})
	}
}

func TestBranched_CountsSeatsInEachBranch(t *testing.T) {
	tr := newTree(t, overIsland, crowd.Branched(game.Game{Name: "x", Room: game.RoomOf(
		act("open", func(*game.RoomContext) {}),
		game.Seats(func(counter) game.Seating { return game.Seating{Players: 2} }))}))
	tr.hub.Player("host").OK(tr.topic, "open", nil)
	for _, w := range []*gametest.World{tr.hub, tr.members} {
		for _, name := range []string{"ann", "bob"} {
			w.Player(name).OK(overIsland.joined, "join", nil)
			tr.pass(4 * time.Second)
		}
		w.Player("eve").Refused(protocol.CodeForbidden, overIsland.joined, "join", nil)
	}
}

func TestBranched_StopsPeekingAtClosedRound(t *testing.T) {
	w := gametest.New(t, loggedGame(roomContextCases()["RoundOf.Peek"].use, nil, t.Log))
	w.Player("host").OK("x:a..1", "prepare", nil)
	w.Player("host").OK("x:a..1", "room", nil)
	w.Advance(5 * time.Minute)
	if timers := w.Timers(game.Address{Topic: "x:a..1.0"}); len(timers) > 0 {
		t.Errorf("timers of the branch = %q, want none", timers)
	}
}

// The branch misses more requests than the lead's log holds. The retries must not overflow that log again, and so for ever.
func TestBranched_RetriesMoreQueriesThanLogHolds(t *testing.T) {
	const queries = 300
	results := 0
	w := gametest.New(t, crowd.Branched(game.Game{
		Name: "x",
		Room: game.RoomOf(
			game.On("ask", func(_ *counter, c *game.RoomContext, id int) (game.None, error) {
				crowd.Query(c, "count", id)
				return game.None{}, nil
			}, game.Anyone),
			crowd.OnQueryResult("count", func(*counter, *game.RoomContext, int, crowd.QueryResult) { results++ }),
		),
		PlayerParts: game.OutliveRoom,
		Player:      game.PlayerOf(crowd.OnQuery("count", func(counter, *game.PlayerContext, int, crowd.Accumulator) {})),
	}))
	w.Player("ann").OK("x:a..1.0", "join", nil)

	w.Faults(func(d gametest.Delivery) gametest.Fate {
		if d.To.Topic == "x:a..1.0" {
			return gametest.Lose
		}
		return gametest.Deliver
	})
	for id := range queries {
		w.Player("host").OK("x:a..1", "ask", id)
	}
	w.Faults(nil)
	w.Advance(time.Minute)
	if results != queries {
		t.Errorf("%d of %d queries have a result", results, queries)
	}
}
