package scenario

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

const (
	// cheaterTimeout limits a cheater's dials, logins and writes.
	cheaterTimeout = 2 * time.Second
	// maxAttackTime is how long an attack continues after a question's time. If the attack has stalled the show, the show then ends, and can
	// be checked.
	maxAttackTime = 45 * time.Second
)

// cheater is a hostile player. It writes raw frames, because the client library keeps to the protocol. It knows the correct answers, and
// learns of each push as soon as any honest bot does. Only one goroutine at a time may use it.
type cheater struct {
	*crowd.VirtualPlayer
	scenario *showScenario
	index    int // among the cheaters of all generators
	random   *rand.Rand

	topic  string     // the topic of its branch, or of the show if that has no branches
	socket *rawSocket // nil: not connected
	ref    uint64     // the highest ref used
	rec    check.CheaterRecord
}

// cheaterIndex spreads the cheaters evenly over the players, so that each generator gets its share.
func cheaterIndex(player, players, cheaters int) (index int, isCheater bool) {
	index = player * cheaters / players
	return index, (player+1)*cheaters/players > index
}

// join begins a session with the client library, and joins the show.
func (c *cheater) join(ctx context.Context) (err error) {
	o := c.ClientOptions()
	o.OnConnect = nil // a cheater's login is not measured
	if err := c.Login(ctx, o); err != nil {
		return err
	}

	if c.topic, err = c.Branch(ctx, c.scenario.topic); err == nil {
		_, err = c.Join(ctx, c.topic)
	}
	return err
}

// play attacks until ctx ends. Each attack lasts from one result to the next, and the last one runs while the winners are counted.
func (c *cheater) play(ctx context.Context) {
	c.Abort() // the session stays open, so that the raw sockets can resume it
	c.connect(ctx)

	s := c.scenario
	for q := 1; q <= len(s.show.Questions)+1 && ctx.Err() == nil; q++ {
		c.random = rand.New(rand.NewPCG(s.Seed, 1<<62|uint64(c.index)<<20|uint64(q)))
		c.playQuestion(ctx, q, s.attacks[(s.Seed+uint64(c.index+q))%uint64(len(s.attacks))])
	}
}

// playQuestion runs an attack until question q has its result, and answers once.
func (c *cheater) playQuestion(ctx context.Context, q int, a attack) {
	s := c.scenario
	opened := s.firstPush[showEvent{event: "question", question: q}] // both are nil after the last question
	result := s.firstPush[showEvent{event: "result", question: q}]
	choice, after := c.planAnswer(min(q, len(s.show.Questions)))
	attackEnd := time.Now().Add(questionTime(s.show.Questions[0]) + maxAttackTime)
	nextAttack := time.After(randomDuration(c.random, a.interval))

	var answerDue <-chan time.Time
	for {
		select {
		case <-opened:
			opened = nil
			answerDue = time.After(after)
		case <-answerDue:
			answerDue = nil
			c.answer(ctx, q, choice)
		case now := <-nextAttack:
			if now.Before(attackEnd) {
				a.run(c, ctx)
				nextAttack = time.After(a.interval/2 + randomDuration(c.random, a.interval))
			}
		case <-result:
			if answerDue != nil { // the correct answer is public now
				c.answer(ctx, q, choice)
			}
			return
		case <-ctx.Done():
			return
		}
	}
}

// planAnswer returns what the cheater chooses, and how long after the question has opened.
func (c *cheater) planAnswer(q int) (choice int64, after time.Duration) {
	question := c.scenario.show.Questions[q-1]
	choice = int64(question.Answer)
	span := questionTime(question)

	switch c.random.IntN(6) {
	case 0: // a wrong answer, in the hope that the question will not be scored
		return (choice + 1) % int64(len(question.Choices)), randomDuration(c.random, span)
	case 1: // around the closing time
		return choice, span + c.scenario.grace - 200*time.Millisecond + randomDuration(c.random, time.Second)
	case 2: // after looking the answer up
		return choice, span + c.scenario.grace + randomDuration(c.random, 15*time.Second)
	}
	return choice, randomDuration(c.random, span+c.scenario.grace)
}

// answer claims that the cheater needed no time. It joins first, because an attack may have ended the membership.
func (c *cheater) answer(ctx context.Context, q int, choice int64) {
	payload := part.NewMap().Int("q", int64(q)).Int("choice", choice).Int("took_ms", pick[int64](c, 0, 0, -60_000)).Payload()
	c.rec.Answers = append(c.rec.Answers, check.CheaterAnswer{Q: q, Choice: choice, Sent: time.Now()})
	c.send(ctx, c.appendCall(c.appendCall(nil, "join", nil), "answer", payload))
}

// recordOutcome reads after the show what the cheater has gained. The reply to a repeated answer tells whether the first one was stored.
func (c *cheater) recordOutcome(ctx context.Context) error {
	if err := c.join(ctx); err != nil {
		return err
	}

	for i, a := range c.rec.Answers {
		_, err := c.Call(ctx, c.topic, "answer", part.NewMap().Int("q", int64(a.Q)).Int("choice", a.Choice))
		code := protocol.Code(crowd.OutcomeCode(err))
		if err != nil && code != protocol.CodeTooLate && code != protocol.CodeOut {
			return fmt.Errorf("repeat answer %d: %w", a.Q, err)
		}
		c.rec.Answers[i].IsStored = err == nil
	}

	me, err := c.Call(ctx, c.topic, "me", nil)
	if err != nil {
		return err
	}
	f := me.Fields()
	c.rec.Role = f.Text("role")
	c.rec.Points = f.Int("points")
	c.rec.Excused = int(f.IntOr("excused", 0))

	c.rec.Balance, err = parseBalance(c.Call(ctx, "bank:", "balance", nil))
	return cmp.Or(err, f.Err())
}

func (c *cheater) appendCall(frames []byte, event string, payload []byte) []byte {
	c.ref++
	return wire.AppendCall(frames, c.ref, c.topic, event, payload)
}

func (c *cheater) helloFrame(session string) []byte {
	o := c.ClientOptions()
	return wire.AppendHello(nil, wire.Hello{V: protocol.Version, Session: session,
		Name: o.Name, HasName: o.Name != "", Token: o.Token, HasToken: o.Token != ""})
}

// send reconnects if the server has closed the socket. The frames may be lost: a cheater is promised nothing.
func (c *cheater) send(ctx context.Context, frames []byte) {
	if c.socket == nil || wait.IsClosed(c.socket.closed) {
		c.connect(ctx)
	}
	if c.socket != nil {
		c.socket.write(frames)
	}
}

// connect replaces the socket, and resumes the last session.
func (c *cheater) connect(ctx context.Context) {
	if c.socket != nil {
		c.socket.close()
	}
	c.socket = c.dial(ctx)
	if c.socket == nil {
		return
	}

	c.socket.write(c.helloFrame(wire.LastSession))
	select {
	case ref := <-c.socket.welcomeRef:
		c.ref = max(c.ref, ref)
		c.rec.Resumes = append(c.rec.Resumes, time.Now())
	case <-c.socket.closed:
	case <-time.After(cheaterTimeout):
		c.socket.close()
	}
}

// dial connects to a random node, and returns nil if that fails. The socket closes when ctx ends.
func (c *cheater) dial(ctx context.Context) *rawSocket {
	dialing, stop := context.WithTimeout(ctx, cheaterTimeout)
	defer stop()

	conn, err := c.Dial(dialing, c.Island+pick(c, c.scenario.Addrs...))
	if err != nil {
		return nil
	}

	open, cancel := context.WithCancel(ctx)
	context.AfterFunc(open, func() { conn.Close() })
	s := &rawSocket{conn: conn, close: cancel, closed: open.Done(), welcomeRef: make(chan uint64, 1)}
	go s.discardFrames()
	return s
}

// rawSocket is a connection that ignores all of the server's frames but WELCOME. Any error closes it.
type rawSocket struct {
	conn       net.Conn
	close      func()
	closed     <-chan struct{}
	welcomeRef chan uint64 // the highest ref of the session
	isUnread   atomic.Bool // once set, nothing more is read
}

func (s *rawSocket) write(frames []byte) {
	_ = s.conn.SetWriteDeadline(time.Now().Add(cheaterTimeout)) // fails only when the write fails too
	if _, err := s.conn.Write(frames); err != nil {
		s.close()
	}
}

func (s *rawSocket) discardFrames() {
	defer s.close()

	in := bufio.NewReader(s.conn)
	var length uint32
	if binary.Read(in, binary.BigEndian, &length) != nil {
		return
	}
	body, err := io.ReadAll(io.LimitReader(in, int64(length)))
	welcome, isWelcome := wire.ParseWelcome(body)
	if err != nil || !isWelcome {
		return
	}
	s.welcomeRef <- welcome.Ref

	for !s.isUnread.Load() {
		if _, err := in.Discard(in.Size()); err != nil {
			return
		}
	}
	<-s.closed
}
