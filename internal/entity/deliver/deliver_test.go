package deliver

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// world has a few entities and a network that drops, duplicates, reorders and delays messages. An entity is its committed state: at times
// it continues from there on another node, with another clock.
type world struct {
	t        *testing.T
	r        *rand.Rand
	now      time.Time
	entities map[string]*entity
	wire     []envelope.Envelope
	sent     map[string][]string // by "from→to": texts, in order
	executed map[string][]string
	told     map[string][]string
	calm     bool
}

type entity struct {
	w        *world
	key      string
	post     *Endpoint
	sections state.Sections
	skew     time.Duration
	out      []envelope.Envelope
}

func (e *entity) Route(m *envelope.Envelope) { e.out = append(e.out, *m) }

func (e *entity) clock() time.Time { return e.w.now.Add(e.skew) }

// do runs f like the handling of one message: the change is committed before any message leaves.
func (e *entity) do(f func(c *state.Change, now time.Time)) {
	var c state.Change
	now := e.clock()
	f(&c, now)
	e.post.Flush(&c, now, e.key, e)
	if err := e.sections.Apply(c.Append(nil)); err != nil {
		e.w.t.Fatal(err)
	}
	e.w.wire = append(e.w.wire, e.out...)
	e.out = nil
}

func (e *entity) move() {
	e.skew = time.Duration(e.w.r.IntN(600)-300) * time.Second
	copied := state.Sections{}
	var whole state.Change
	e.post.Record(&whole)

	if err := copied.Apply(whole.Append(nil)); err != nil {
		e.w.t.Fatal(err)
	}
	if !maps.EqualFunc(copied, e.sections, func(a, b []byte) bool { return string(a) == string(b) }) {
		e.w.t.Fatalf("%s: snapshot (%d sections) differs from the applied changes (%d sections)", e.key, len(copied), len(e.sections))
	}

	var bad int
	if e.post, bad = Load(e.clock(), e.sections); bad > 0 {
		e.w.t.Fatalf("Load: corrupt sections = %d, want 0", bad)
	}
	if e.post == nil {
		e.post = &Endpoint{}
	}
}

func (w *world) send(from, to *entity, text string) {
	name, _ := envelope.PlayerOf(to.key)
	from.do(func(c *state.Change, now time.Time) {
		from.post.Add(c, now, "x:", &part.Effect{Kind: part.EffectDeliver, Event: "take", Payload: part.Payload(text),
			Address: part.Address{Player: name, Topic: "x:"}}, Terms{})
	})
	way := from.key + "→" + to.key
	w.sent[way] = append(w.sent[way], text)
}

func (w *world) handle(e *entity, m *envelope.Envelope) {
	e.do(func(c *state.Change, now time.Time) {
		switch m.Kind {
		case envelope.Deliver:
			e.post.Receive(c, now, e.key, new(envelopetest.As[Batch](m)), e, func(in *Incoming) part.Reply {
				if !w.calm && w.r.IntN(10) == 0 {
					return part.Reply{Set: true, Code: protocol.CodeBusy}
				}
				way := envelope.PlayerPrefix + in.From.Player + "→" + e.key
				w.executed[way] = append(w.executed[way], string(in.Payload))
				if len(in.Payload)%3 == 0 {
					return part.Reply{Set: true, Code: protocol.CodeInvalid, Text: "no"}
				}
				return part.Reply{Set: true, Code: protocol.CodeOK}
			})
		case envelope.Delivered:
			e.post.HandleOutcomes(c, now, e.key, new(envelopetest.As[Outcomes](m)), e, func(d *Sent) Disposition {
				if !w.calm && w.r.IntN(10) == 0 {
					return RetrySoon
				}
				if refused := len(d.Payload)%3 == 0; d.Topic != "x:" || d.Event != "take" ||
					refused != (d.Code == protocol.CodeInvalid && d.Text == "no") {
					w.t.Errorf("outcome = %+v, want the topic and event that were sent, and the receiver's result", d)
				}
				way := e.key + "→" + envelope.KeyOf(d.To)
				w.told[way] = append(w.told[way], string(d.Payload))
				return Handled
			})
		default:
		}
	})
}

// step simulates one random event.
func (w *world) step(list []*entity) {
	e := list[w.r.IntN(len(list))]
	switch n := w.r.IntN(100); {
	case n < 60 && len(w.wire) > 0:
		i := w.r.IntN(min(len(w.wire), 4))
		m := w.wire[i]
		if w.calm || w.r.IntN(8) > 0 { // otherwise the message stays and arrives a second time, perhaps minutes later
			w.wire = slices.Delete(w.wire, i, i+1)
		} else if w.r.IntN(2) == 0 {
			w.wire = append(slices.Delete(w.wire, i, i+1), m)
		}
		if w.calm || w.r.IntN(8) > 0 {
			w.handle(w.entities[m.Key], &m)
		}
	case n < 80:
		w.now = w.now.Add(time.Duration(w.r.IntN(500)) * time.Millisecond)
		e.do(func(*state.Change, time.Time) {})
	case w.calm:
	case n < 84:
		e.move()
	case n < 85:
		w.now = w.now.Add(3 * time.Minute)
	default:
		if to := list[w.r.IntN(len(list))]; to != e {
			for range 1 + w.r.IntN(40)*w.r.IntN(2) {
				w.send(e, to, fmt.Sprint("c", len(w.sent[e.key+"→"+to.key])))
			}
		}
	}
}

// The network drops, duplicates and delays messages, entities move, and clocks are wrong. Still each message is executed once and in order,
// and its sender receives its outcome once.
func TestDeliver_ExactlyOnceAndInOrder(t *testing.T) {
	for seed := range tier.Seeds(t, 20, 0) {
		w := &world{t: t, r: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1_700_000_000, 0), entities: map[string]*entity{},
			sent: map[string][]string{}, executed: map[string][]string{}, told: map[string][]string{}}
		var list []*entity
		for _, name := range []string{"ann", "bob", "cat"} {
			e := &entity{w: w, key: envelope.PlayerPrefix + name, post: &Endpoint{}, sections: state.Sections{}}
			w.entities[e.key] = e
			list = append(list, e)
		}

		for range 1500 {
			w.step(list)
		}

		w.calm = true
		rest := func() bool {
			return len(w.wire) == 0 && !slices.ContainsFunc(list, func(e *entity) bool { return !e.post.IsEmpty() })
		}
		for steps := 0; !rest(); steps++ {
			w.step(list)
			if steps > 200_000 {
				t.Fatalf("seed %d: messages are still pending after %v", seed, w.now.Sub(time.Unix(1_700_000_000, 0)))
			}
		}

		for way, want := range w.sent {
			if !slices.Equal(w.executed[way], want) {
				t.Fatalf("seed %d: %s: sent\n%v, executed\n%v", seed, way, want, w.executed[way])
			}
			if !slices.Equal(w.told[way], want) {
				t.Fatalf("seed %d: %s: sent\n%v, got outcomes for\n%v", seed, way, want, w.told[way])
			}
		}

		for _, e := range list {
			delete(e.sections, state.ExpiredNumberSection)
			if len(e.sections) > 0 {
				t.Fatalf("seed %d: %s has %d sections left, want 0", seed, e.key, len(e.sections))
			}
		}
	}
}

// A duplicate of an old message arrives. The receiver's history of the sender has expired, and its clock is an hour behind.
func TestLateDuplicate_IsIgnored(t *testing.T) {
	w := &world{t: t, r: rand.New(rand.NewPCG(tier.Seed(t), 1)), now: time.Unix(1_700_000_000, 0), calm: true,
		entities: map[string]*entity{},
		sent:     map[string][]string{}, executed: map[string][]string{}, told: map[string][]string{}}
	for _, name := range []string{"ann", "bob"} {
		e := &entity{w: w, key: envelope.PlayerPrefix + name, post: &Endpoint{}, sections: state.Sections{}}
		w.entities[e.key] = e
	}

	ann := w.entities["player/ann"]
	bob := w.entities["player/bob"]
	carry := func() {
		for len(w.wire) > 0 {
			m := w.wire[0]
			w.wire = w.wire[1:]
			w.handle(w.entities[m.Key], &m)
		}
	}

	w.send(ann, bob, "c0")
	late := w.wire[0]
	carry()
	for range 3 {
		w.now = w.now.Add(historyTTL)
		bob.do(func(*state.Change, time.Time) {})
	}
	if !bob.post.IsEmpty() {
		t.Fatal("IsEmpty = false after historyTTL, want true")
	}

	bob.move()
	bob.skew = -time.Hour
	w.handle(bob, &late)
	carry()

	if got := w.executed["player/ann→player/bob"]; len(got) != 1 {
		t.Fatalf("executed = %v after a late duplicate, want [c0]", got)
	}

	w.send(ann, bob, "c1")
	carry()
	if got := w.executed["player/ann→player/bob"]; len(got) != 2 {
		t.Fatalf("executed = %v, want [c0 c1]", got)
	}
}

// The sender gives a message a new number, and the receiver executes it under the old one. The duplicate with the new number arrives when
// the receiver's history of the sender has expired.
func TestLateDuplicate_RenumberedIsIgnored(t *testing.T) {
	w := &world{t: t, r: rand.New(rand.NewPCG(tier.Seed(t), 1)), now: time.Unix(1_700_000_000, 0), calm: true,
		entities: map[string]*entity{},
		sent:     map[string][]string{}, executed: map[string][]string{}, told: map[string][]string{}}
	for _, name := range []string{"ann", "bob"} {
		e := &entity{w: w, key: envelope.PlayerPrefix + name, post: &Endpoint{}, sections: state.Sections{}}
		w.entities[e.key] = e
	}

	ann := w.entities["player/ann"]
	bob := w.entities["player/bob"]
	take := func() *envelope.Envelope {
		m := w.wire[0]
		w.wire = w.wire[1:]
		return &m
	}

	w.send(ann, bob, "c0")
	first := take()
	bob.skew = time.Hour
	w.handle(bob, first) // the number is too old for this clock
	w.handle(ann, take())
	renumbered := take()
	bob.skew = 0
	w.handle(bob, first)

	for range 4 {
		for len(w.wire) > 0 {
			m := take()
			w.handle(w.entities[m.Key], m)
		}
		w.now = w.now.Add(historyTTL)
		ann.do(func(*state.Change, time.Time) {})
		bob.do(func(*state.Change, time.Time) {})
	}

	w.handle(bob, renumbered)
	const way = "player/ann→player/bob"
	if len(w.executed[way]) != 1 || len(w.told[way]) != 1 {
		t.Fatalf("executed = %v, outcomes = %v; want one of each", w.executed[way], w.told[way])
	}
}

func (*entity) Sender() resend.Sender { return resend.Sender{} }
