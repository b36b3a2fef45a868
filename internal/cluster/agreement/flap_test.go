package agreement

import (
	"testing"
	"time"

	"gamed/internal/shard"
)

// flap takes node 2 away for a second and brings it back for another one, again and again. It returns when node 2 came back into the table,
// and how many partitions moved.
func (c *cast) flap(rounds int) (back []time.Duration, moved int) {
	in, owners := true, c.m.Table().Owner
	look := func() {
		t := c.m.Table()
		is := t.Has(node(2))
		if is && !in {
			back = append(back, c.now)
		}
		in = is
		if t.Owner != owners {
			moved++
		}
		owners = t.Owner
	}
	for range rounds {
		c.tell(LinkDown{ID: node(2), Closed: true}, Refused{node(2)}).pass(time.Second)
		look()
		for range 10 {
			c.up(2).keepUp(map[int][]int{3: {1, 2}}).follow(0).pass(100 * time.Millisecond)
			look()
		}
	}
	return back, moved
}

// A node that comes and goes is accepted again each time, but it is given partitions at most once a minute.
func TestFlapDamping(t *testing.T) {
	c := three(t, Config{}).pass(2 * time.Minute).keepUp(map[int][]int{2: {1, 3}, 3: {1, 2}})
	began := c.now
	back, moved := c.flap(70)
	if len(back) < 10 {
		t.Fatalf("back in the table %d times", len(back))
	}
	if most := 3 * int((c.now-began)/flapFor+1); moved > most {
		t.Errorf("%d tables moved partitions in %v, want at most %d", moved, c.now-began, most)
	}
	c.up(2).pass(flapFor)
	c.keepUp(map[int][]int{2: {1, 3}, 3: {1, 2}}).pass(flapFor).settle(0)
	if !c.m.Table().Has(node(2)) || !owns(c.m.Table(), uint16(indexOf(c.m.Table().Nodes, node(2)))) {
		t.Errorf("not in its place after peace: %v", c.m.Table().Nodes)
	}
}

// A node that flaps does not delay others: neither one that wants to drain, nor a new one.
func TestFlappingKeepsNobodyWaiting(t *testing.T) {
	c := three(t, Config{}).pass(2 * time.Minute).keepUp(map[int][]int{2: {1, 3}, 3: {1, 2}})
	c.flap(20)
	c.up(4)
	c.flap(35)
	if i := uint16(indexOf(c.m.Table().Nodes, node(4))); !owns(c.m.Table(), i) {
		t.Error("the new node has nothing after two minutes")
	}
	c.tell(Drain{On: true}).flap(20)
	if owns(c.m.Table(), uint16(indexOf(c.m.Table().Nodes, node(1)))) {
		t.Error("the draining node still owns partitions")
	}
}

func owns(t *shard.Table, i uint16) bool {
	for _, o := range t.Owner {
		if o == i {
			return true
		}
	}
	return false
}

// While a member is silent, no partition is moved for balance. This node itself may be cut off, and then it must not decide anything.
func TestNoMovesInDoubt(t *testing.T) {
	c := three(t, Config{}).pass(2 * time.Minute).keepUp(map[int][]int{2: {1, 3}, 3: {1, 2}})
	back, _ := c.flap(2)
	if len(back) != 2 || owns(c.m.Table(), uint16(indexOf(c.m.Table().Nodes, node(2)))) {
		t.Fatalf("back %v, in %v", back, c.m.Table().Nodes)
	}
	c.up(2).pass(back[1] + flapHold - time.Second/2 - c.now).keepUp(map[int][]int{2: {1}, 3: {1}})
	before := c.m.Table()
	if !before.Has(node(2)) || owns(before, uint16(indexOf(before.Nodes, node(2)))) {
		t.Fatal("nothing is to be moved")
	}
	c.tell(LinkDown{ID: node(2), Silent: time.Second}, LinkDown{ID: node(3), Silent: time.Second})
	for c.m.Table() == before {
		c.pass(100 * time.Millisecond)
	}
	if now := c.m.Table(); len(now.Nodes) != 1 {
		t.Errorf("%v cut off: a table of %v", node(1), now.Nodes)
	}
}
