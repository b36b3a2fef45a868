package scenario

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"gamed/client"
	"gamed/internal/part"
	"gamed/internal/wait"
	"gamed/loadtest/check"
	"gamed/loadtest/report"
	"gamed/protocol"
)

// Chat lets players say numbered words. Every member of a room must hear each word once, in the same order.
func Chat() Scenario {
	members := 10
	return Scenario{
		Name: "chat", Short: "Talk in rooms: everybody hears every word once, in the same order", Players: 200, Stages: "15s:200",
		Flags: func(f *pflag.FlagSet) { f.IntVar(&members, "members", members, "members of each room") },
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			return PlayChat(ctx, s, members, 0)
		},
	}
}

// wordPause is the default mean pause between two words of a player. With a shorter one a room's history may be too short for a resume.
const wordPause = 1500 * time.Millisecond

// PlayChat lets players say numbered words in rooms with so many members. Players that do not fill a room stay away. Each room has slow
// further members who stop reading. PlayChat returns an error when the scenario could not be played. Broken promises are in the report.
func PlayChat(ctx context.Context, site Site, members, slow int) (*report.Report, error) {
	members = max(min(members, site.Players), 1)
	rooms := site.Players / members
	site.Players = rooms * members
	c, err := gather(ctx, site, "talker")
	if err != nil {
		return nil, fmt.Errorf("chat: %w", err)
	}

	p := newParty(c, rooms)
	var works []work
	for _, t := range p.talkers {
		works = append(works, t.talk)
	}
	for i := range rooms * slow {
		works = append(works, p.drowse(i, p.talkers[i%rooms].rec.Room))
	}
	if err := p.talk(ctx, works); err != nil {
		return nil, fmt.Errorf("chat: %w", err)
	}

	rec, sum := p.record()
	r := c.report("chat", check.JudgeChat(rec)...)
	r.Words = sum
	return r, nil
}

// party is a crowd that talks.
type party struct {
	*crowd
	talkers    []*talker
	slowClosed atomic.Int64
}

// newParty spreads the players over rooms.
func newParty(c *crowd, rooms int) *party {
	p := &party{crowd: c}
	members := make([][]*talker, rooms)
	for i, v := range c.all {
		t := &talker{Visitor: v, fresh: make(chan struct{}, 1)}
		t.rec = check.TalkerRecord{Name: v.Name, Room: "chat:party-" + c.run + "-" + strconv.Itoa(i%rooms)}
		p.talkers = append(p.talkers, t)
		members[i%rooms] = append(members[i%rooms], t)
	}

	for i, t := range p.talkers {
		t.room = members[i%rooms]
	}
	return p
}

// talk lets all players join, do their work, and leave. They leave when each has heard the last word of every other member in its room.
func (p *party) talk(ctx context.Context, works []work) error {
	entering, stop := context.WithTimeout(ctx, settleLimit)
	defer stop()
	each(p.talkers, func(t *talker) { t.enter(entering) })
	defer each(p.talkers, (*talker).leave)
	return p.play(ctx, works, func(ctx context.Context) {
		end := time.Now().Add(settleLimit)
		for _, t := range p.talkers {
			wait.Within(ctx, time.Until(end), t.heardAll) // the judge reports what is missing
		}
	})
}

// record returns the record for the judge, and the summary for the report.
func (p *party) record() (*check.ChatRecord, *report.Words) {
	rec, sum := &check.ChatRecord{Lossy: p.Lossy()}, &report.Words{Slow: p.slowClosed.Load()}
	for _, t := range p.talkers {
		t.mu.Lock()
		one := t.rec
		t.mu.Unlock()
		rec.Talkers = append(rec.Talkers, &one)
		for _, s := range one.Said {
			if s.Acknowledged {
				sum.Said++
			}
		}
		sum.Heard += int64(len(one.Heard))
	}
	return rec, sum
}

// talker is one player of the chat scenario. One goroutine talks; the client's callbacks run in another.
type talker struct {
	*Visitor
	room  []*talker     // all members
	back  time.Duration // the shortest pause before the client reconnects; 0: the client's default
	fresh chan struct{} // signalled when there is a new session, which is not in the room yet
	rec   check.TalkerRecord
}

// enter logs in and joins the room. If that fails, the record says why.
func (t *talker) enter(ctx context.Context) {
	o := t.options()
	o.BackoffMin = t.back
	o.OnPush = t.pushed
	o.OnGap = t.gap
	o.OnConnect = t.connected

	for ctx.Err() == nil {
		if t.login(ctx, o) == nil {
			t.join(ctx)
			return
		}
	}
}

// join joins the room and stores the offset of its stream.
func (t *talker) join(ctx context.Context) bool {
	p, err := t.Join(ctx, t.rec.Room)
	if err != nil {
		return false
	}

	f := p.Fields()
	offset := uint64(f.IntOr("offset", 0))
	t.mu.Lock()
	defer t.mu.Unlock()

	t.rec.Joined = true
	t.mark(check.Heard{Offset: offset, Start: true, At: time.Now()})
	return true
}

// mark records that the player's stream starts again at an offset. Pushes may have arrived before the answer that names the offset. The
// caller holds the mutex.
func (t *talker) mark(m check.Heard) {
	i := len(t.rec.Heard)
	for i > 0 && !t.rec.Heard[i-1].Start && t.rec.Heard[i-1].Offset > m.Offset {
		i--
	}
	t.rec.Heard = slices.Insert(t.rec.Heard, i, m)
}

func (t *talker) pushed(p client.Push) {
	if p.Topic != t.rec.Room || p.Offset == 0 {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	if p.Event == "state" { // it follows after missed, and replaces everything up to its offset
		t.rec.Heard = append(t.rec.Heard, check.Heard{Offset: p.Offset, Start: true, At: time.Now()})
		return
	}

	f := p.Payload.Fields()
	from := f.Text("from")
	number, _, _ := strings.Cut(f.Text("text"), " ")
	n, err := strconv.Atoi(number)
	if err != nil {
		n = -1 // the judge will report it
	}
	t.rec.Heard = append(t.rec.Heard, check.Heard{Offset: p.Offset, From: from, N: n, At: time.Now()})
}

func (t *talker) gap(g client.Gap) {
	if g.Topic != t.rec.Room {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Gaps = append(t.rec.Gaps, g)
}

func (t *talker) connected(w client.Connected) {
	t.Visitor.connected(w)
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.Resumed && w.Missed[t.rec.Room] {
		t.rec.Heard = append(t.rec.Heard, check.Heard{Missed: true, At: time.Now()})
	}
	if !w.Resumed && len(t.connections) > 1 {
		wait.Offer(t.fresh)
	}
}

// talk says one number after the other until stop is closed. It then waits for the last one, as long as ctx lives.
func (t *talker) talk(ctx context.Context, stop <-chan struct{}) {
	if t.turns == nil {
		t.turns = t.crowd.schedule(t.Number, t.crowd.Players, wordPause)
	}

	for n, last := 1, false; !last && ctx.Err() == nil; n++ {
		due, ok := t.turns.Next(ctx, stop)
		last = !ok
		if last {
			due = time.Now() // a last word after everything that was done to the nodes shows that the room works again
		}
		if !t.say(ctx, n, due) {
			return
		}
	}
}

// say says a number until it is acknowledged. If the outcome of an attempt is unknown, it does not repeat the number, and the next number
// follows.
func (t *talker) say(ctx context.Context, n int, due time.Time) bool {
	text := strconv.Itoa(n)
	if more := t.crowd.Load.Payload - len(text) - 1; more > 0 {
		text += " " + strings.Repeat("x", more)
	}

	s := check.Saying{N: n, Sent: time.Now()}
	for ctx.Err() == nil {
		if !t.present(ctx) {
			continue
		}

		p, err := t.Call(ctx, t.rec.Room, "say", part.NewMap().Text("text", text))
		t.turns.Done(due, outcome(err), t.Node())
		if err == nil {
			f := p.Fields()
			s.Acknowledged = true
			s.Offset = uint64(f.Int("offset"))
			s.Done = time.Now()
			break
		}

		if outcome(err) == string(protocol.CodeForbidden) { // the player is not in the room: this is a new session
			wait.Offer(t.fresh)
		}

		wait.Sleep(ctx, 20*time.Millisecond) // a short pause is enough, because the client has waited or retried already
		s.Repeated = true
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	t.rec.Said = append(t.rec.Said, s)
	return s.Acknowledged
}

// present makes sure that the player has a session and is in the room.
func (t *talker) present(ctx context.Context) bool {
	if t.Client == nil || wait.IsClosed(t.Done()) {
		t.mu.Lock()
		if t.Client != nil && t.Err() != nil {
			t.rec.Ended = append(t.rec.Ended, t.Err().Error())
		}
		t.mu.Unlock()
		t.enter(ctx)
		return t.Client != nil && !wait.IsClosed(t.Done())
	}

	select {
	case <-t.fresh:
		if !t.join(ctx) {
			wait.Offer(t.fresh)
			wait.Sleep(ctx, 50*time.Millisecond)
			return false
		}
	default:
	}
	return true
}

// heardAll reports whether the player has heard the last acknowledged word of every member of the room.
func (t *talker) heardAll() bool {
	last := map[string]check.Saying{}
	for _, other := range t.room {
		other.mu.Lock()
		if n := len(other.rec.Said); n > 0 && other.rec.Said[n-1].Acknowledged {
			last[other.rec.Name] = other.rec.Said[n-1]
		}
		other.mu.Unlock()
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	maps.DeleteFunc(last, func(from string, s check.Saying) bool { return t.rec.Knows(from, &s) })
	return len(last) == 0
}

// leave ends the session and completes the record.
func (t *talker) leave() {
	if t.Client == nil {
		return
	}
	s := t.Stats()
	t.Visitor.leave()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Connections = t.connections
	t.rec.Sessions += s.Sessions
	t.rec.Duplicates += s.Duplicates
}
