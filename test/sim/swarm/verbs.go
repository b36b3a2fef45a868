package swarm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/monitor"
)

// Place says which part runs a verb.
type Place uint8

// The places.
const (
	InPlayer    Place = iota
	InRoom            // the room, or the lead of its branches
	InBranch          // the room, or the caller's branch. The verb leaves the ledger as it is
	InPlainRoom       // only a room without branches
	InLobbyRoom       // only a room of the game Lobby
)

// Event returns the event with which a client calls the verbs of this place.
func (p Place) Event() string {
	if p == InPlayer {
		return "in_player"
	}
	return "in_room"
}

// Verb is one thing that a handler can do.
type Verb struct {
	Name  string
	Place Place

	run func(t *turn)
}

// turn is one call of a verb.
type turn struct {
	*Ledger
	in     Call
	part   *game.Context
	room   *game.RoomContext   // nil in a player part
	player *game.PlayerContext // nil in a room
	either game.AnyContext

	receivers []string
	err       error
}

func (l *Ledger) runInRoom(c *game.RoomContext, in Call) (Receipt, error) {
	return (&turn{Ledger: l, in: in, part: &c.Context, room: c, either: c}).run()
}

func (l *Ledger) runInPlayer(c *game.PlayerContext, in Call) (Receipt, error) {
	if in.Verb == "CatchUp" && crowd.CatchUp(c) {
		return Receipt{}, nil
	}
	return (&turn{Ledger: l, in: in, part: &c.Context, player: c, either: c}).run()
}

func (t *turn) run() (Receipt, error) {
	verb := allVerbs[slices.IndexFunc(allVerbs, func(v Verb) bool { return v.Name == t.in.Verb })]
	if verb.Place != InBranch {
		t.execute(t.in)
	}
	verb.run(t)
	return Receipt{At: time.Now().UnixNano(), Receivers: t.receivers}, t.err
}

// notes yields one Note for each repetition of the effect.
func (t *turn) notes(yield func(Note) bool) {
	for i := range t.in.Count {
		if !yield(Note{ID: t.in.ID, Index: i}) {
			return
		}
	}
}

// peer returns another player's part or, for every second call of a player part, the room.
func (t *turn) peer() game.Address {
	if t.room == nil && t.in.ID%2 == 0 {
		return game.Address{Topic: t.in.Room}
	}
	return t.in.Other
}

func (t *turn) soon() time.Duration {
	return time.Duration(1+t.part.Rand().IntN(1000)) * time.Millisecond
}

// Absence is how long the timers of the Endings run.
const Absence = 48 * time.Hour

// Verbs are what players do during a match.
var Verbs = slices.Concat(commonVerbs(InRoom), commonVerbs(InPlayer), []Verb{
	{Name: "Broadcast", Place: InRoom, run: func(t *turn) { t.broadcast(t.in.Players) }},
	{Name: "BroadcastCorked", Place: InRoom, run: (*turn).broadcastCorked},
	{Name: "Droppable", Place: InRoom, run: func(t *turn) { t.broadcast(nil, game.Droppable()) }},
	{Name: "Except", Place: InRoom, run: (*turn).broadcastToOthers},
	{Name: "Latest", Place: InRoom, run: (*turn).broadcastLatest},
	{Name: "To", Place: InPlainRoom, run: (*turn).sendToGroup},
	{Name: "Send", Place: InBranch, run: (*turn).sendToEach},
	{Name: "Remove", Place: InBranch, run: (*turn).removeVisitor},
	{Name: "Invite", Place: InPlainRoom, run: func(t *turn) { t.err = t.room.Invite(t.in.Visitor, t.soon()) }},
	{Name: "List", Place: InLobbyRoom, run: func(t *turn) { t.room.List(game.Labels{"listed": "yes"}) }},
	{Name: "Unlist", Place: InLobbyRoom, run: func(t *turn) { t.room.Unlist() }},
	{Name: "AfterPlay", Place: InRoom, run: func(t *turn) { t.afterPlay(t.soon()) }},
	{Name: "SetTickInterval", Place: InRoom, run: (*turn).startTicks},
	{Name: "PublishStanding", Place: InRoom, run: (*turn).publishStanding},
	{Name: "Mirror", Place: InRoom, run: (*turn).mirror},
	{Name: "Round", Place: InRoom, run: (*turn).openRound},
	{Name: "Collect", Place: InRoom, run: (*turn).hurryRound},
	{Name: "Query", Place: InRoom, run: (*turn).query},
	{Name: "Scan", Place: InRoom, run: (*turn).scan},
	{Name: "Table", Place: InRoom, run: (*turn).editTables},
	{Name: "Islands", Place: InRoom, run: (*turn).askIslands},
	{Name: "Roster", Place: InPlainRoom, run: (*turn).readRoster},
	{Name: "Push", Place: InPlayer, run: (*turn).push},
	{Name: "Add", Place: InPlayer, run: (*turn).vote},
	{Name: "CatchUp", Place: InPlayer, run: (*turn).readPlayer},
})

// The verbs that end a match.
var (
	Close      = Verb{Name: "Close", Place: InRoom, run: func(t *turn) { t.part.Close() }}
	Expire     = Verb{Name: "ExpireAfter", Place: InRoom, run: func(t *turn) { t.part.ExpireAfter(Absence) }}
	Wait       = Verb{Name: "After, for days", Place: InRoom, run: func(t *turn) { t.after(Absence) }}
	WaitToPlay = Verb{Name: "AfterPlay, for days", Place: InRoom, run: func(t *turn) { t.afterPlay(Absence) }}

	Endings = []Verb{Close, Expire, Wait, WaitToPlay}
)

var allVerbs = slices.Concat(Verbs, Endings)

func commonVerbs(place Place) []Verb {
	return []Verb{
		{Name: "After", Place: place, run: func(t *turn) { t.after(t.soon()) }},
		{Name: "Cancel", Place: place, run: (*turn).cancel},
		{Name: "Ask", Place: place, run: func(t *turn) { t.ask(t.peer(), "") }},
		{Name: "Ask a stranger", Place: place, run: func(t *turn) { t.ask(t.in.Stranger, "") }},
		{Name: "Defer", Place: place, run: func(t *turn) { t.ask(t.peer(), t.part.Defer()) }},
		{Name: "Deliver", Place: place, run: func(t *turn) { t.deliver(false) }},
		{Name: "KeepDeadLetter", Place: place, run: func(t *turn) { t.deliver(t.DeadLetters == 0) }},
		{Name: "Durable", Place: place, run: (*turn).deliverDurably},
		{Name: "Task", Place: place, run: (*turn).startTasks},
		{Name: "Watch", Place: place, run: (*turn).watch},
		{Name: "Find", Place: place, run: (*turn).find},
		{Name: "Audit", Place: place, run: (*turn).readContext},
	}
}

func (t *turn) after(d time.Duration) {
	t.expect("After")
	t.part.After("After", d)
}

func (t *turn) afterPlay(d time.Duration) {
	t.expect("AfterPlay")
	t.room.AfterPlay("AfterPlay", d)
}

// cancel sets a timer, or cancels it if it is still pending.
func (t *turn) cancel() {
	if t.Pending[key("Cancel")] {
		t.arrive("Cancel")
		t.part.Cancel("Cancel")
		return
	}
	t.expect("Cancel")
	t.part.After("Cancel", t.soon())
}

func (t *turn) ask(to game.Address, caller game.Caller) {
	for note := range t.notes {
		t.expect("Ask", note)
		t.part.Ask(to, "question", question{Note: note, Caller: caller})
	}
}

func (t *turn) deliver(isUnwanted bool) {
	for note := range t.notes {
		t.Sequence++
		t.expect("Deliver", note)
		t.part.Deliver(t.peer(), "letter", letter{Note: note, Sequence: t.Sequence, IsUnwanted: isUnwanted})
	}
}

// DurableMark returns the text that a call of the verb Durable leaves in its part's state. The simulator searches the disks for it.
func DurableMark(id int) string { return key("Durable", id) }

func (t *turn) deliverDurably() {
	t.Marks = append(t.Marks, DurableMark(t.in.ID))
	t.part.Durable()
	t.deliver(false)
}

// startTasks stops the second one at once.
func (t *turn) startTasks() {
	for note := range t.notes {
		t.err = errand.Start(t.either, note)
		switch {
		case t.err != nil:
			return
		case note.Index == 1:
			errand.Stop(t.either, note)
		default:
			t.expect("Task", note)
		}
	}
}

// watch sets a monitor that must fire before the match ends, or one that it removes again.
func (t *turn) watch() {
	var id uint64
	switch t.in.ID % 3 {
	case 0:
		id, t.err = monitor.Watch(t.part, game.Address{Player: t.in.Visitor})
	case 1:
		id, t.err = monitor.WatchNode(t.part, "unknown")
	default:
		id, t.err = monitor.WatchWorker(t.part, "n1", 99)
	}

	if t.in.Count == 2 {
		monitor.Unwatch(t.part, id)
		return
	}
	t.expect("Watch", id)
}

func (t *turn) find() {
	if player := t.in.Stranger.Player; !t.Pending[key("Find", player)] {
		t.expect("Find", player)
		monitor.Find(t.part, player)
	}
}

func (t *turn) readContext() {
	c := t.part
	t.require(strings.HasSuffix(c.Topic(), ":"+c.ID()), "ID = %q in %s", c.ID(), c.Topic())
	t.require(c.HasRole("host") && !c.IsGuest() && c.CheckPrize(0) == nil, "a caller is restricted, although there is no authentication")
	t.require(c.Age() >= 0 && !crowd.IsIsland(c), "Age = %v, IsIsland = %v", c.Age(), crowd.IsIsland(c))
	if t.player != nil {
		t.require(t.player.Claim("name") == "", "a player has a claim, although there are no tokens")
	} else {
		t.require(crowd.CountDisplaced(t.room).Returning >= 0, "Displaced = %+v", crowd.CountDisplaced(t.room))
	}
	c.Audit("call %d", t.in.ID)
	c.Log().Debug("called", "at", c.Now(), "node", monitor.Locate(c, t.in.Other))
}

func (t *turn) broadcast(receivers []string, options ...game.Option) {
	t.receivers = receivers
	for note := range t.notes {
		t.room.Broadcast(NotePush, note, options...)
	}
}

func (t *turn) broadcastCorked() {
	t.receivers = t.in.Players
	for note := range t.notes {
		crowd.BroadcastCorked(t.room, NotePush, note)
	}
}

func (t *turn) broadcastToOthers() {
	others := slices.DeleteFunc(slices.Clone(t.in.Players), func(player string) bool { return player == t.in.Other.Player })
	t.broadcast(others, game.Except(t.in.Other.Player))
}

// broadcastLatest gives each push its own key, so none may replace another.
func (t *turn) broadcastLatest() {
	t.receivers = t.in.Players
	for note := range t.notes {
		t.room.Broadcast(NotePush, note, game.Latest(key(note)))
	}
}

func (t *turn) sendToGroup() {
	team := t.in.Players[t.in.ID%len(t.in.Players):]
	for _, player := range team {
		t.room.SetGroup(player, fmt.Sprint("team", t.in.ID))
	}
	t.broadcast(team, game.To(fmt.Sprint("team", t.in.ID)))
}

func (t *turn) sendToEach() {
	for member := range crowd.BranchMembers(t.room) {
		t.receivers = append(t.receivers, member)
		for note := range t.notes {
			t.room.Send(member, NotePush, note)
		}
	}
}

// removeVisitor leaves a visitor in another branch alone, because Remove would fail the handler.
func (t *turn) removeVisitor() {
	if crowd.Islands(t.room) == nil || slices.Contains(slices.Collect(crowd.BranchMembers(t.room)), t.in.Visitor) {
		t.room.Remove(t.in.Visitor)
	}
}

func (t *turn) startTicks() {
	t.expect("SetTickInterval")
	t.Ticks = 4 * t.in.Count
	t.room.SetTickInterval(tickInterval)
}

func (t *turn) publishStanding() {
	t.Standing = len(t.Executed)
	crowd.PublishStanding(t.room)
}

func (t *turn) mirror() {
	t.Mirrored = len(t.Executed)
	crowd.Mirror(t.room, t.view(t.room))
	t.publishStanding()
	crowd.PublishStanding(t.room, crowd.Quietly()) // a part that misses the first must run its hooks for this one
}

// openRound names the round after its call. A call that runs again must not reuse that name; Ledger.execute reports the repetition.
func (t *turn) openRound() {
	if _, hasClosed := t.Votes[fmt.Sprint(t.in.ID)]; hasClosed || t.Pending[key("Round", t.in.ID)] {
		return
	}

	t.expect("Round", t.in.ID)
	unused := crowd.NewRound(t.room)
	t.require(!unused.Status().IsOpen, "NewRound returned the open round %s", unused.Name())
	crowd.RoundOf(t.room, fmt.Sprint(t.in.ID)).Open(t.soon())
}

func (t *turn) hurryRound() {
	switch round := crowd.RoundOf(t.room, t.in.Round); {
	case !round.Status().IsOpen:
	case t.in.ID%3 == 0:
		round.Peek()
	case t.in.ID%3 == 1:
		round.Shorten(0)
	default:
		round.Collect()
	}
}

func (t *turn) vote() {
	if t.in.Round != "" && crowd.Add(t.player, t.in.Round, 0, 1) {
		t.Votes[t.in.Round]++
		crowd.SetScore(t.player, t.in.Round, 1, "")
	}
}

func (t *turn) query() {
	t.expect("Query", t.in.ID)
	crowd.Query(t.room, "count", census{ID: t.in.ID, Players: len(t.in.Players)})
}

func (t *turn) scan() {
	t.expect("Scan", t.in.ID)
	crowd.Scan(t.room, "rows", census{ID: t.in.ID, Players: len(t.in.Players)}, crowd.Cursor{})
}

// editTables keeps the same keys in a table and on a board, and their number in the ledger. All three are saved separately.
func (t *turn) editTables() {
	table, board := game.TableOf[string](t.room, "table"), t.room.Board("board")
	sizes := []int{table.Len(), len(maps.Collect(table.All())), board.Len(), len(board.Top(1000)), len(board.Range(1, 1000))}
	t.require(slices.Equal(slices.Compact(slices.Clone(sizes)), []int{t.Entries}), "table and board have sizes %v, want %d", sizes, t.Entries)

	name := fmt.Sprint(t.in.ID % 8)
	switch _, exists := table.Get(name); {
	case !exists:
		table.Put(name, strings.Repeat("x", 300*t.in.Count))
		board.Set(name, 1)
		t.require(board.Add(name, 1) == 2 && board.Around(name, 0)[0] == board.Place(name), "the board has lost %s", name)
	case t.Entries == 1:
		table.Delete(name)
		board.Clear()
	default:
		table.Delete(name)
		board.Delete(name)
	}
	t.Entries = table.Len()
}

func (t *turn) askIslands() {
	t.require(crowd.Lag(t.room) == 0, "Lag = %v outside a branch", crowd.Lag(t.room))
	t.require(crowd.ClockOffset(t.room) == 0, "ClockOffset = %v on the hub", crowd.ClockOffset(t.room))
	t.require(crowd.ReportedPayout(t.room) == crowd.Payout{}, "LastPayout = %v without a prize", crowd.ReportedPayout(t.room))
	for i, island := range crowd.Islands(t.room) {
		note := Note{ID: t.in.ID, Index: i}
		t.expect("Ask", note)
		crowd.SetCounted(t.room, island.Name, true)
		crowd.AskIsland(t.room, island.Name, t.in.Other, "question", question{Note: note})
	}
}

func (t *turn) readRoster() {
	c := t.room
	t.require(c.HasMember(t.in.Other.Player) && c.MemberCount() >= len(t.in.Players), "a member is missing at offset %d", c.Offset())
	t.require(c.Claim("name") == "", "a member has a claim, although there are no tokens")
	t.require(c.OwnGroup() == c.Group(c.Player()) && c.GroupLen(game.Spectators) <= 1, "the groups are wrong")
	t.require(crowd.BranchGroupLen(c, game.Spectators) == c.GroupLen(game.Spectators), "BranchGroupLen differs from GroupLen")
	t.require(slices.Equal(slices.Collect(crowd.BranchMembers(c)), slices.Collect(c.Members())), "BranchMembers differs from Members")
	t.require(c.PlayTimeLeft("AfterPlay") == 0 || t.Pending[key("AfterPlay")], "a play timer is set that has fired")
}

func (t *turn) push() {
	t.receivers = []string{t.part.Player()}
	for note := range t.notes {
		t.player.Push(NotePush, note)
	}
}

func (t *turn) readPlayer() {
	c := t.player
	t.require(c.HasSession() && !c.IsErased(), "the caller from %v, offline since %v, has no session", c.Network(), c.OfflineSince())
	t.require(!c.IsBanned(), "the caller is banned")
	t.require(c.IsMember() && !c.IsSpectator(), "the player has lost its seat")
	t.require(crowd.ReadStanding[View](c).Calls >= t.Standing, "ReadStanding is older than the last OnStanding")
}
