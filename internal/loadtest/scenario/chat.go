package scenario

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report"
	"gamed/internal/part"
	"gamed/loadtest"
	"gamed/protocol"
)

// Chat lets players say numbered messages. Every member of a room must hear each message once, in the same order.
func Chat() command.Scenario {
	members := 10
	return command.Scenario{
		Name: "chat", Short: "Chat in rooms: everybody gets every message once, in the same order", Players: 200, Stages: "15s:200",
		ToleratesErrors: true,
		Flags:           func(f *pflag.FlagSet) { f.IntVar(&members, "members", members, "members of each room") },
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			return PlayChat(ctx, s, members, 0)
		},
	}
}

// messagePause is the default mean pause between two messages of a player. With a shorter one a room's history may be too short for a
// resume.
const messagePause = 1500 * time.Millisecond

// PlayChat lets players say numbered messages in rooms of the given size. Players that do not fill a room stay away. slow is the number of
// extra members per room who stop reading. PlayChat returns an error when the scenario could not be played. Violations are in the report.
func PlayChat(ctx context.Context, site Site, members, slow int) (*report.Report, error) {
	members = max(min(members, site.Players), 1)
	rooms := site.Players / members
	talkers := rooms * members
	chat := newChatScenario(talkers, rooms, site.Load.Payload)

	site.Pause = cmp.Or(site.Pause, messagePause)
	site.Players = rooms * (members + slow)
	site.Load.Stages = site.Load.Stages.Scale(float64(members+slow) / float64(members)) // the slow members skip their turns
	play := func(ctx context.Context, p *loadtest.Player) error {
		i := p.Number - site.FirstPlayer()
		if i >= talkers {
			return chat.playSlowReader(ctx, p, chat.talkers[i%rooms].rec.Room)
		}

		t := chat.talkers[i]
		t.enter(ctx, p, &playerDialer{connect: p.Dial})
		for turn := range p.Turns(ctx) {
			t.sendUntilAcknowledged(turn)
		}
		chat.finish(ctx, t)
		return nil
	}

	r, err := loadtest.Scenario{Name: "chat", Play: play, MayLoseSessions: true}.Run(ctx, site)
	if err != nil {
		return nil, err
	}

	r.Players = talkers
	r.AddViolations(check.JudgeChat(chat.summarizeWords(r))...)
	return r, nil
}

// chatScenario is the players who talk.
type chatScenario struct {
	talkers    []*talker
	talking    sync.WaitGroup // players who have not said their last message
	slowClosed atomic.Int64
}

// newChatScenario spreads players over rooms. Their messages are padded to payloadBytes.
func newChatScenario(players, rooms, payloadBytes int) *chatScenario {
	s := &chatScenario{}
	prefix := "chat:party-" + strconv.FormatUint(rand.Uint64(), 36) + "-"
	members := make([][]*talker, max(rooms, 0))
	for i := range players {
		t := &talker{payloadBytes: payloadBytes, mustRejoin: make(chan struct{}, 1)}
		t.rec.Room = prefix + strconv.Itoa(i%rooms)
		s.talkers = append(s.talkers, t)
		members[i%rooms] = append(members[i%rooms], t)
	}

	for i, t := range s.talkers {
		t.roomMembers = members[i%rooms]
	}
	s.talking.Add(len(s.talkers))
	return s
}

// hearingTimeout is how long the last messages may take. It is shorter than crowd.FinishTimeout, so that a player can log out before the
// run abandons it.
const hearingTimeout = crowd.FinishTimeout - 5*time.Second

// finish lets a player say a last message, which shows that the room works again after all faults. The player leaves when it has heard the
// last message of every other member.
func (s *chatScenario) finish(ctx context.Context, t *talker) {
	ctx, stop := context.WithTimeout(ctx, hearingTimeout)
	defer stop()

	t.sendUntilAcknowledged(ctx)
	s.talking.Done()
	s.talking.Wait()
	wait.Within(ctx, hearingTimeout, t.hasHeardAllLastMessages) // the checker reports what is missing
	t.logoutAndRecordStats()
	t.observeDeliveries()
}

// observeDeliveries measures how long each message took from its speaker to this player. Pushes can stall while all replies are fast.
func (t *talker) observeDeliveries() {
	said := map[string][]check.Saying{}
	for _, other := range t.roomMembers {
		other.mu.Lock()
		said[other.rec.Name] = other.rec.Said
		other.mu.Unlock()
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, heard := range t.rec.Heard {
		if messages := said[heard.From]; heard.N >= 1 && heard.N <= len(messages) {
			t.Observe("delivery", heard.At.Sub(messages[heard.N-1].Sent))
		}
	}
}

// summarizeWords adds the summary to the report, and returns the record for the checker.
func (s *chatScenario) summarizeWords(r *report.Report) *check.ChatRecord {
	rec := &check.ChatRecord{Lossy: r.Lossy}
	r.Words = &report.Words{Slow: s.slowClosed.Load()}
	for _, t := range s.talkers {
		t.mu.Lock()
		one := t.rec
		t.mu.Unlock()
		rec.Talkers = append(rec.Talkers, &one)
		for _, said := range one.Said {
			if said.Acknowledged {
				r.Words.Said++
			}
		}
		r.Words.Heard += int64(len(one.Heard))
	}
	return rec
}

// talker is one player of the chat scenario. One goroutine talks; the client's callbacks run in another.
type talker struct {
	*loadtest.Player
	dialer       *playerDialer
	roomMembers  []*talker // all members
	payloadBytes int
	minBackoff   time.Duration // the minimum reconnect backoff; 0: the client's default
	mustRejoin   chan struct{} // signalled when there is a new session, which is not in the room yet

	mu  sync.Mutex // guards rec
	rec check.TalkerRecord
}

// enter lets the player log in and join its room. If that fails, the player retries with its first message.
func (t *talker) enter(ctx context.Context, p *loadtest.Player, dialer *playerDialer) {
	t.Player = p
	t.dialer = dialer
	t.mu.Lock()
	t.rec.Name = p.Name
	t.mu.Unlock()

	ctx, stop := context.WithTimeout(ctx, crowd.FinishTimeout)
	defer stop()
	t.loginAndJoin(ctx)
}

// loginAndJoin retries the login until it succeeds or ctx ends, and then tries once to join the room.
func (t *talker) loginAndJoin(ctx context.Context) {
	o := client.Options{Dialer: t.dialer.dial, BackoffMin: t.minBackoff, OnPush: t.recordPush, OnGap: t.recordGap, OnConnect: t.handleWelcome}
	for ctx.Err() == nil {
		if t.Login(ctx, o) == nil {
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

// recordStreamStart records that the player's stream starts again at an offset. Pushes may have arrived before the reply that names the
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

	if p.Event == "state" { // a snapshot after missed pushes; it replaces everything up to its offset
		t.rec.Heard = append(t.rec.Heard, check.Heard{Offset: p.Offset, Start: true, At: time.Now()})
		return
	}

	f := p.Payload.Fields()
	from := f.Text("from")
	number, _, _ := strings.Cut(f.Text("text"), " ")
	n, err := strconv.Atoi(number)
	if err != nil {
		n = -1 // the checker will report it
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
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.Resumed && w.Missed[t.rec.Room] {
		t.rec.Heard = append(t.rec.Heard, check.Heard{Missed: true, At: time.Now()})
	}
	if !w.Resumed && len(t.Connections()) > 1 {
		wait.TrySignal(t.mustRejoin)
	}
}

// sendUntilAcknowledged says the next number until it is acknowledged, or ctx ends. After a failed attempt it marks the number as repeated,
// because listeners may then hear it twice.
func (t *talker) sendUntilAcknowledged(ctx context.Context) {
	t.mu.Lock()
	messageNumber := len(t.rec.Said) + 1
	t.mu.Unlock()

	text := strconv.Itoa(messageNumber)
	if more := t.payloadBytes - len(text) - 1; more > 0 {
		text += " " + strings.Repeat("x", more)
	}

	s := check.Saying{N: messageNumber, Sent: time.Now()}
	for ctx.Err() == nil {
		if !t.ensureInRoom(ctx) {
			continue
		}

		p, err := t.Call(ctx, t.rec.Room, "say", part.NewMap().Text("text", text), protocol.CodeForbidden)
		if err == nil {
			f := p.Fields()
			s.Acknowledged = true
			s.Offset = uint64(f.Int("offset"))
			s.Done = time.Now()
			break
		}

		if crowd.OutcomeCode(err) == string(protocol.CodeForbidden) { // the player is not in the room: this is a new session
			wait.TrySignal(t.mustRejoin)
		}

		wait.Sleep(ctx, 20*time.Millisecond) // a short pause is enough, because the client has waited or retried already
		s.Repeated = true
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	t.rec.Said = append(t.rec.Said, s)
}

// ensureInRoom makes sure that the player has a session and is in the room.
func (t *talker) ensureInRoom(ctx context.Context) (isInRoom bool) {
	if c := t.Client(); c == nil || wait.IsClosed(c.Done()) {
		t.mu.Lock()
		if c != nil && c.Err() != nil {
			t.rec.Ended = append(t.rec.Ended, c.Err().Error())
		}
		t.mu.Unlock()
		t.loginAndJoin(ctx)
		return t.Client() != nil && !wait.IsClosed(t.Client().Done())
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

// logoutAndRecordStats ends the session, and adds the client's connections and statistics to t.rec for the checker.
func (t *talker) logoutAndRecordStats() {
	c := t.Client()
	if c == nil {
		return
	}

	s := c.Stats()
	_ = c.Close() // always nil
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Connections = nil
	for _, c := range t.Connections() {
		t.rec.Connections = append(t.rec.Connections, check.Connection(c))
	}
	t.rec.Sessions += s.Sessions
	t.rec.Duplicates += s.Duplicates
}
