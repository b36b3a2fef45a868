package scenario

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/internal/wire"
)

// attack is something that a cheater repeats while a question is open.
type attack struct {
	name     string
	interval time.Duration // the mean time between two runs
	run      func(*cheater, context.Context)
}

var attacks = []attack{
	{name: "refs", interval: 300 * time.Millisecond, run: (*cheater).repeatRef},
	{name: "sockets", interval: 700 * time.Millisecond, run: (*cheater).openExtraSocket},
	{name: "resumes", interval: 500 * time.Millisecond, run: (*cheater).resume},
	{name: "joins", interval: 40 * time.Millisecond, run: (*cheater).leaveAndJoin}, // just within the default rate limit
	{name: "flood", interval: time.Second, run: (*cheater).flood},
	{name: "unread", interval: 200 * time.Millisecond, run: (*cheater).stopReading},
	{name: "random", interval: 100 * time.Millisecond, run: (*cheater).sendRandomFrame},
	{name: "none", interval: time.Second, run: func(*cheater, context.Context) {}}, // profits from the attacks of the others
}

// padding is a payload of 10 KB, which is small enough for a frame before WELCOME.
var padding = part.NewMap().Text("pad", strings.Repeat("x", 10_000)).Payload()

func attackNames() string {
	var names []string
	for _, a := range attacks {
		names = append(names, a.name)
	}
	return strings.Join(names, ", ")
}

// selectAttacks returns the named attacks, or all if names is empty.
func selectAttacks(names []string) ([]attack, error) {
	if len(names) == 0 {
		return attacks, nil
	}

	var selected []attack
	for _, name := range names {
		i := slices.IndexFunc(attacks, func(a attack) bool { return a.name == name })
		if i < 0 {
			return nil, fmt.Errorf("attack %q: want one of %s", name, attackNames())
		}
		selected = append(selected, attacks[i])
	}
	return selected, nil
}

// repeatRef keeps sending duplicates of one call, all with the same ref. A gateway that tracked each duplicate would wait for replies that
// never come.
func (c *cheater) repeatRef(ctx context.Context) {
	c.send(ctx, bytes.Repeat(wire.AppendCall(nil, c.ref+1, c.topic, "stage", nil), pick(c, 2, 4, 30)))
}

// openExtraSocket logs in again while the old socket is open, with more calls behind HELLO than a node buffers.
func (c *cheater) openExtraSocket(ctx context.Context) {
	frames := c.helloFrame("")
	for range 8 {
		frames = c.appendCall(frames, "stage", padding)
	}

	if extra := c.dial(ctx); extra != nil {
		extra.write(frames)
		time.AfterFunc(cheaterTimeout, extra.close)
	}
}

// resume abandons an open call, and continues the session on a random node.
func (c *cheater) resume(ctx context.Context) {
	c.send(ctx, c.appendCall(nil, "stage", nil))
	c.connect(ctx)
}

func (c *cheater) leaveAndJoin(ctx context.Context) {
	c.send(ctx, c.appendCall(c.appendCall(nil, "leave", nil), "join", nil))
}

// flood exceeds the default limits for frames and for open calls.
func (c *cheater) flood(ctx context.Context) {
	var frames []byte
	for range 200 {
		frames = c.appendCall(frames, pick(c, "stage", "me"), nil)
	}
	c.send(ctx, frames)
}

// stopReading requests large replies and never reads them.
func (c *cheater) stopReading(ctx context.Context) {
	if c.socket != nil {
		c.socket.isUnread.Store(true)
	}
	c.ref++
	c.send(ctx, c.appendCall(wire.AppendCall(nil, c.ref, "echo:", "say", padding), "stage", nil))
}

// sendRandomFrame sends a call with an arbitrary ref, or a frame that breaks the protocol. It leaves out the host's events, because a
// server without authentication lets everybody call them.
func (c *cheater) sendRandomFrame(ctx context.Context) {
	c.ref++
	ref := pick(c, 0, c.ref, c.random.Uint64N(c.ref))
	event := pick(c, "join", "leave", "answer", "me", "best", "stage", "branch", "sync", "unknown")
	frame := wire.AppendCall(nil, ref, pick(c, c.topic, c.scenario.topic), event, pick(c, nil, nil, padding))

	if c.random.IntN(10) == 0 {
		frame = pick(c, frame[:len(frame)/2], wire.AppendBye(nil), wire.AppendPulse(nil, 0), c.helloFrame(""))
	}
	c.send(ctx, frame)
}

// pick returns one of the options, by the cheater's seed.
func pick[T any](c *cheater, options ...T) T { return options[c.random.IntN(len(options))] }
