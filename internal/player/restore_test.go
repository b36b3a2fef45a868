package player

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"gamed/internal/base/timing"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// wholeState returns the state for the entity that replaces ann's after a panic or a network partition. A copy has less: no open calls.
func (r *rig) wholeState() state.Sections {
	r.t.Helper()
	var c state.Change
	r.entity(func(w *shard.Worker, p *Entity) {
		if !p.Snapshot(&c) {
			r.t.Error("ann has no state")
		}
		p.OnMoved(w)
	})

	s := state.Sections{}
	if err := s.Apply(c.Append(nil)); err != nil {
		r.t.Fatal(err)
	}
	return s
}

// op is one thing that happens to ann in the property test.
type op struct {
	kind string
	ref  uint64
	n    int
}

func drawOps(t *rapid.T) []op {
	one := rapid.Custom(func(t *rapid.T) op {
		return op{
			kind: rapid.SampledFrom([]string{"add", "add", "get", "overflow", "push", "many", "tally", "wait", "defer", "release", "after",
				"join", "leave", "gone", "hello", "boom", "ask", "expire", "fresh"}).Draw(t, "kind"),
			ref: rapid.Uint64Range(1, 400).Draw(t, "ref"),
			n:   rapid.IntRange(0, 30).Draw(t, "n"),
		}
	})
	return rapid.SliceOfN(one, 1, 40).Draw(t, "ops")
}

// life applies ops to a harness, and knows what a later owner must remember.
type life struct {
	r       *rig
	conn    uint64
	session string
	changed map[uint64][]byte // first replies of calls that changed something
	said    map[uint64]frames // and the calls
	used    map[uint64]bool
}

func (l *life) begin(session string) {
	l.session = session
	l.changed = map[uint64][]byte{}
	l.said = map[uint64]frames{}
	l.used = map[uint64]bool{}
}

func (l *life) call(ref uint64, event string, payload part.Payload) heard {
	h := l.r.send(l.conn, frames{}.call(ref, "probe:a", event, payload))
	switch event {
	case "add", "push", "tally":
		for i, re := range h.replies {
			if re.Ref == ref && re.Status == protocol.CodeOK && !l.used[ref] {
				l.changed[ref], l.said[ref] = bytes.Clone(h.raw[i]), frames{}.call(ref, "probe:a", event, payload)
			}
		}
	}

	l.used[ref] = l.used[ref] || event != "boom"
	return h
}

func (l *life) do(o op) {
	r := l.r
	switch o.kind {
	case "hello", "fresh":
		l.conn++
		if l.session == "" || o.kind == "fresh" {
			l.begin(r.hello(l.conn, "").Session)
			return
		}
		w, _ := r.resume(l.conn, l.session, map[string]bool{"probe:a": false, "rooms:a": false, "rooms:b": false})
		if l.session != w.Session {
			r.t.Errorf("session %s became %s, want it resumed", l.session, w.Session)
		}
	case "gone":
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: l.conn, Node: far})
		l.do(op{kind: "hello"})
	case "many":
		for i := range uint64(o.n) {
			l.call(o.ref+i, "get", nil)
		}
	case "overflow": // reads are not cached, so only changes evict replies
		for i := range uint64(maxCachedReplies + o.n) {
			l.call(o.ref+i, "add", nil)
		}
	case "after", "expire":
		l.call(o.ref, o.kind, part.NewMap().Int("ms", 120_000+int64(o.n)*1000).Payload()) // not while the test lasts
	case "tally":
		l.call(o.ref, o.kind, part.NewMap().Text("round", fmt.Sprint("r", o.n)).Int("slot", 1).Payload())
	case "join", "leave":
		topic := []string{"probe:a", "rooms:a", "rooms:b"}[o.n%3]
		e := envelope.Envelope{Kind: envelope.Reply, Room: part.LegacyIncarnation,
			Ref: o.ref, Session: l.session, FromTopic: topic, Event: "ok", Flags: envelope.FlagJoined}
		if o.kind == "leave" {
			e.Flags = envelope.FlagLeft
		}
		r.Post(e)
	default:
		l.call(o.ref, o.kind, nil)
	}
}

// remembers makes another node continue from the state that this one left. It checks that this node behaves as if ann had never moved.
func (l *life) remembers(what string, s state.Sections, tallied int64) {
	next := l.r.successor(s)
	defer next.Close()

	time.Sleep(time.Millisecond) // a restored leave is sent at the first wake-up, and a resume of that room waits behind it
	synctest.Wait()
	next.routedOfKind(envelope.Call) // the calls of parts stay open, as on the first owner

	m := &life{r: next, conn: l.conn + 1}
	m.begin(l.session)
	m.do(op{kind: "hello"})

	for ref, first := range l.changed {
		h := next.send(m.conn, l.said[ref])
		switch {
		case len(h.raw) != 1:
			l.r.t.Errorf("%s: %d replies to %d, want 1", what, len(h.raw), ref)
		case h.replies[0].Status == protocol.CodeStaleRef: // the reply was dropped; staleBy checks that the first owner had dropped it too
			if err := staleBy(l.r, ref); err != nil {
				l.r.t.Errorf("%s: %v", what, err)
			}
		case !bytes.Equal(h.raw[0], first):
			l.r.t.Errorf("%s: reply to %d = %q, want %q", what, ref, h.raw[0], first)
		}
	}

	want := l.r.call(l.conn, 1_000_000, "probe:a", "get", nil)
	got := next.call(m.conn, 1_000_000, "probe:a", "get", nil)
	if !bytes.Equal(want.Payload, got.Payload) {
		l.r.t.Errorf("%s: state = %q, want %q", what, got.Payload, want.Payload)
	}
	if sum := next.tallySum(); sum != tallied {
		l.r.t.Errorf("%s: tally sum = %d, want %d", what, sum, tallied)
	}
	if a, b := l.r.shape(), next.shape(); a != b {
		l.r.t.Errorf("%s:\n got %s\nwant %s", what, b, a)
	}
}

// staleBy returns an error if the first owner had not dropped the reply to ref.
func staleBy(r *rig, ref uint64) (err error) {
	r.entity(func(_ *shard.Worker, p *Entity) {
		if v, _ := p.session.replies.lookup(ref); v != refStale {
			err = fmt.Errorf("ref %d became stale", ref)
		}
	})
	return err
}

// tallySum returns the sum over all rounds of the property test.
func (r *rig) tallySum() (sum int64) {
	for n := range 31 {
		t := r.tallies.Sum(time.Now(), "probe:a", fmt.Sprint("r", n))
		sum += t.Slots[1]
	}
	return sum
}

// shape describes what can be seen of ann from outside.
func (r *rig) shape() (s string) {
	r.entity(func(_ *shard.Worker, p *Entity) {
		var b strings.Builder
		fmt.Fprintf(&b, "topics %q own %d from %d timers %d", p.session.topics, p.ownStream.Offset(), p.ownStream.First(), p.Timers.Len())
		for _, f := range p.ownStream.Frames() {
			fmt.Fprintf(&b, " %x", f)
		}
		s = b.String()
	})
	return s
}

// leaks returns the sections in which the copy differs from the player's state.
func (r *rig) leaks() (found []string) {
	var c state.Change
	kept := r.Copy()
	stale := 0
	r.entity(func(_ *shard.Worker, p *Entity) {
		forget := len(p.session.replies.pendingDeletes)
		p.putAllSections(&c)
		stale = forget
	})

	all := state.Sections{}
	if err := all.Apply(c.Append(nil)); err != nil {
		r.t.Fatal(err)
	}

	for name, b := range kept {
		switch v, ok := all[name]; {
		// These may differ: refs of read-only calls are not replicated at once, and timer deadlines are rounded.
		case name == state.RefsSection, name == state.TimersSection:
		case !ok && strings.HasPrefix(name, state.ReplyPrefix) && stale > 0:
			stale--
		case !ok:
			found = append(found, "unexpected: "+name)
		case !bytes.Equal(v, b):
			found = append(found, fmt.Sprintf("%s = %q, want %q", name, b, v))
		}
	}

	for name, b := range all {
		if _, ok := kept[name]; !ok && len(b) > 0 && name != state.RefsSection && !strings.HasPrefix(name, state.ReplyPrefix) {
			found = append(found, "missing: "+name)
		}
	}
	return found
}

func TestState_RoundTrip(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(rt *rapid.T) {
		ops := drawOps(rt)
		crash := rapid.Bool().Draw(rt, "crash")
		if !t.Run("life", func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				l := &life{r: r}
				l.do(op{kind: "hello"})
				for _, o := range ops {
					l.do(o)
				}

				time.Sleep(time.Minute - time.Second) // pending calls time out
				synctest.Wait()
				r.conn(l.conn)
				if found := r.leaks(); len(found) > 0 {
					t.Errorf("the copy differs from the owner: %q", found)
				}

				s := r.Copy()
				if !crash {
					s = maps.Clone(r.wholeState())
				}

				tallied := r.tallySum()
				if !crash && tallied != 0 {
					t.Errorf("tally sum on the old owner = %d, want 0", tallied)
				}

				if !crash {
					p := New(&Deps{}, NewLocal(tally.NewSet(tally.NewGate())), "player/ann")
					p.local.Recorder.Restore(time.Now(), contributor{p}, s)
					tallied = 0
					for name := range s {
						if key, ok := strings.CutPrefix(name, state.TallyPrefix); ok {
							topic, round, _ := strings.Cut(key, "\x00")
							tallied += p.Contribution(topic, round).Slots[1]
						}
					}
				}
				l.remembers("after the move", s, tallied)
			})
		}) {
			rt.Fatalf("the round trip failed for ops %+v", ops)
		}
	})
}

func TestRestore_DoesNotRepeatDeferredChange(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.send(1, frames{}.call(1, "solo:", "defer", nil))
		next := r.successor(r.Copy()) // the owner dies
		defer next.Close()
		h := next.send(1, frames{}.call(1, "solo:", "defer", nil).call(2, "solo:", "get", nil))
		wantN(t, h.reply(t, 2), 1)
		if len(h.replies) != 1 {
			t.Fatalf("replies = %+v, want only ref 2", h.replies)
		}
		next.Post(envelope.Envelope{Kind: envelope.Cast, From: "rooms/x", Topic: "solo:", Event: "release"})
		wantN(t, next.conn(1).reply(t, 1), 2)
		last := next.successor(next.Copy())
		defer last.Close()
		wantN(t, last.call(1, 1, "solo:", "defer", nil), 2) // the reply is cached
		wantCode(t, last.call(1, 1, "solo:", "add", nil), protocol.CodeConflict)
	})
}

func TestRestore_SessionQueriesSocket(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		next := r.successor(r.Copy())
		defer next.Close()
		if h := next.conn(1); h.probes != 1 {
			t.Fatalf("probes = %d, want 1", h.probes)
		}
		next.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far}) // the gateway reports that the socket has closed
		time.Sleep(2 * time.Minute)
		if v := next.hello(2, w.Session); v.Resumed {
			t.Fatal("the session was resumed after its TTL")
		}
	})
}

func TestSession_ExpiresOnDeadGateway(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.entity(func(w *shard.Worker, p *Entity) {
			p.OnTableChanged(w, func(n envelope.NodeID) bool { return n != far })
			if p.session.conn != 0 {
				t.Error("the session still has a socket on a dead node")
			}
		})

		time.Sleep(timing.DisplacedGrace)
		r.entity(func(_ *shard.Worker, p *Entity) {
			if saved, _, ok := parseSession(p.session.appendEncoded(nil)); !ok || !saved.isDisplaced {
				t.Error("the saved session is not displaced")
			}
		})

		time.Sleep(2 * time.Minute)
		if r.metrics.Live() != 0 {
			t.Fatal("the session of a dead gateway did not expire")
		}
	})
}

func TestReply_WaitsForReplication(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.hush()
		if h := r.send(1, frames{}.call(1, "solo:", "add", nil).call(2, "solo:", "get", nil)); len(h.replies) != 0 {
			t.Fatalf("replies before replication = %+v, want none", h.replies)
		}
		r.speak()
		if h := r.conn(1); len(h.replies) != 2 {
			t.Fatalf("replies after replication = %d, want 2", len(h.replies))
		}
	})
}

// A version of a game that cannot read a state must not replace it by an empty one.
func TestRestore_KeepsUnreadableState(t *testing.T) {
	for _, snapshot := range []string{"\xc1", "\xc1panic"} {
		run(t, func(t *testing.T, r *rig) {
			r.hello(1, "")
			s := r.wholeState()
			s["p/probe:a"] = []byte(snapshot)
			next := r.successor(s)
			defer next.Close()
			if got := next.call(1, 1, "probe:a", "add", nil); got.Status != protocol.CodeUnavailable {
				t.Errorf("reply to add = %+v, want unavailable", got)
			}
			if got := next.wholeState()["p/probe:a"]; string(got) != snapshot {
				t.Errorf("state = %q, want %q", got, snapshot)
			}
		})
	}
}
