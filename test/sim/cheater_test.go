package sim

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"gamed/game"
	"gamed/internal/wire"
	"gamed/protocol"
)

// cheater sends arbitrary frames. Each one sticks to a few random tricks, because most attacks need persistence (swarm testing, Groce et
// al., 2012).
type cheater struct {
	show       *liveShow
	rnd        *rand.Rand
	name       string
	topic      string
	tricks     []func(*cheater)
	period     int  // average number of steps between tricks
	isRestless bool // it keeps changing its nickname
	sockets    []*conn
	abandoned  []*conn // it neither reads nor closes these
	session    string
	ref        uint64
	repeat     []byte // the call that it retries after each "unavailable"
}

var tricks = []func(*cheater){
	func(c *cheater) { // one ref many times
		c.repeat = c.randomCall(c.nextRef())
		c.send(bytes.Repeat(c.repeat, 30))
	},
	func(c *cheater) { c.send(c.randomCall(c.rnd.Uint64N(c.ref + 1))) }, // an old ref, or a cast
	func(c *cheater) { // another socket, with many bytes right after its HELLO
		c.connect("")
		for range 8 {
			c.send(c.frame(c.nextRef(), "stage", map[string]string{"pad": strings.Repeat("x", 10_000)}))
		}
	},
	func(c *cheater) { // a resume with a call in flight
		c.send(c.randomCall(c.nextRef()))
		c.connect(c.session)
	},
	func(c *cheater) {
		c.send(append(c.frame(c.nextRef(), "leave", nil), c.frame(c.nextRef(), "join", nil)...))
	},
	func(c *cheater) { // a flood that overflows the player's share of a mailbox
		c.send(c.randomCall(c.nextRef()))
		cast := c.frame(0, "me", nil)
		for range []int{1100, 30, 30, 30, 30, 30, 30, 30}[c.rnd.IntN(8)] {
			c.send(cast)
		}
	},
	func(c *cheater) { // constant state changes, so that its copy always lags
		c.send(c.frame(c.nextRef(), "answer", answer{Q: c.show.latestQuestion(), Choice: 2}))
		c.isRestless = true
	},
	func(c *cheater) { // it stops reading, and never closes
		c.send(c.randomCall(c.nextRef()))
		c.sockets[0].isBlocked = true
		c.abandoned = append(c.abandoned, c.sockets...)
		c.sockets = nil
	},
	func(c *cheater) {
		c.send(c.randomCall(c.nextRef()))
		c.sockets[0].node.core.Gateway.Bye(c.sockets[0])
	},
}

func (s *liveShow) addCheater(name, topic string) {
	c := &cheater{show: s, rnd: rand.New(rand.NewPCG(s.w.rnd.Uint64(), 4)), name: name, topic: topic, period: 40 << s.w.rnd.IntN(3)}
	for range 1 + c.rnd.IntN(2) {
		c.tricks = append(c.tricks, tricks[c.rnd.IntN(len(tricks))])
	}
	s.w.actors = append(s.w.actors, c.act)
}

func (c *cheater) act() {
	if c.show.isOver {
		c.sockets = slices.DeleteFunc(c.sockets, endIfClosed)
		c.abandoned = slices.DeleteFunc(c.abandoned, endIfClosed)
		return
	}
	if len(c.sockets) == 0 || c.sockets[0].closed.Load() || !c.sockets[0].node.runs() {
		if c.rnd.IntN(100) == 0 {
			c.connect(c.session)
			c.send(c.frame(c.nextRef(), "join", nil))
		}
		return
	}

	c.read(c.sockets[0])
	if c.isRestless && c.rnd.IntN(8) == 0 {
		c.send(c.frame(c.nextRef(), "nick", map[string]string{"nick": strings.Repeat("x", 2+c.rnd.IntN(9))}))
	}
	if c.rnd.IntN(c.period) == 0 {
		c.tricks[c.rnd.IntN(len(c.tricks))](c)
	}
}

// endIfClosed ends a socket that has got GOAWAY. A real listener does so within seconds, whatever the client does.
func endIfClosed(k *conn) (hasEnded bool) {
	if k.closed.Load() {
		k.hangUp()
	}
	return k.closed.Load()
}

func (c *cheater) read(k *conn) {
	if k.welcome != nil && !k.welcomed {
		k.welcomed = true
		c.session = k.sessionID()
	}

	frames := k.frames
	k.frames = nil
	eachFrame(frames, func(reply wire.Reply) {
		if reply.Status == protocol.CodeUnavailable && c.repeat != nil && c.show.w.now()-k.opened > 5*time.Second {
			c.send(c.repeat)
		}
	}, func(wire.Push) {})
}

func (c *cheater) connect(session string) {
	w := c.show.w
	n := w.slots[c.rnd.IntN(len(w.slots))]
	if !n.acceptsPlayers() {
		return
	}

	c.sockets = append([]*conn{w.newConn(c.name, n)}, c.sockets...)
	n.core.Gateway.Hello(c.sockets[0], wire.Hello{Session: session, Attempt: c.rnd.Uint64N(2) * c.sockets[0].id})
	if len(c.sockets) > 3 {
		c.sockets[3].hangUp()
		c.sockets = c.sockets[:3]
	}
}

func (c *cheater) send(frames []byte) {
	if len(c.sockets) > 0 && c.sockets[0].node.runs() {
		c.sockets[0].node.core.Gateway.Frames(c.sockets[0], frames)
	}
}

func (c *cheater) nextRef() uint64 {
	c.ref++
	return c.ref
}

func (c *cheater) frame(ref uint64, event string, payload any) []byte {
	return wire.AppendCall(nil, ref, c.topic, event, game.Encode(payload))
}

// randomCall never picks choice 0 or 1, so that the counts of those can be checked exactly.
func (c *cheater) randomCall(ref uint64) []byte {
	events := []string{"stage", "stage", "join", "leave", "me", "answer", "answer", "unknown"}
	return c.frame(ref, events[c.rnd.IntN(len(events))], answer{Q: c.show.latestQuestion() + c.rnd.IntN(2), Choice: 2, TookMS: -1})
}
