package loadtest

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"gamed/client"
	"gamed/internal/entity/part"
	"gamed/loadtest/measure"
	"gamed/protocol"
)

// talker is one player of the chat scenario. One goroutine talks; the client's callbacks run in another.
type talker struct {
	party  *party
	who    identity
	number uint64
	line   *line
	random *rand.Rand
	back   time.Duration // the shortest pause before the client reconnects; 0: the client's default
	fresh  chan struct{} // signalled when there is a new session, which is not in the room yet
	client *client.Client

	mu  sync.Mutex // guards rec
	rec TalkerRecord
}

// enter logs in and joins the room. If that fails, the record says why.
func (t *talker) enter(ctx context.Context) {
	addrs := mixed(t.random, t.party.addrs)
	o := t.party.options(t.who, t.line)
	o.BackoffMin, o.OnPush, o.OnGap, o.OnConnect = t.back, t.pushed, t.gap, t.connected
	for ctx.Err() == nil {
		if c, err := client.Dial(ctx, addrs, o); err == nil {
			t.client = c
			t.join(ctx)
			return
		}
	}
}

// join joins the room and stores the offset of its stream.
func (t *talker) join(ctx context.Context) bool {
	p, err := t.client.Join(ctx, t.rec.Room)
	if err != nil {
		return false
	}
	f := p.Fields()
	offset := uint64(f.IntOr("offset", 0))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Joined = true
	t.mark(Heard{Offset: offset, Start: true, At: time.Now()})
	return true
}

// mark records that the player's stream starts again at an offset. Pushes may have arrived before the answer that names the offset. The
// caller holds the mutex.
func (t *talker) mark(m Heard) {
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
	if p.Event == "state" { // it follows after missed, and replaces everything up to its offset
		t.mu.Lock()
		defer t.mu.Unlock()
		t.rec.Heard = append(t.rec.Heard, Heard{Offset: p.Offset, Start: true, At: time.Now()})
		return
	}
	f := p.Payload.Fields()
	from := f.Text("from")
	number, _, _ := strings.Cut(f.Text("text"), " ")
	n, err := strconv.Atoi(number)
	if err != nil {
		n = -1 // the judge will report it
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Heard = append(t.rec.Heard, Heard{Offset: p.Offset, From: from, N: n, At: time.Now()})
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
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Connections = append(t.rec.Connections, t.line.arrived(w))
	if w.Resumed && w.Missed[t.rec.Room] {
		t.rec.Heard = append(t.rec.Heard, Heard{Missed: true, At: time.Now()})
	}
	if !w.Resumed && len(t.rec.Connections) > 1 {
		select {
		case t.fresh <- struct{}{}:
		default:
		}
	}
}

// talk says one number after the other until stop is closed. It then waits for the last one, as long as ctx lives.
func (t *talker) talk(ctx context.Context, stop <-chan struct{}) {
	turns := t.party.player(t.number, len(t.party.talkers), t.party.o.Pause)
	for n, last := 1, false; !last && ctx.Err() == nil; n++ {
		due, ok := turns.Next(ctx, stop)
		if last = !ok; last {
			due = time.Now() // a last word after everything that was done to the nodes shows that the room works again
		}
		if !t.say(ctx, n, due, turns) {
			return
		}
	}
}

// say says a number until it is acknowledged. If the outcome of an attempt is unknown, it does not repeat the number, and the next number
// follows.
func (t *talker) say(ctx context.Context, n int, due time.Time, turns *measure.Player) bool {
	text := strconv.Itoa(n)
	if more := t.party.load.Payload - len(text) - 1; more > 0 {
		text += " " + strings.Repeat("x", more)
	}
	s := Saying{N: n, Sent: time.Now()}
	for ctx.Err() == nil {
		if !t.present(ctx) {
			continue
		}
		p, err := t.client.Call(ctx, t.rec.Room, "say", part.NewMap().Text("text", text))
		turns.Done(due, outcome(err), t.client.Node())
		if err == nil {
			f := p.Fields()
			s.Acknowledged, s.Offset, s.Done = true, uint64(f.Int("offset")), time.Now()
		}
		if err == nil {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.rec.Said = append(t.rec.Said, s)
			return true
		}
		if outcome(err) == string(protocol.CodeForbidden) { // the player is not in the room: this is a new session
			select {
			case t.fresh <- struct{}{}:
			default:
			}
		}
		waitUntil(ctx, time.Now().Add(20*time.Millisecond)) // a short pause is enough, because the client has waited or retried already
		s.Repeated = true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Said = append(t.rec.Said, s)
	return false
}

// present makes sure that the player has a session and is in the room.
func (t *talker) present(ctx context.Context) bool {
	if t.client == nil || closed(t.client.Done()) {
		t.mu.Lock()
		if t.client != nil && t.client.Err() != nil {
			t.rec.Ended = append(t.rec.Ended, t.client.Err().Error())
		}
		t.mu.Unlock()
		t.enter(ctx)
		return t.client != nil && !closed(t.client.Done())
	}
	select {
	case <-t.fresh:
		if !t.join(ctx) {
			select {
			case t.fresh <- struct{}{}:
			default:
			}
			waitUntil(ctx, time.Now().Add(50*time.Millisecond))
			return false
		}
	default:
	}
	return true
}

// heardAll reports whether the player has heard the last acknowledged word of every member of the room.
func (t *talker) heardAll() bool {
	last := map[string]Saying{}
	for _, other := range t.party.members[t.rec.Room] {
		other.mu.Lock()
		if n := len(other.rec.Said); n > 0 && other.rec.Said[n-1].Acknowledged {
			last[other.rec.Name] = other.rec.Said[n-1]
		}
		other.mu.Unlock()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(last, func(from string, s Saying) bool { return t.rec.knows(from, &s) })
	return len(last) == 0
}

// leave ends the session and completes the record.
func (t *talker) leave() {
	if t.client == nil {
		return
	}
	s := t.client.Stats()
	_ = t.client.Close() // always nil
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Sessions += s.Sessions
	t.rec.Duplicates += s.Duplicates
}
