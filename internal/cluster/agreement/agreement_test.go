package agreement

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/shard"
)

// cast is a machine under test. The other nodes exist only in the events that the test sends.
type cast struct {
	t   *testing.T
	m   *Machine
	now time.Duration
	did []Action
}

func node(n int) shard.NodeID {
	return shard.NodeID{Name: fmt.Sprintf("gamed-%d", n), Boot: uint64(n) << 32}
}

func newCast(t *testing.T, cfg Config) *cast {
	cfg.Place = remembered
	return &cast{t: t, m: New(cfg)}
}

func (c *cast) tell(evs ...Event) *cast {
	for _, ev := range evs {
		c.did = append(c.did, c.m.Step(c.now, ev)...)
	}
	return c
}

// pass lets time pass and sends ticks, as the shell would do.
func (c *cast) pass(d time.Duration) *cast {
	for end := c.now + d; c.now < end; {
		c.now = min(end, c.now+c.m.Wake())
		c.tell(Tick{})
	}
	return c
}

func (c *cast) up(n int) *cast {
	return c.tell(Seen{ID: node(n)}, LinkUp{node(n)}, Report{From: node(n)})
}

// keepUp lets nodes report again and again that they have our table, each with the links that are given.
func (c *cast) keepUp(links map[int][]int) *cast {
	for n, others := range links {
		r := Report{From: node(n), Position: PositionOf(c.m.Table())}
		for _, o := range others {
			r.Links = append(r.Links, node(o).Boot)
		}
		c.tell(r)
	}
	return c
}

func (c *cast) nodes() string { return fmt.Sprint(c.m.Table().Nodes) }

func (c *cast) want(term uint64, ns ...int) {
	c.t.Helper()
	var ids []shard.NodeID
	for _, n := range ns {
		ids = append(ids, node(n))
	}
	if t := c.m.Table(); t.Term != term || !slices.Equal(t.Nodes, ids) {
		c.t.Fatalf("table %d of %v, want %d of %v", t.Term, t.Nodes, term, ids)
	}
}

// three returns the machine of gamed-1 in a table of three nodes, with every partition in place.
func three(t *testing.T, cfg Config) *cast {
	cfg.Self, cfg.Expect = node(1), 3
	c := newCast(t, cfg).up(2).up(3)
	if cfg.Quorum {
		return c.found(2, 3)
	}
	c.want(1, 1, 2, 3)
	return c.keepUp(map[int][]int{2: {1, 3}, 3: {1, 2}})
}

func TestFormingExpected(t *testing.T) {
	c := newCast(t, Config{Self: node(1), Expect: 3, Search: true}).up(2).pass(time.Minute)
	if w := c.m.Waiting(); c.m.Table().Term != 0 || w != "forming: 2 of 3 expected nodes are meshed" {
		t.Fatalf("term %d, %q", c.m.Table().Term, w)
	}
	c.up(3)
	c.want(1, 1, 2, 3)
	if c.m.Waiting() != "" {
		t.Error(c.m.Waiting())
	}
}

func TestFormingIsForTheLowestName(t *testing.T) {
	c := newCast(t, Config{Self: node(2), Expect: 2, Search: true}).up(1).up(3).pass(time.Minute)
	if c.m.Table().Term != 0 {
		t.Error("it made the table although a lower name is linked")
	}
}

func TestFormingAlone(t *testing.T) {
	newCast(t, Config{Self: node(1)}).tell(Tick{}).want(1, 1)
	newCast(t, Config{Self: node(1), Search: true}).pass(time.Minute).want(0) // the configured address may be wrong
	c := newCast(t, Config{Self: node(1), Search: true, Expect: 1}).pass(2900 * time.Millisecond)
	c.want(0)
	c.pass(200*time.Millisecond).want(1, 1)
}

func TestFormingWaitsForTheTableOfOthers(t *testing.T) {
	c := newCast(t, Config{Self: node(1), Search: true}).tell(Seen{ID: node(2)}, LinkUp{node(2)},
		Report{From: node(2), Position: Position{Term: 7, Coordinator: "gamed-2", Hash: 1}})
	if !slices.Contains(c.did, Action(Fetch{node(2)})) {
		t.Error("the table of the other was not fetched")
	}
	c.pass(10 * time.Second)
	c.want(0)
}

func TestGone(t *testing.T) {
	both := map[int][]int{2: {1}, 3: {1}}
	for _, c := range []struct {
		name  string
		story func(*cast)
		after time.Duration
	}{
		{"closed and its port refuses", func(c *cast) { c.tell(LinkDown{ID: node(3), Closed: true}, Refused{node(3)}) }, 0},
		{"left", func(c *cast) { c.tell(Left{node(3)}) }, 0},
		{"a newer life is linked", func(c *cast) {
			c.tell(LinkDown{ID: node(3), Closed: true}, LinkUp{shard.NodeID{Name: "gamed-3", Boot: 99}})
		}, 0},
		{"silent, another member agrees", func(c *cast) { c.tell(LinkDown{ID: node(3)}).keepUp(both) }, 2 * time.Second},
		{"silent for 1.5 s already, another agrees", func(c *cast) {
			c.tell(LinkDown{ID: node(3), Silent: 1500 * time.Millisecond}).keepUp(both)
		}, 500 * time.Millisecond},
		{"silent, gossip says dead", func(c *cast) { c.tell(LinkDown{ID: node(2)}, LinkDown{ID: node(3)}, LinkUp{node(2)}, Lost{node(3)}) }, 2 * time.Second},
		{"silent for 3 s", func(c *cast) { c.tell(LinkDown{ID: node(2)}, LinkDown{ID: node(3)}, LinkUp{node(2)}) }, 3 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			k := three(t, Config{})
			c.story(k)
			if c.after > 0 {
				k.pass(c.after - 50*time.Millisecond)
				k.want(1, 1, 2, 3)
			}
			k.pass(crashDelay + 150*time.Millisecond)
			if len(k.m.Table().Nodes) != 2 {
				t.Errorf("nodes %s", k.nodes())
			}
		})
	}
}

func TestNotGone(t *testing.T) {
	for name, story := range map[string]func(*cast){
		"refused, but the link was only silent": func(c *cast) { c.tell(LinkDown{ID: node(3)}, Refused{node(3)}) },
		"dead for gossip, but linked":           func(c *cast) { c.tell(Lost{node(3)}) },
		"another member has a link to it":       func(c *cast) { c.tell(LinkDown{ID: node(3), Closed: true}, Lost{node(3)}) },
		"the link came back":                    func(c *cast) { c.tell(LinkDown{ID: node(3), Closed: true}, LinkUp{node(3)}, Refused{node(3)}) },
	} {
		t.Run(name, func(t *testing.T) {
			c := three(t, Config{})
			story(c)
			c.pass(1900 * time.Millisecond)
			c.want(1, 1, 2, 3)
			if name != "refused, but the link was only silent" {
				c.pass(time.Minute)
				c.want(1, 1, 2, 3)
			}
		})
	}
}

// After a crash only the lost partitions move, and they go to the node that has their copy.
func TestCrashPromotesTheCopies(t *testing.T) {
	c := three(t, Config{})
	before := c.m.Table()
	c.tell(LinkDown{ID: node(2), Closed: true}, Refused{node(2)}).pass(crashDelay + fastWake)
	c.want(2, 1, 3)
	after := c.m.Table()
	for p := range uint16(shard.Partitions) {
		was, _ := before.OwnerOf(p)
		heir, _ := firstCopy(before, p)
		is, _ := after.OwnerOf(p)
		if was != node(2) {
			heir = was
		}
		grew := after.PartTerm[p] > before.PartTerm[p]
		if is != heir || grew != (was == node(2)) {
			t.Fatalf("partition %d: %s, then %s, its copy was %s; term %d, then %d", p, was, is, heir, before.PartTerm[p], after.PartTerm[p])
		}
	}
}

func TestJoinMovesAThirdAndOnce(t *testing.T) {
	c := newCast(t, Config{Self: node(1), Expect: 2}).up(2)
	before := c.m.Table()
	c.up(3).pass(stepEvery - 10*time.Millisecond) // the first table has just been made
	c.want(1, 1, 2)
	c.pass(100*time.Millisecond).want(2, 1, 2, 3)
	c.settle(0)
	moved := 0
	for p := range uint16(shard.Partitions) {
		was, _ := before.OwnerOf(p)
		if is, _ := c.m.Table().OwnerOf(p); is != was {
			moved++
		}
	}
	if moved < shard.Partitions/4 || moved > shard.Partitions*2/5 {
		t.Errorf("%d partitions moved to a third node", moved)
	}
	term := c.m.Table().Term
	c.pass(time.Minute).want(term, 1, 2, 3)
}

func TestThreeJoinsMakeOneTable(t *testing.T) {
	c := newCast(t, Config{Self: node(1)}).tell(Tick{})
	c.up(2).pass(100 * time.Millisecond).up(3).pass(100 * time.Millisecond).up(4).pass(time.Second)
	c.want(2, 1, 2, 3, 4)
}

func TestNextInSeniorityTakesOver(t *testing.T) {
	a := three(t, Config{})
	b := newCast(t, Config{Self: node(2), Expect: 3}).up(1).up(3).tell(Received{node(1), a.m.Table()})
	c := newCast(t, Config{Self: node(3), Expect: 3}).up(1).up(2).tell(Received{node(1), a.m.Table()})
	for _, k := range []*cast{b, c} {
		k.tell(LinkDown{ID: node(1), Closed: true}, Refused{node(1)}).pass(time.Second)
	}
	b.want(2, 2, 3)
	c.want(1, 1, 2, 3)
}

func TestNewerOnly(t *testing.T) {
	c := three(t, Config{})
	older := *c.m.Table()
	older.Coordinator = "a"
	c.tell(Received{node(2), older.Seal()})
	if c.m.Table().Coordinator != "gamed-1" {
		t.Fatal("an older table was installed")
	}
	newer := older
	newer.Coordinator, newer.History = "z", []uint64{c.m.Table().Hash}
	c.tell(Received{node(2), newer.Seal()})
	if c.m.Table().Coordinator != "z" {
		t.Fatal("a newer table was not installed")
	}
}

// After a split, the side with the smaller table continues with it until the other side has absorbed it. Meanwhile it makes no new table.
func TestSmallerTableYields(t *testing.T) {
	c := three(t, Config{})
	mine := c.m.Table()
	other := shard.Empty()
	other.Term, other.Coordinator, other.Nodes = 5, "gamed-7", []shard.NodeID{node(7), node(8), node(9)}
	for p := range shard.Partitions {
		other.Owner[p], other.PartTerm[p] = 0, 5
	}
	other.Seal()
	c.tell(Seen{ID: node(7)}, LinkUp{node(7)}, Report{From: node(7), Position: PositionOf(other), Member: true})
	if !slices.Contains(c.did, Action(Fetch{node(7)})) {
		t.Fatal("not fetched")
	}
	c.pass(time.Second).want(1, 1, 2, 3)
	c.tell(Received{node(7), other}).pass(5*time.Second).want(1, 1, 2, 3)
	union := *other
	union.Term, union.Nodes, union.History = 6, append([]shard.NodeID{node(7)}, mine.Nodes...), []uint64{other.Hash}
	c.tell(Received{node(7), union.Seal()}).want(1, 1, 2, 3)
	taking := union
	taking.Absorbed = []uint64{mine.Hash}
	c.tell(Report{From: node(7), Position: PositionOf(taking.Seal()), Member: true}, Received{node(7), &taking}).want(6, 7, 1, 2, 3)
}

func TestTermGrowsAboveAllHeardOf(t *testing.T) {
	c := newCast(t, Config{Self: node(1), MinTerm: 40}).tell(Tick{})
	c.want(41, 1)
}

// settle lets the members follow every table and fill every node at once, for 5 s. The node with the given number drains.
func (c *cast) settle(draining int) {
	for range 50 {
		c.follow(draining).pass(100 * time.Millisecond)
	}
}

func (c *cast) follow(draining int) *cast {
	t := c.m.Table()
	for _, id := range t.Nodes[1:] {
		r := Report{From: id, Position: PositionOf(t), Member: true, Merged: true, Draining: id == node(draining)}
		for p := range uint16(shard.Partitions) {
			r.Filled.Add(p)
		}
		c.tell(r)
	}
	return c
}

// A node that drains stays a copy of everything it had, until other nodes are filled.
func TestDraining(t *testing.T) {
	c := three(t, Config{})
	before := c.m.Table()
	c.tell(Report{From: node(2), Position: PositionOf(before), Draining: true}).pass(time.Minute)
	for p := range uint16(shard.Partitions) {
		if before.RoleOf(node(2), p) >= shard.Copy && c.m.Table().RoleOf(node(2), p) < shard.Copy {
			t.Fatalf("partition %d lost the node before another one was filled", p)
		}
	}
	if c.settle(2); !holdsNothing(c.m.Table(), node(2)) || !c.m.Table().Settled {
		t.Error("the node still has a role, or copies are missing")
	}
}

func TestQuorum(t *testing.T) {
	c := three(t, Config{Quorum: true}).tell(LinkDown{ID: node(2), Closed: true}, LinkDown{ID: node(3), Closed: true},
		Refused{node(2)}, Refused{node(3)}).pass(time.Minute)
	c.want(2, 1, 2, 3)
	if c.m.Waiting() == "" {
		t.Error("a minority serves")
	}
	c.up(2).pass(time.Second)
	c.want(2, 1, 2, 3) // gamed-2 does not know the table
	c.keepUp(map[int][]int{2: {1}}).pass(time.Second)
	c.want(2, 1, 2, 3) // nor has it accepted the next table
	v := c.m.Report().Vote
	c.tell(Report{From: node(2), Position: PositionOf(c.m.Table()), Vote: Vote{Promised: Ballot{1, 9}}})
	c.want(2, 1, 2, 3)
	c.tell(Report{From: node(2), Position: PositionOf(c.m.Table()), Vote: v})
	c.want(3, 1, 2)
}

// After a pause all other nodes seem to have been silent, but it was this process that did not listen.
func TestPause(t *testing.T) {
	c := three(t, Config{})
	c.now += time.Minute
	c.tell(LinkDown{ID: node(2), Closed: true}, LinkDown{ID: node(3), Closed: true}, Tick{}).pass(1500 * time.Millisecond)
	c.want(1, 1, 2, 3)
}

// Nodes that are lost together leave in one table, even if one is found silent half a second after the other.
func TestNodesLostTogetherLeaveInOneTable(t *testing.T) {
	c := three(t, Config{}).tell(LinkDown{ID: node(2), Silent: 1500 * time.Millisecond}).pass(500 * time.Millisecond)
	c.tell(LinkDown{ID: node(3), Silent: 1500 * time.Millisecond})
	for range 100 {
		if c.pass(50 * time.Millisecond); c.m.Table().Term > 1 {
			break
		}
	}
	c.want(2, 1)
}

func TestLeaveEndsAll(t *testing.T) {
	c := three(t, Config{}).tell(Leave{}, LinkDown{ID: node(2), Closed: true}, Refused{node(2)}).pass(time.Minute)
	c.want(1, 1, 2, 3)
	if c.m.Waiting() == "" {
		t.Error("it serves although it leaves")
	}
}

// A node is alone. It hears that an owner is dead whose copy is out of reach. That copy may still live,
// so the partition must not start again empty.
func TestWhoIsAloneDoesNotBeginAnew(t *testing.T) {
	c := three(t, Config{})
	first := c.m.Table()
	c.tell(LinkDown{ID: node(2), Silent: 1500 * time.Millisecond}, LinkDown{ID: node(3), Silent: 1500 * time.Millisecond}).pass(5 * time.Second)
	c.want(2, 1)
	c.tell(LinkUp{shard.NodeID{Name: "gamed-2", Boot: 99}}).pass(5 * time.Second)
	c.want(3, 1)
	for _, a := range c.did {
		if e, ok := a.(Emptied); ok {
			t.Fatalf("%+v", e)
		}
	}
	for p := range uint16(shard.Partitions) {
		owner, _ := first.OwnerOf(p)
		copyNode, _ := firstCopy(first, p)
		if now, ok := c.m.Table().OwnerOf(p); ok && owner == node(2) && copyNode == node(3) {
			t.Fatalf("partition %d went to %s", p, now)
		}
	}
}

func TestATableWaitsForTheFirstReportOverANewLink(t *testing.T) {
	c := three(t, Config{}).tell(LinkDown{ID: node(2)}, LinkUp{node(2)}, Left{ID: node(3)})
	c.pass(contactMin/2).want(1, 1, 2, 3)
	c.keepUp(map[int][]int{2: {1}}).want(2, 1, 2)
}

func TestAPeerWithLinksToBothLivesIsNoWitness(t *testing.T) {
	c, other := three(t, Config{}), shard.NodeID{Name: node(1).Name, Boot: 7}
	c.m.ahead = &shard.Table{Term: 2, Nodes: []shard.NodeID{node(2), other}}
	if c.tell(LinkUp{node(2)}, Report{From: node(2), Links: []uint64{other.Boot}}); c.m.leaving {
		t.Fatal("the node stops on the first report over a new link")
	}
	c.m.peers[node(2)].up -= contactMin
	if c.tell(Report{From: node(2), Links: []uint64{other.Boot, node(1).Boot}}); c.m.leaving {
		t.Fatal("the node stops, although the other life may have ended")
	}
	if c.tell(Report{From: node(2), Links: []uint64{other.Boot}}); !c.m.leaving {
		t.Error("the node goes on, although it was replaced")
	}
}

// Every filling node is full at once, so only the coordinator's own pace limits the steps of a drain.
func TestMovesMakeAtMostFourTablesASecond(t *testing.T) {
	c := three(t, Config{}).pass(time.Second)
	var made []time.Duration
	for range 500 {
		before := c.m.Table()
		filled := Filled{Table: before.Hash}
		for p := range uint16(shard.Partitions) {
			filled.Parts.Add(p)
		}
		c.pass(10*time.Millisecond).tell(filled, Holdings{Merged: before.Term}).follow(2)
		for range c.m.Table().Term - before.Term {
			made = append(made, c.now)
		}
	}
	if len(made) < 3 || !holdsNothing(c.m.Table(), node(2)) {
		t.Fatalf("the drain has not ended; tables at %v", made)
	}
	for i := 1; i < len(made); i++ {
		if made[i]-made[i-1] < time.Second/4 {
			t.Fatalf("tables at %v, want 250 ms between them", made)
		}
	}
}

// A member falls silent just before the sides of a split meet. If it is dead, it must not win partitions that the other side still has.
func TestAHealWaitsForAMemberInDoubt(t *testing.T) {
	for name, term := range map[string]uint64{"the other table is older": 5, "the other table is newer": 20} {
		t.Run(name, func(t *testing.T) {
			c := newCast(t, Config{Self: node(1), Expect: 2, FirstTerm: 10}).up(2).keepUp(map[int][]int{2: {1}})
			other := newCast(t, Config{Self: node(7), FirstTerm: term}).tell(Tick{}).m.Table()
			c.tell(LinkDown{ID: node(2)}, Seen{ID: node(7)}, LinkUp{node(7)})
			c.tell(Report{From: node(7), Position: PositionOf(other), Member: true}, Received{node(7), other})
			c.pass(time.Second).want(10, 1, 2)
			c.tell(LinkUp{node(2)}).keepUp(map[int][]int{2: {1}})
			if c.m.Table().Term <= max(10, term) {
				t.Error("the heal does not begin when the member is back")
			}
		})
	}
}
