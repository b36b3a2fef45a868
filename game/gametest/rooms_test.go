package gametest

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/part"
	"gamed/protocol"
)

// den is a room with two seats that runs the action named in each call.
type den struct {
	IsPrivate bool
	Log       []string
}

type order struct {
	What, Who string `msgpack:",optional"`
}

type object = map[string]any

func (d *den) do(c *game.RoomContext, in order) (object, error) {
	switch in.What {
	case "lock":
		d.IsPrivate = true
	case "invite":
		return nil, c.Invite(in.Who, time.Minute)
	case "list":
		c.List(game.Labels{"host": c.Player()})
	case "unlist":
		c.Unlist()
	case "close":
		c.Close()
	case "flood":
		c.Broadcast("tiles", make([]int, 4096))
	case "hoard":
		game.TableOf[[]byte](c, "hoard").Put("", make([]byte, part.MaxEntryBytes))
	case "score", "cheat":
		c.Board("points").Add(in.Who, 1)
		c.SetGroup(c.Player(), in.What)
	}

	if in.What == "cheat" {
		return nil, errors.New("no")
	}

	return object{"seen": fmt.Sprint(c.Board("points").Top(2), c.Board("points").Place("cat").Rank, c.Group(c.Player()), d.Log),
		"age": c.Age().Milliseconds()}, nil
}

var denHandlers = []game.Handler[den, *game.RoomContext]{
	game.On("do", (*den).do),
	game.Seats(func(d den) game.Seating { return game.Seating{Players: 2, Spectators: 1, InviteOnly: d.IsPrivate} }),
	game.OnLeave(func(d *den, c *game.RoomContext) { d.Log = append(d.Log, c.Player()+" left "+c.Group(c.Player())) }),
	game.OnConnection(func(d *den, c *game.RoomContext, is bool) { d.Log = append(d.Log, fmt.Sprint(c.Player(), " ", is)) }),
}

func (*den) open(_ *game.RoomContext, labels game.Labels) error {
	if labels["map"] == "moon" {
		return errors.New("no such map")
	}
	return nil
}

var (
	namedDens  = game.RoomOf(denHandlers...)
	openedDens = game.RoomOf(append(slices.Clone(denHandlers), game.Lobby((*den).open))...)
)

// Players may name the room "den:a". The lobby opens all others.
var dens = game.Game{Name: "den", Room: func(id string) game.Room {
	if id == "a" {
		return namedDens(id)
	}
	return openedDens(id)
}}

func TestSeatsSpectatorsAndInvitations(t *testing.T) {
	w := New(t, dens)
	ann := w.Player("ann")
	bob := w.Player("bob")
	cat := w.Player("cat")
	ann.OK("den:a", "join", nil)
	ann.OK("den:a", "do", order{"invite", "bob"})

	if got := bob.Push("invited").String(); got != `- invited {"topic":"den:a","by":"ann"}` {
		t.Errorf("push = %s, want ann's invitation to den:a", got)
	}

	w.Crash(game.Address{Topic: "den:a"})
	ann.Refused(protocol.CodeForbidden, "den:a", "do", order{"invite", "cat"})
	cat.Refused(protocol.CodeForbidden, "den:a", "join", nil)
	cat.OK("den:a", "join", object{"spectator": true})
	cat.Refused(protocol.CodeForbidden, "den:a", "do", nil)
	w.Player("dan").Refused(protocol.CodeForbidden, "den:a", "join", object{"spectator": true})
	cat.End()
	ann.OK("den:a", "do", order{What: "lock"})
	w.Advance(time.Minute)
	bob.Refused(protocol.CodeForbidden, "den:a", "join", nil)
	ann.OK("den:a", "do", order{"invite", "cat"})
	cat.OK("den:a", "join", nil)
	cat.OK("den:a", "do", order{"score", "cat"})
	cat.Drop()
	cat.End()

	if got := ann.OK("den:a", "do", nil).Text("seen"); got != "[{1 cat 1}] 1[cat false cat true cat left score]" {
		t.Errorf("room summary = %s, want cat's score, disconnect, reconnect and leave", got)
	}
}

func TestBoardsAndGroups_RollBackPersistAndDelete(t *testing.T) {
	w := New(t, dens)
	ann := w.Player("ann")
	ann.OK("den:a", "join", nil)
	for _, who := range []string{"cat", "bob", "ann", "bob"} {
		ann.OK("den:a", "do", order{"score", who})
	}

	ann.Refused(protocol.CodeInvalid, "den:a", "do", order{"cheat", "cat"})
	w.Crash(game.Address{Topic: "den:a"})
	if got := ann.OK("den:a", "do", order{What: "close"}).Text("seen"); got != "[{1 bob 2} {2 ann 1}] 3score[]" {
		t.Errorf("room summary after the crash = %s, want the board and group without the rejected call", got)
	}

	w.Advance(time.Millisecond)
	ann.OK("den:a", "join", nil)
	ann.SetLag(time.Second)
	if got := ann.OK("den:a", "do", nil); got.Text("seen") != "[] 0[]" || got.Int("age") != 1000 {
		t.Errorf("reply of the reopened room = %s, want an empty board, no group and an age of 1000 ms", got)
	}
}

func TestBoard_Pagination(t *testing.T) {
	type page struct {
		Name    string
		Rank, N int
	}
	ann := New(t, game.Game{Name: "rank", Room: game.RoomOf(
		game.OnJoin(func(_ *game.None, c *game.RoomContext, _ game.None) error {
			for i, name := range strings.Fields("a b c d e") {
				c.Board("all").Set(name, int64(9-i))
			}
			return nil
		}),
		game.Read("page", func(_ game.None, c *game.RoomContext, in page) (string, error) {
			if in.Name != "" {
				return fmt.Sprint(c.Board("all").Around(in.Name, in.N)), nil
			}
			return fmt.Sprint(c.Board("all").Range(in.Rank, in.N)), nil
		}),
	)}).Player("ann")

	ann.OK("rank:", "join", nil)
	for in, want := range map[page]string{
		{"", 2, 2}: "[{2 b 8} {3 c 7}]", {"", 5, math.MaxInt}: "[{5 e 5}]", {"", math.MaxInt, 1}: "[]",
		{"", -1, 1}: "[{1 a 9}]", {"", 1, -1}: "[]",
		{"c", 0, 1}: "[{2 b 8} {3 c 7} {4 d 6}]", {"a", 0, 1}: "[{1 a 9} {2 b 8}]", {"e", 0, -1}: "[{5 e 5}]", {"x", 0, 1}: "[]",
		{"d", 0, math.MaxInt}: "[{1 a 9} {2 b 8} {3 c 7} {4 d 6} {5 e 5}]",
	} {
		if got := ann.OK("rank:", "page", in).String(); got != `"`+want+`"` {
			t.Errorf("page(%v) = %s, want %s", in, got, want)
		}
	}
}

func TestLimits_ExceedingFailsTest(t *testing.T) {
	for what, want := range map[string]string{"flood": "more than 4096 values", "hoard": "delete entries"} {
		f := &tb{TB: t}
		ann := New(f, dens).Player("ann")
		ann.OK("den:a", "join", nil)
		ann.Refused(protocol.CodeInvalid, "den:a", "do", order{What: what})
		ann.OK("den:a", "do", nil)
		f.has(t, want)
	}
}

func TestLobby_FillsRoomsExactlyAndCleansUp(t *testing.T) {
	w := New(t, dens)
	w.Faults(func(Delivery) Fate { return Lose }) // so all players call find before any room has replied
	var calls []*Pending
	for i := range 12 {
		calls = append(calls, w.Player(fmt.Sprint("p", i)).Start("den:", "find", object{"labels": object{"map": fmt.Sprint(i % 2)}}))
	}
	if list := w.Player("p0").OK("den:", "list", nil).Payload.Fields(); len(list.List("rooms")) != 6 {
		t.Error("the lobby does not list 6 rooms for 12 reserved seats")
	}

	w.Faults(nil)
	w.Crash(game.Address{Topic: "den:"})
	rooms := map[string]string{}
	for i, call := range calls {
		_, answer := call.Wait()
		topic := Value{t, answer}.Text("topic")
		rooms[topic] += fmt.Sprint(i % 2)
		if i < 6 { // the others never join
			w.Player(fmt.Sprint("p", i)).OK(topic, "join", nil)
		}
	}

	if got := fmt.Sprint(slices.Sorted(maps.Values(rooms))); got != "[00 00 00 11 11 11]" {
		t.Errorf("players' maps by room = %s, want three full rooms for each map", got)
	}
	for _, p := range w.players {
		p.End()
	}

	w.Advance(41 * time.Second)
	for topic := range rooms {
		if list := w.Player("p0").OK("den:", "list", nil); w.State(game.Address{Topic: topic}) != nil || list.String() != `{"rooms":[]}` {
			t.Errorf("%s still has state, or list = %s is not empty", topic, list)
		}
	}
}

func TestLobby_TracksRooms(t *testing.T) {
	w := New(t, dens)
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.Refused(protocol.CodeInvalid, "den:", "find", object{"labels": object{"map": "moon"}})
	ann.Refused(protocol.CodeBusy, "den:", "find", nil)

	const listed = `[{"topic":"den:a","labels":{"host":"ann"},"players":1,"free":1}]`
	for _, step := range [][2]string{{"list", listed}, {"unlist", "[]"}, {"list", listed}, {"close", "[]"}, {"list", listed}} {
		ann.OK("den:a", "join", nil)
		ann.OK("den:a", "do", order{What: step[0]})
		w.Advance(time.Second)
		if got := bob.OK("den:", "list", nil).Value("rooms").String(); got != step[1] {
			t.Errorf("rooms after %s = %s, want %s", step[0], got, step[1])
		}
	}

	w.Faults(func(Delivery) Fate { return Lose })
	bob.OK("den:a", "join", nil) // the lobby is not notified that the room is full
	w.Faults(nil)
	if got := w.Player("cat").OK("den:", "find", nil).Text("topic"); got == "den:a" {
		t.Error("cat was sent to a full room")
	}
}
