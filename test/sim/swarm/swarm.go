// Package swarm is the simulator's test game. It uses all of the game API, and a test in test/arch fails when the API gets a function that
// it does not use.
//
// A client names a [Verb] in each [Call]. Every part keeps a [Ledger] of what it has started, and of what has arrived. The ledger is
// part of the state, so a handler that is rolled back leaves no trace. At the end of a match the simulator reads the ledgers, and
// compares them with each other and with what its clients have received.
package swarm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/monitor"
	"gamed/internal/base/wait"
)

// The names of the games. The first three differ only in how a room is opened.
const (
	Named   = "swarm" // clients choose the id, which may have branches
	Lobby   = "swarm-lobby"
	Matched = "swarm-matched"
	Profile = "swarm-profile" // it has no rooms
)

// Call is the payload of every verb.
type Call struct {
	ID       int // unique in a simulation
	Verb     string
	Players  []string     // they stay members until the end of the match
	Other    game.Address // the player part of one of Players
	Room     string       // the topic of the room, or of its lead
	Visitor  string       // a player who joins and leaves, and whose session ends before the match does
	Stranger game.Address // a part that may not exist yet
	Round    string       // the round that was opened last
	Count    int          // how often the verb repeats its effect
}

// Receipt is the reply to a verb.
type Receipt struct {
	At        int64    // simulated time in Unix nanoseconds, which is the same on all nodes
	Receivers []string // each must get Call.Count pushes with a Note, or else a View from At or later
}

// Note identifies one effect of a call.
type Note struct{ ID, Index int }

// NotePush is the push that a Receipt promises.
const NotePush game.Event[Note] = "note"

// View is what a member sees of a room, and what its player part gets as the standing.
type View struct {
	Mirrored int `msgpack:",omitempty"` // in a standing: the Calls of the mirrored value

	Calls int   // the length of Ledger.Executed
	At    int64 // simulated time in Unix nanoseconds; 0 outside the reply to "join" and the push "state"
}

// Ledger is the state of every part.
type Ledger struct {
	Executed []int           // the IDs of the calls
	Pending  map[string]bool // the effects whose hook has not run yet
	Marks    []string        // one DurableMark for each durable call
	Faults   []string        // broken promises that a handler has noticed

	Sent, Received []Note // messages of Deliver
	DeadLetters    int
	Votes          map[string]int64 // by round: what a player has added, or the room's tally

	// A room has the View.Calls that it has published last, and a player part those that it has got.
	Standing, Mirrored int

	Entries  int                 // in the room's table and on its board
	Ticks    int                 // until the room stops ticking
	Scanned  map[string][]string `json:"-"` // the rows so far, by scan
	Sequence int                 // of the last Deliver that this part has sent
	Heard    map[string]int      // the last Sequence of each sender
}

func key(what ...any) string { return fmt.Sprintf("%v", what) }

func (l *Ledger) expect(what ...any) { l.Pending[key(what...)] = true }

func (l *Ledger) arrive(what ...any) {
	l.require(l.Pending[key(what...)], "%v arrived twice, or was never started", what)
	delete(l.Pending, key(what...))
}

func (l *Ledger) require(isTrue bool, format string, args ...any) {
	if !isTrue {
		l.Faults = append(l.Faults, fmt.Sprintf(format, args...))
	}
}

func (l *Ledger) execute(in Call) {
	l.require(!slices.Contains(l.Executed, in.ID), "call %d was executed twice", in.ID)
	l.Executed = append(l.Executed, in.ID)
}

func (l Ledger) view(*game.RoomContext) View { return View{Calls: len(l.Executed)} }

// Games returns the games for a node.
func Games() []game.Game {
	open := func(*Ledger, *game.RoomContext, game.Labels) error { return nil }
	eachParty := func(waiting []game.Ticket[game.None]) [][]game.Ticket[game.None] {
		return slices.Collect(slices.Chunk(waiting, 1))
	}
	wish := game.OnQueue(func(Ledger, *game.PlayerContext, game.None) (game.None, error) { return game.None{}, nil })
	tally := crowd.OnTally((*Ledger).onTally)
	player := game.PlayerOf(append(playerHandlers(), game.OnView(func(_ *Ledger, _ *game.PlayerContext, in View) View { return in }))...)

	return []game.Game{
		crowd.Branched(game.Game{Name: Named, HasTopic: game.AnyTopic, Player: player, PlayerParts: game.OutliveRoom,
			Room: roomWith(tally, crowd.Prize(func(Ledger) int64 { return 0 }),
				crowd.LastPayout(func(Ledger) crowd.Payout { return crowd.Payout{} }))}),
		{Name: Lobby, Player: game.PlayerOf(playerHandlers()...), PlayerParts: game.EndWithRoom,
			Room: roomWith(tally, game.Lobby(open), game.PrivateRooms(open))},
		{Name: Matched, Player: game.PlayerOf(append(playerHandlers(), wish)...), PlayerParts: game.EndWithRoom,
			Room: roomWith(crowd.OnTally((*Ledger).onTally, crowd.Timeout(time.Hour)), game.Matchmaker[Ledger](eachParty, nil))},
		{Name: Profile, Player: game.PlayerOf(
			game.OnOther(func(_ *profile, _ *game.PlayerContext, _ string, in game.Payload) (game.Payload, error) {
				return in.Clone(), nil
			}),
			game.On("watch", (*profile).watch),
			monitor.OnDown(func(p *profile, _ *game.PlayerContext, _ monitor.Down) { p.Monitors-- }),
			game.OnSession(func(p *profile, _ *game.PlayerContext, isOnline bool) { p.IsOnline = isOnline }))},
	}
}

type profile struct {
	IsOnline bool
	Monitors int
}

// watch monitors players, unless many earlier monitors are still set.
func (p *profile) watch(c *game.PlayerContext, in struct{ Players []string }) (game.None, error) {
	for _, player := range in.Players[min(p.Monitors, len(in.Players)):] {
		if _, err := monitor.Watch(c, game.Address{Player: player}); err != nil {
			return game.None{}, err
		}
		p.Monitors++
	}
	return game.None{}, nil
}

type (
	letter struct {
		Note       Note
		Sequence   int
		IsUnwanted bool
	}
	question struct {
		Note   Note
		Caller game.Caller // not empty: the call that waits for the reply
	}
	census struct{ ID, Players int }
)

var errand = &game.Task[Note, bool]{Name: "errand", Run: func(ctx context.Context, in Note) (bool, error) {
	return wait.Sleep(ctx, time.Duration(in.ID%5)*100*time.Millisecond), ctx.Err()
}}

// commonHandlers returns the hooks that rooms and player parts share.
func commonHandlers[C game.AnyContext](base func(C) *game.Context) []game.Handler[Ledger, C] {
	handlers := []game.Handler[Ledger, C]{
		game.OnCreate(func(l *Ledger, _ C) { l.require(len(l.Executed) == 0, "OnCreate ran after a call") }),
		game.OnClose(func(*Ledger, C) {}),
		game.OnLeave(func(*Ledger, C) {}),
		game.OnAsk("question", func(_ Ledger, _ C, in question) (Note, error) { return in.Note, nil }),
		game.OnReply("question", func(l *Ledger, c C, asked question, answer Note, err error) {
			l.arrive("Ask", asked.Note)
			l.require(err != nil || answer == asked.Note, "Ask %v got the reply to %v", asked.Note, answer)
			if asked.Caller != "" {
				base(c).Reply(asked.Caller, Receipt{}, nil)
			}
		}),
		game.OnDeliver("letter", func(l *Ledger, c C, in letter) error { return l.onLetter(base(c), in) }),
		game.OnDelivered("letter", func(l *Ledger, c C, sent letter, refused error) { l.onLetterOutcome(base(c), sent, refused) }),
		game.OnResult(errand, func(l *Ledger, _ C, in Note, _ bool, _ error) { l.arrive("Task", in) }),
		monitor.OnDown(func(l *Ledger, _ C, down monitor.Down) { l.arrive("Watch", down.Monitor) }),
		monitor.OnFound(func(l *Ledger, _ C, player string, _ bool, _ error) { l.arrive("Find", player) }),
	}
	for _, name := range []string{"After", "AfterPlay", "Cancel"} {
		handlers = append(handlers, game.OnTimer(name, func(l *Ledger, _ C) { l.arrive(name) }))
	}
	return handlers
}

func (l *Ledger) onLetter(c *game.Context, in letter) error {
	if in.IsUnwanted {
		return errors.New("return to sender")
	}

	sender := key(c.From())
	l.require(in.Sequence > l.Heard[sender], "Deliver %d of %s came after %d", in.Sequence, sender, l.Heard[sender])
	l.Heard[sender] = in.Sequence
	l.Received = append(l.Received, in.Note)
	return nil
}

func (l *Ledger) onLetterOutcome(c *game.Context, sent letter, refused error) {
	l.arrive("Deliver", sent.Note)
	l.require((refused != nil) == sent.IsUnwanted, "Deliver %+v returned %v", sent, refused)
	if refused == nil {
		l.Sent = append(l.Sent, sent.Note)
		return
	}
	l.DeadLetters++
	c.KeepDeadLetter()
}

func roomWith(more ...game.Handler[Ledger, *game.RoomContext]) func(string) game.Room {
	admit := func(*Ledger, *game.RoomContext, game.None) error { return nil }
	handlers := append(commonHandlers(func(c *game.RoomContext) *game.Context { return &c.Context }),
		game.On(InRoom.Event(), (*Ledger).runInRoom, game.Anyone),
		game.On("input", func(_ *Ledger, c *game.RoomContext, in Note) (game.None, error) {
			c.Broadcast("moved", in, game.Latest(c.Player()))
			return game.None{}, nil
		}, game.Anyone),
		game.Read("room_ledger", func(l Ledger, _ *game.RoomContext, _ game.None) (Ledger, error) { return l, nil }, game.Anyone),
		game.Seats(func(Ledger) game.Seating { return game.Seating{Players: 16, Spectators: 1} }),
		game.OnJoin(admit),
		game.OnSpectate(admit),
		game.OnConnection(func(*Ledger, *game.RoomContext, bool) {}),
		crowd.OnStoppage(func(*Ledger, *game.RoomContext, crowd.Stoppage) {}),
		game.Waits(func(Ledger) (time.Time, string) { return time.Time{}, "" }),
		game.View(func(l Ledger, _ *game.RoomContext) View {
			return View{Calls: len(l.Executed), At: time.Now().UnixNano()}
		}),
		crowd.Standing(func(l Ledger, c *game.RoomContext) View {
			return View{Calls: l.Standing, Mirrored: crowd.Mirrored[View](c).Calls}
		}),
		game.OnReplay(NotePush, func(_ Ledger, _ *game.RoomContext, old Note, _ bool) Note { return old }),
		game.OnTick((*Ledger).onTick),
		crowd.OnQueryResult("count", (*Ledger).onCount),
		crowd.OnQueryResult("rows", (*Ledger).onRows))
	handlers = slices.Clip(append(handlers, more...))

	kinds := []func(string) game.Room{
		game.RoomOf(append(handlers, game.Sync(Ledger.view))...),
		game.RoomOf(append(handlers, game.SyncEvery(2*tickInterval, Ledger.view))...),
	}
	return func(id string) game.Room { return kinds[len(id)%2](id) } // a branch has two more characters than its lead
}

const tickInterval = 50 * time.Millisecond

func (l *Ledger) onTick(c *game.RoomContext) {
	l.Ticks--
	if l.Ticks <= 0 {
		l.arrive("SetTickInterval")
		c.SetTickInterval(0)
	}
}

func (l *Ledger) onTally(c *game.RoomContext, t crowd.Tally) {
	if t.IsFinal {
		l.arrive("Round", t.Round)
		l.require(!crowd.RoundOf(c, t.Round).Status().IsOpen, "round %s is open after its tally", t.Round)
		l.Votes[t.Round] = t.Slots[0]
	}
}

func (l *Ledger) onCount(_ *game.RoomContext, in census, result crowd.QueryResult) {
	l.arrive("Query", in.ID)
	isExact := result.Slots[0] == int64(in.Players) && result.Ranking.Len() == in.Players
	l.require(isExact, "Query %d counted %d players and ranked %d, want %d", in.ID, result.Slots[0], result.Ranking.Len(), in.Players)
}

func (l *Ledger) onRows(c *game.RoomContext, in census, page crowd.QueryResult) {
	rows := slices.Concat(l.Scanned[key(in.ID)], page.Rows)
	if page.Next != nil {
		l.Scanned[key(in.ID)] = rows
		crowd.Scan(c, "rows", in, *page.Next)
		return
	}

	delete(l.Scanned, key(in.ID))
	l.arrive("Scan", in.ID)
	distinct := slices.Compact(slices.Sorted(slices.Values(rows)))
	l.require(len(rows) == in.Players && len(distinct) == in.Players, "Scan %d returned %v, want %d players", in.ID, rows, in.Players)
}

// VisitorPrefix begins the name of each Call.Visitor. Queries leave those players out.
const VisitorPrefix = "visitor"

func playerHandlers() []game.Handler[Ledger, *game.PlayerContext] {
	return append(commonHandlers(func(c *game.PlayerContext) *game.Context { return &c.Context }),
		game.On(InPlayer.Event(), (*Ledger).runInPlayer),
		game.Read("player_ledger", func(l Ledger, c *game.PlayerContext, _ game.None) (Ledger, error) {
			l.Mirrored = crowd.ReadStanding[View](c).Mirrored
			return l, nil
		}),
		game.InPlay(func(l Ledger) bool { return len(l.Votes) > 0 }),
		crowd.OnStanding(func(l *Ledger, c *game.PlayerContext, standing *View) {
			l.Standing = standing.Calls
			if strings.HasPrefix(c.Player(), VisitorPrefix) { // no query counts a visitor
				crowd.Settle(c)
			}
		}),
		crowd.DerivedPushes(func(_ Ledger, c *game.PlayerContext, _, now *View) { c.Push("standing", *now) }),
		crowd.OnQuery("count", func(_ Ledger, c *game.PlayerContext, _ census, sum crowd.Accumulator) {
			if !strings.HasPrefix(c.Player(), VisitorPrefix) {
				sum.Add(0, 1)
				sum.AddScore(1, "")
			}
		}),
		crowd.OnQuery("rows", func(_ Ledger, c *game.PlayerContext, _ census, sum crowd.Accumulator) {
			if !strings.HasPrefix(c.Player(), VisitorPrefix) {
				sum.AddRow(c.Player())
			}
		}))
}
