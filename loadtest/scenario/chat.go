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

// Chat lets players say numbered messages. Every member of a room must hear each message once, in the same order.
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

// messagePause is the default mean pause between two messages of a player. With a shorter one a room's history may be too short for a
// resume.
const messagePause = 1500 * time.Millisecond

// PlayChat lets players say numbered messages in rooms with so many members. Players that do not fill a room stay away. Each room has slow
// further members who stop reading. PlayChat returns an error when the scenario could not be played. Broken promises are in the report.
func PlayChat(ctx context.Context, site Site, members, slow int) (*report.Report, error) {
	members = max(min(members, site.Players), 1)
	rooms := site.Players / members
	site.Players = rooms * members
	c, err := newCrowdWithPlayers(ctx, site, "talker")
	if err != nil {
		return nil, fmt.Errorf("chat: %w", err)
	}

	chat := newChatScenario(c, rooms)
	var tasks []playerTask
	for _, t := range chat.talkers {
		tasks = append(tasks, t.sendMessagesUntilStopped)
	}
	for i := range rooms * slow {
		tasks = append(tasks, chat.newSlowReaderTask(i, chat.talkers[i%rooms].rec.Room))
	}
	if err := chat.joinAndRunTasks(ctx, tasks); err != nil {
		return nil, fmt.Errorf("chat: %w", err)
	}

	rec, sum := chat.buildRecord()
	r := c.buildReport("chat", check.JudgeChat(rec)...)
	r.Words = sum
	return r, nil
}

// chatScenario is a crowd that talks.
type chatScenario struct {
	*crowd
	talkers    []*talker
	slowClosed atomic.Int64
}

// newChatScenario spreads the players over rooms.
func newChatScenario(c *crowd, rooms int) *chatScenario {
	p := &chatScenario{crowd: c}
	members := make([][]*talker, rooms)
	for i, v := range c.all {
		t := &talker{VirtualPlayer: v, mustRejoin: make(chan struct{}, 1)}
		t.rec = check.TalkerRecord{Name: v.Name, Room: "chat:party-" + c.runID + "-" + strconv.Itoa(i%rooms)}
		p.talkers = append(p.talkers, t)
		members[i%rooms] = append(members[i%rooms], t)
	}

	for i, t := range p.talkers {
		t.roomMembers = members[i%rooms]
	}
	return p
}

// joinAndRunTasks lets all players join, run their tasks, and leave. They leave when each has heard the last message of every other member
// in its room.
func (s *chatScenario) joinAndRunTasks(ctx context.Context, tasks []playerTask) error {
	entering, stop := context.WithTimeout(ctx, finishTimeout)
	defer stop()
	forEachParallel(s.talkers, func(t *talker) { t.loginAndJoin(entering) })
	defer forEachParallel(s.talkers, (*talker).logoutAndRecordStats)
	return s.runTasks(ctx, tasks, func(ctx context.Context) {
		end := time.Now().Add(finishTimeout)
		for _, t := range s.talkers {
			wait.Within(ctx, time.Until(end), t.hasHeardAllLastMessages) // the judge reports what is missing
		}
	})
}

// buildRecord returns the record for the judge, and the summary for the report.
func (s *chatScenario) buildRecord() (*check.ChatRecord, *report.Words) {
	rec := &check.ChatRecord{Lossy: s.Lossy()}
	sum := &report.Words{Slow: s.slowClosed.Load()}
	for _, t := range s.talkers {
		t.mu.Lock()
		one := t.rec
		t.mu.Unlock()
		rec.Talkers = append(rec.Talkers, &one)
		for _, said := range one.Said {
			if said.Acknowledged {
				sum.Said++
			}
		}
		sum.Heard += int64(len(one.Heard))
	}
	return rec, sum
}

// talker is one player of the chat scenario. One goroutine talks; the client's callbacks run in another.
type talker struct {
	*VirtualPlayer
	roomMembers []*talker     // all members
	minBackoff  time.Duration // the shortest pause before the client reconnects; 0: the client's default
	mustRejoin  chan struct{} // signalled when there is a new session, which is not in the room yet
	rec         check.TalkerRecord
}

// loginAndJoin logs in and joins the room. If that fails, the record says why.
func (t *talker) loginAndJoin(ctx context.Context) {
	o := t.clientOptions()
	o.BackoffMin = t.minBackoff
	o.OnPush = t.recordPush
	o.OnGap = t.recordGap
	o.OnConnect = t.handleWelcome

	for ctx.Err() == nil {
		if t.login(ctx, o) == nil {
			t.joinRoom(ctx)
			return
		}
	}
}

// joinRoom joins the room and stores the offset of its stream.
func (t *talker) joinRoom(ctx context.Context) (ok bool) {
	p, err := t.Join(ctx, t.rec.Room)
	if err != nil {
		return false
	}

	f := p.Fields()
	offset := uint64(f.IntOr("offset", 0))
	t.mu.Lock()
	defer t.mu.Unlock()

	t.rec.Joined = true
	t.recordStreamStart(check.Heard{Offset: offset, Start: true, At: time.Now()})
	return true
}

// recordStreamStart records that the player's stream starts again at an offset. Pushes may have arrived before the answer that names the
// offset. The caller holds the mutex.
func (t *talker) recordStreamStart(start check.Heard) {
	i := len(t.rec.Heard)
	for i > 0 && !t.rec.Heard[i-1].Start && t.rec.Heard[i-1].Offset > start.Offset {
		i--
	}
	t.rec.Heard = slices.Insert(t.rec.Heard, i, start)
}

func (t *talker) recordPush(p client.Push) {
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

func (t *talker) recordGap(g client.Gap) {
	if g.Topic != t.rec.Room {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Gaps = append(t.rec.Gaps, g)
}

func (t *talker) handleWelcome(w client.Connected) {
	t.VirtualPlayer.recordConnection(w)
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.Resumed && w.Missed[t.rec.Room] {
		t.rec.Heard = append(t.rec.Heard, check.Heard{Missed: true, At: time.Now()})
	}
	if !w.Resumed && len(t.connections) > 1 {
		wait.TrySignal(t.mustRejoin)
	}
}

// sendMessagesUntilStopped says one number after the other until stop is closed. It then waits for the last one, as long as ctx lives.
func (t *talker) sendMessagesUntilStopped(ctx context.Context, stop <-chan struct{}) {
	if t.schedule == nil {
		t.schedule = t.crowd.newCallSchedule(t.Number, t.crowd.Players, messagePause)
	}

	for n, last := 1, false; !last && ctx.Err() == nil; n++ {
		due, ok := t.schedule.Next(ctx, stop)
		last = !ok
		if last {
			due = time.Now() // a last message after everything that was done to the nodes shows that the room works again
		}
		if !t.sendUntilAcknowledged(ctx, n, due) {
			return
		}
	}
}

// sendUntilAcknowledged says a number until it is acknowledged. After a failed attempt it marks the number as repeated,
// because listeners may then hear it twice.
func (t *talker) sendUntilAcknowledged(ctx context.Context, messageNumber int, due time.Time) (isAcknowledged bool) {
	text := strconv.Itoa(messageNumber)
	if more := t.crowd.Load.Payload - len(text) - 1; more > 0 {
		text += " " + strings.Repeat("x", more)
	}

	s := check.Saying{N: messageNumber, Sent: time.Now()}
	for ctx.Err() == nil {
		if !t.ensureInRoom(ctx) {
			continue
		}

		p, err := t.Call(ctx, t.rec.Room, "say", part.NewMap().Text("text", text))
		t.schedule.Done(due, outcomeCode(err), t.Node())
		if err == nil {
			f := p.Fields()
			s.Acknowledged = true
			s.Offset = uint64(f.Int("offset"))
			s.Done = time.Now()
			break
		}

		if outcomeCode(err) == string(protocol.CodeForbidden) { // the player is not in the room: this is a new session
			wait.TrySignal(t.mustRejoin)
		}

		wait.Sleep(ctx, 20*time.Millisecond) // a short pause is enough, because the client has waited or retried already
		s.Repeated = true
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	t.rec.Said = append(t.rec.Said, s)
	return s.Acknowledged
}

// ensureInRoom makes sure that the player has a session and is in the room.
func (t *talker) ensureInRoom(ctx context.Context) (isInRoom bool) {
	if t.Client == nil || wait.IsClosed(t.Done()) {
		t.mu.Lock()
		if t.Client != nil && t.Err() != nil {
			t.rec.Ended = append(t.rec.Ended, t.Err().Error())
		}
		t.mu.Unlock()
		t.loginAndJoin(ctx)
		return t.Client != nil && !wait.IsClosed(t.Done())
	}

	select {
	case <-t.mustRejoin:
		if !t.joinRoom(ctx) {
			wait.TrySignal(t.mustRejoin)
			wait.Sleep(ctx, 50*time.Millisecond)
			return false
		}
	default:
	}
	return true
}

// hasHeardAllLastMessages reports whether the player has heard the last acknowledged message of every member of the room.
func (t *talker) hasHeardAllLastMessages() bool {
	last := map[string]check.Saying{}
	for _, other := range t.roomMembers {
		other.mu.Lock()
		if n := len(other.rec.Said); n > 0 && other.rec.Said[n-1].Acknowledged {
			last[other.rec.Name] = other.rec.Said[n-1]
		}
		other.mu.Unlock()
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	maps.DeleteFunc(last, func(from string, s check.Saying) bool { return t.rec.HasHeard(from, &s) })
	return len(last) == 0
}

// logoutAndRecordStats ends the session and completes the record.
func (t *talker) logoutAndRecordStats() {
	if t.Client == nil {
		return
	}
	s := t.Stats()
	t.VirtualPlayer.logout()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Connections = t.connections
	t.rec.Sessions += s.Sessions
	t.rec.Duplicates += s.Duplicates
}
