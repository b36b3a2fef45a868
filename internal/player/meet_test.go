package player

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"gamed/internal/entity/part"
	"gamed/internal/repeat"
	"gamed/internal/state"
	"gamed/protocol"
)

// diary keeps every word that a client writes. In a sum, a lost command and a doubled one could hide each other.
type diary struct{ text string }

func (d *diary) Call(c *part.Context, m *part.Message) {
	if f := m.Payload.Fields(); m.Event == "write" {
		d.text += " " + f.Text("word")
		c.Changed()
	}
	c.Reply(part.NewMap().Text("text", d.text))
}

func (d *diary) Snapshot(dst []byte) []byte { return protocol.AppendStr(dst, d.text) }

func (d *diary) Restore(b []byte) error {
	s := part.ReadState(b)
	d.text = s.Text()
	return s.Err()
}

// snapshot returns the state that a filling node would get. Unlike wholeState, it lets the entity go on.
func (r *rig) snapshot() state.Sections {
	s := state.Sections{}
	r.workers.Committed(ann, func(c *state.Change) {
		if err := s.Apply(c.Append(nil)); err != nil {
			r.t.Error(err)
		}
	})
	synctest.Wait()
	return s
}

// diaryWorld has the sides of a split, which all run ann's diary, and a client that writes a new word with each call.
type diaryWorld struct {
	t     *testing.T
	rnd   *rand.Rand
	sides []*rig
	old   []state.Sections // copies that may come back
	conn  uint64           // the client's latest connection
	words []string         // all that the client has written
}

// start returns a node that continues from a state during the split.
func (w *diaryWorld) start(s state.Sections) *rig {
	r := newRig(w.t)
	w.t.Cleanup(r.workers.Close)
	r.commands.SetApart(true)
	if err := r.workers.Restore(ann, s); err != nil {
		w.t.Fatal(err)
	}
	if r.drain(); len(r.conflicts) > 0 {
		w.t.Fatalf("conflicts %+v", r.conflicts)
	}
	return r
}

func (w *diaryWorld) login(r *rig) {
	w.conn++
	r.hello(w.conn, "")
}

func (w *diaryWorld) nextCall() frames {
	word := fmt.Sprintf("%03d", len(w.words))
	w.words = append(w.words, word)
	return frames{}.call(uint64(len(w.words)), "diary:", "write", part.NewMap().Text("word", word).Payload())
}

// write sends a call, which must be acknowledged.
func (w *diaryWorld) write(r *rig, call frames) {
	w.t.Helper()
	if h := r.send(w.conn, call); len(h.replies) != 1 || h.replies[0].Status != protocol.CodeOK {
		w.t.Fatalf("the client got %+v", h)
	}
}

// split breaks the link while calls are open. The copy has only some of them, and the gateway sends them all to it again.
func (w *diaryWorld) split(owner *rig) {
	copies := []state.Sections{owner.snapshot()}
	owner.hush()
	open := make([]frames, w.rnd.IntN(4))
	for i := range open {
		open[i] = w.nextCall()
		owner.send(w.conn, open[i])
		copies = append(copies, owner.snapshot())
	}
	owner.commands.SetApart(true)
	owner.speak()
	other := w.start(copies[w.rnd.IntN(len(copies))])
	for _, call := range open {
		w.write(other, call)
	}
	w.sides = []*rig{owner, other}
}

// meet lets side i absorb side j.
func (w *diaryWorld) meet(i, j int) {
	if i != j {
		w.sides[i] = w.start(Join(w.sides[i].snapshot(), w.sides[j].snapshot()))
		w.sides = slices.Delete(w.sides, j, j+1)
	}
}

// bringOldCopy gives side i a state that a node has kept since an earlier moment of the split.
func (w *diaryWorld) bringOldCopy(i int) {
	if len(w.old) > 0 {
		old := w.old[w.rnd.IntN(len(w.old))].Change().Sections()
		repeat.Find(old)
		w.sides[i] = w.start(Join(w.sides[i].snapshot(), old))
	}
}

func (w *diaryWorld) step() {
	i := w.rnd.IntN(len(w.sides))
	switch r := w.sides[i]; w.rnd.IntN(6) {
	case 0:
		w.sides = append(w.sides, w.start(r.snapshot()))
	case 1:
		w.meet(i, w.rnd.IntN(len(w.sides)))
	case 2:
		w.bringOldCopy(i)
	default:
		w.login(r)
		w.write(r, w.nextCall())
		w.old = append(w.old, r.snapshot())
	}
}

// TestCopiesMeetExactly: a player lives on several sides, which split and meet in any order. Old copies come back, also after the split.
// In the end the client reads each acknowledged word exactly once.
func TestCopiesMeetExactly(t *testing.T) {
	seeds := uint64(50)
	if testing.Short() {
		seeds = 5
	}
	for seed := range seeds {
		run(t, func(t *testing.T, r *rig) {
			w := &diaryWorld{t: t, rnd: rand.New(rand.NewPCG(seed, 1))}
			w.login(r)
			for range w.rnd.IntN(10) {
				w.write(r, w.nextCall())
			}
			w.split(r)
			for range w.rnd.IntN(30) {
				w.step()
			}
			for len(w.sides) > 1 {
				w.meet(w.rnd.IntN(len(w.sides)), 0)
			}
			w.sides[0].commands.SetApart(false)
			w.login(w.sides[0])
			w.write(w.sides[0], w.nextCall())
			w.bringOldCopy(0)

			w.login(w.sides[0])
			answer := part.Payload(w.sides[0].call(w.conn, 1, "diary:", "read", nil).Payload).Fields()
			if got := slices.Sorted(strings.FieldsSeq(answer.Text("text"))); !slices.Equal(got, w.words) {
				t.Errorf("seed %d: the client reads %v, acknowledged were %v", seed, got, w.words)
			}
		})
	}
}
