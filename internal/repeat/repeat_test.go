package repeat

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/state"
	"gamed/protocol"
)

var yes = part.Answer{Set: true, Code: protocol.CodeOK, Payload: part.EmptyMap}

// life is an entity on one side of a split. Its game state is the list of refs that it executed.
type life struct {
	p   *Policy
	log Log
	s   state.Sections
	pad []byte // appended to the payload of each call

	changes, confirmed uint64
}

func call(ref uint64) *envelope.Envelope {
	return &envelope.Envelope{Kind: envelope.Call, Flags: envelope.FlagClient, Session: "s", Ref: ref, Topic: "bank:", Event: "deposit", Payload: part.EmptyMap, Conn: 7, Term: 9}
}

func (l *life) execute(ref uint64, again *Command, confirmed bool) {
	var c state.Change
	c.Put("p/done", fmt.Appendf(slices.Clone(l.s["p/done"]), " %d", ref))
	if again != nil {
		l.log.Again(l.p, &c, again)
	} else {
		e := call(ref)
		e.Payload = append(e.Payload[:1:1], l.pad...)
		l.changes++
		if confirmed {
			l.confirmed = l.changes
		}
		l.log.Add(l.p, Sent{l.changes, l.confirmed}, &c, e, &yes, nil)
	}
	if err := l.s.Apply(c.Append(nil)); err != nil {
		panic(err)
	}
}

// copy returns the state as another node has it.
func (l *life) copy() state.Sections {
	s := state.Sections{}
	if err := s.Apply(l.s.Change().Append(nil)); err != nil {
		panic(err)
	}
	return s
}

func from(p *Policy, s state.Sections) *life {
	l := &life{p: p, s: s}
	l.log.Load(p, s)
	todo := Take(s)
	delete(s, todoSection)
	for i := range todo {
		if !todo[i].Whole() {
			l.execute(todo[i].Ref, &todo[i], false)
		}
	}
	return l
}

func joined(p *Policy, mine, theirs state.Sections) *life {
	next, _ := Join(mine, theirs)
	return from(p, next)
}

// TestLogsMeetExactly: an entity lives on several sides, which split and meet in any order. Calls are under way when a link breaks, so
// both sides execute them. A side begins from a copy that is behind. Old copies come back after the split. In the end each command was
// executed once.
func TestLogsMeetExactly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := &Policy{}
		sides, ref, old := []*life{{p: p, s: state.Sections{}}}, uint64(0), []state.Sections{}
		for range rapid.IntRange(0, 9).Draw(t, "before") { // each is confirmed before the next
			ref++
			sides[0].execute(ref, nil, true)
		}
		last := []state.Sections{sides[0].copy()} // the states that a copy may have
		for range rapid.IntRange(0, 3).Draw(t, "unconfirmed") {
			ref++
			sides[0].execute(ref, nil, len(last) == 1)
			last = append(last, sides[0].copy())
		}
		first := ref - uint64(len(last)) + 2 // the calls that gateways will send again
		p.SetApart(true)
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			i := rapid.IntRange(0, len(sides)-1).Draw(t, "side")
			switch l := sides[i]; rapid.SampledFrom([]string{"call", "call", "call", "fork", "meet", "old copy"}).Draw(t, "step") {
			case "call":
				ref++
				l.execute(ref, nil, true)
				old = append(old, l.copy())
			case "fork":
				s := l.copy()
				if len(last) > 0 {
					s = rapid.SampledFrom(last).Draw(t, "copy")
					last = nil
				}
				other := from(p, s)
				for again := first; again <= ref && len(sides) == 1; again++ {
					if !slices.Contains(strings.Fields(string(other.s["p/done"])), fmt.Sprint(again)) {
						other.execute(again, nil, true)
					}
				}
				sides = append(sides, other)
			case "meet":
				if j := rapid.IntRange(0, len(sides)-1).Draw(t, "other"); j != i {
					sides[i] = joined(p, l.copy(), sides[j].copy())
					sides = slices.Delete(sides, j, j+1)
				}
			case "old copy":
				if len(old) > 0 {
					sides[i] = joined(p, l.copy(), rapid.SampledFrom(old).Draw(t, "which"))
				}
			}
		}
		for len(sides) > 1 {
			sides[0] = joined(p, sides[0].copy(), sides[1].copy())
			sides = slices.Delete(sides, 1, 2)
		}
		p.SetApart(false)
		ref++
		sides[0].execute(ref, nil, true)
		if len(old) > 0 { // when all sides have everything, an old copy changes nothing
			sides[0] = joined(p, sides[0].copy(), rapid.SampledFrom(old).Draw(t, "late"))
		}
		done := strings.Fields(string(sides[0].s["p/done"]))
		if slices.Sort(done); len(slices.Compact(slices.Clone(done))) != len(done) || len(done) != int(ref) {
			t.Fatalf("%d commands, executed were %v", ref, done)
		}
	})
}

// TestALogIsBounded: if an entity's log gets too long, the log is given up. After the split the entity's whole state is one conflict.
func TestALogIsBounded(t *testing.T) {
	p := &Policy{}
	busy := &life{p: p, s: state.Sections{}}
	busy.execute(1, nil, true)
	other := from(p, busy.copy())
	p.SetApart(true)
	other.execute(2, nil, true)
	busy.pad = make([]byte, 10_000)
	for ref := uint64(3); !busy.log.lost; ref++ {
		busy.execute(ref, nil, true)
		if len(busy.log.records) > maxEntity {
			t.Fatalf("%d bytes are kept", len(busy.log.records))
		}
	}
	if got := p.bytes.Load(); got != 0 {
		t.Errorf("%d bytes are counted, but nothing is kept", got)
	}
	for _, pair := range [][2]state.Sections{{other.copy(), busy.copy()}, {busy.copy(), other.copy()}} {
		next, _ := Join(pair[0], pair[1])
		todo := Take(next)
		if len(todo) != 1 || !todo[0].Whole() || !strings.Contains(string(todo[0].Payload), "p/done") {
			t.Fatalf("%d commands to be repeated, want one for the state as a whole", len(todo))
		}
	}
	still := from(p, state.Sections{"p/done": []byte(" 1")})
	if next, whole := Join(still.copy(), busy.copy()); !whole || Repeats(next) || len(next["p/done"]) != len(busy.s["p/done"]) {
		t.Error("an entity that did nothing did not take the other state as a whole")
	}
	p.bytes.Store(maxNode - maxNode/8) // the node is nearly full: a quarter of the share is left
	if got := p.limit(); got != maxEntity/4 {
		t.Errorf("the limit is %d", got)
	}
	busy.execute(9, nil, true)
	p.SetApart(false)
	busy.execute(10, nil, true)
	if busy.log.lost || len(parseRecords(busy.log.records)) != 1 {
		t.Error("a log does not begin anew when everybody has everything")
	}
}

// TestALogUnderLoadIsShort: the copies are always some changes behind. The log keeps at most twice as many.
func TestALogUnderLoadIsShort(t *testing.T) {
	var l Log
	p, s := &Policy{}, state.Sections{}
	for n := uint64(1); n <= 1000; n++ {
		var c state.Change
		l.Add(p, Sent{n + 10, n}, &c, call(n), &yes, nil)
		if err := s.Apply(c.Append(nil)); err != nil {
			t.Fatal(err)
		}
		copied, list := parse(s)
		if len(list) > 25 || copied.next != n+1 || l.next != n+1 || list[len(list)-1].Ref != n || list[0].Ref != copied.first || n > 10 && list[0].Ref > n-10 {
			t.Fatalf("after command %d a copy has %d commands from %d on, the next is %d", n, len(list), copied.first, copied.next)
		}
	}
}

// TestWhatIsNotConfirmedIsKept: a message may bring several commands in one change. And a link may break just when all nodes were there
// again.
func TestWhatIsNotConfirmedIsKept(t *testing.T) {
	var l Log
	var c state.Change
	p := &Policy{}
	l.Add(p, Sent{4, 4}, &c, call(1), &yes, nil)
	for ref := uint64(2); ref <= 4; ref++ {
		l.Add(p, Sent{5, 5}, &c, call(ref), &yes, nil)
	}
	l.Forget(p, Sent{6, 5}, &c)
	if list := parseRecords(l.records); len(list) != 3 || list[0].Ref != 2 || l.first != 2 {
		t.Errorf("%d commands from %d on", len(list), l.first)
	}
	if l.Forget(p, Sent{6, 6}, &c); len(l.records) > 0 || l.first != 5 {
		t.Errorf("%d bytes from command %d on", len(l.records), l.first)
	}
}

// TestARecordHasEverything: a record has what `gamed conflicts` shows, and what a repeat needs.
func TestARecordHasEverything(t *testing.T) {
	e := call(5)
	e.Role, e.From, e.Node = "host", "player/ann", envelope.NodeID{Name: "a", Boot: 3}
	no := part.Answer{Set: true, Code: protocol.CodeInvalid, Text: "too much", Retry: -1}
	b := appendRecord(nil, e, &no, []part.Effect{{Kind: part.EffectPush, Event: "x"},
		{Kind: part.EffectCast, Address: part.Address{Player: "bob", Topic: "bank:"}, Event: "credit", Payload: part.EmptyMap}})
	list := parseRecords(append(b, b[:len(b)-1]...))
	if len(list) != 1 {
		t.Fatalf("%d commands, want the one that is not damaged", len(list))
	}
	c := list[0]
	if c.Ref != 5 || c.Role != "host" || c.Node != e.Node || c.Conn != 0 || c.Term != 0 || c.First.Code != no.Code || c.First.Text != no.Text ||
		len(c.Sent) != 1 || c.Sent[0].To != "player/bob" || c.Sent[0].Event != "credit" {
		t.Errorf("%+v", c)
	}
	for i := range b {
		parseRecords(b[:i]) // never panics
	}
}

func BenchmarkAdd(b *testing.B) {
	var l Log
	var c state.Change
	p, e := &Policy{}, call(1)
	for b.Loop() {
		c.Reset()
		l.Add(p, Sent{}, &c, e, &yes, nil)
	}
}
