package crowd

import (
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/part/typed"
)

// Round counts a crowd, such as the answers to one question. The player parts add to the round on all nodes in parallel with [Add], and the
// room gets the exact sum in [OnTally]. A Round is valid only during the handler, so store its name.
type Round struct {
	ctx  *game.RoomContext
	name string
}

// NewRound returns a round with a random name, which the room has not used. Store its [Round.Name], and publish it in the [Standing].
func NewRound(c *game.RoomContext) Round {
	return RoundOf(c, strconv.FormatUint(typed.Raw(c).Rand.Uint64(), 36))
}

// RoundOf returns the round of this name, which must be valid UTF-8. A name serves one round in the room's lifetime, so take it from
// [NewRound]. The room detects the reuse of an open round, and of the last 1,024 that have closed within 30 days.
func RoundOf(c *game.RoomContext, name string) Round { return Round{ctx: c, name: checkRound(name)} }

// Name returns the name for [RoundOf], [Add] and [SetScore].
func (r Round) Name() string { return r.name }

func (r Round) hasClosed() bool {
	return part.UsedRounds{Entries: typed.Raw(r.ctx).Entries}.Has(r.name)
}

// Open starts the round's countdown. After d of play time plus the [NetworkAllowance], the round closes and its tally goes to [OnTally].
// Call Open before the pushes and the [Standing] that announce the round. [Add] succeeds until the round closes, so a player part needs no
// deadline of its own.
//
// Every call that a node has received in that time is executed before the round closes. With a healthy store, the opening is persisted
// before the pushes are sent, and all additions are persisted before the pushes of [OnTally] are sent. In a [Branched] room, each branch
// counts the time from when it got the round. Open panics if the round is open or has closed, or if the room has no OnTally.
func (r Round) Open(d time.Duration) {
	typed.RequireHandler(r.ctx, "crowd.OnTally", "")
	if r.Status().IsOpen || r.hasClosed() {
		panic(part.UsedRoundError(r.name))
	}
	typed.Raw(r.ctx).OpenRound(r.name, max(d, 0)+NetworkAllowance)
}

// Shorten reduces the play time of an open round to d, counted from its opening. It never adds time.
func (r Round) Shorten(d time.Duration) {
	typed.Raw(r.ctx).ShortenRound(r.name, max(d, 0)+NetworkAllowance)
}

// Collect closes the round on all nodes and passes the total of what the players have added to [OnTally], even if nodes crash. It first
// waits until a server outage ([Stoppage]) is over, and until the calls that the nodes have received are executed. The round need not have
// been opened. Collect panics if OnTally has already got the round's result, or if the room has no OnTally.
func (r Round) Collect() {
	typed.RequireHandler(r.ctx, "crowd.OnTally", "")
	if !r.Status().IsOpen && r.hasClosed() {
		panic(part.UsedRoundError(r.name))
	}
	typed.Raw(r.ctx).Collect(part.FinalTally(r.name))
}

// Peek passes the round's sum so far to [OnTally], and leaves the round open. It panics if the room has no OnTally.
func (r Round) Peek() {
	typed.RequireHandler(r.ctx, "crowd.OnTally", "")
	typed.Raw(r.ctx).Collect(part.TallyRequest{Kind: part.TallyPeek, Round: r.name})
}

// RoundStatus describes the countdown that [Round.Open] has started. The zero value is a round that is not open.
type RoundStatus struct {
	IsOpen   bool
	OpenedAt time.Time     // on the clock of the members' player parts
	Left     time.Duration // play time, without the NetworkAllowance; negative when the players' time is up
	Stoppage time.Duration // how long the play clock has been stopped since the opening
}

// Status returns the round's countdown. A player who receives the round late has only Left to answer, so include it in [game.View] and
// [game.OnReplay].
func (r Round) Status() RoundStatus {
	countdown, isOpen := r.countdown()
	if !isOpen {
		return RoundStatus{}
	}
	return RoundStatus{IsOpen: true, OpenedAt: countdown.StartedAt, Left: countdown.Left - NetworkAllowance, Stoppage: countdown.Stoppage}
}

// countdown returns the round's countdown, including this handler's changes, which the room's clock does not know yet.
func (r Round) countdown() (countdown part.Countdown, isOpen bool) {
	clock := typed.Raw(r.ctx).Clock
	countdown, isOpen = clock.Read(r.name, true)
	effects := typed.Raw(r.ctx).Outcome().Effects
	for i := range effects {
		switch e := &effects[i]; {
		case e.Kind == part.EffectCollect && *e.Tally == part.FinalTally(r.name) && !isOpen:
			countdown = part.Countdown{StartedAt: clock.Now()}
			isOpen = true
		case e.Name != r.name:
		case e.Kind == part.EffectOpenRound && !isOpen:
			countdown = part.Countdown{StartedAt: clock.Now(), Left: e.After}
			isOpen = true
		case e.Kind == part.EffectShortenRound && isOpen:
			played := clock.Now().Sub(countdown.StartedAt) - countdown.Stoppage
			countdown.Left = min(countdown.Left, e.After-played)
		}
	}
	return countdown, isOpen
}

// Add adds n to one of the counters of the room's round with this name; see [Tally.Slots]. It returns false if the round is closed, or the
// room does not exist. It panics unless slot is 0 to 31, and the name is valid UTF-8. If the player is not a member, a call or a Deliver
// message that adds first waits until the room confirms that it still exists. Other handlers of a non-member add to the room that the part
// last saw under this topic.
//
// A round expires 10 min after its last use. A player's additions survive failovers until the round is closed, for at most a week. A player
// can add to 256 open rounds across all topics; more are reported as dead letters.
func Add(c *game.PlayerContext, round string, slot int, n int64) bool {
	return typed.Raw(c).Tallies.Add(c.Topic(), checkRound(round), checkSlot(slot), n)
}

// SetScore replaces the player's score in a round; a negative score removes it. It returns false like [Add], and panics if the label
// exceeds 128 bytes.
func SetScore(c *game.PlayerContext, round string, score int32, label string) bool {
	return typed.Raw(c).Tallies.SetScore(c.Topic(), checkRound(round), part.Scored{Player: c.Player(), Label: checkLabel(label), Score: score})
}

func checkLabel(label string) string {
	if len(label) > part.MaxTallyLabel {
		panic(fmt.Sprintf("crowd: the label of a score has %d bytes: want at most %d", len(label), part.MaxTallyLabel))
	}
	return label
}

func checkRound(round string) string {
	if !utf8.ValidString(round) {
		panic(fmt.Sprintf("crowd: round %q: choose a name that is valid UTF-8", round))
	}
	return round
}

// checkSlot panics if the index of a counter is out of range. The runtime would only return false from Add, which the game would mistake
// for a [Round] that is closed.
func checkSlot(slot int) int {
	if slot < 0 || slot >= part.TallySlots {
		panic(fmt.Sprintf("crowd: slot %d of a tally: want 0 to %d", slot, part.TallySlots-1))
	}
	return slot
}
