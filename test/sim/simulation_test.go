package sim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"gamed/internal/cluster/agreement"
	"gamed/internal/entity/part"
	"gamed/internal/shard"
)

var (
	oneSeed = flag.Uint64("seed", 0, "run this seed only, and print its trace")
	from    = flag.Uint64("from", 1, "the first seed")
	follow  = flag.String("follow", "", "also trace the messages and holders of this key, for example player/p3")
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// seeds runs f for the usual number of seeds, or for GAMED_SIM_SEEDS divided by share.
func seeds(t *testing.T, usual, share uint64, f func(w *world)) {
	t.Helper()
	first, count := *from, usual
	if n, err := strconv.ParseUint(os.Getenv("GAMED_SIM_SEEDS"), 10, 64); err == nil {
		count = max(n/share, 1)
	}
	if *oneSeed != 0 {
		first, count = *oneSeed, 1
	}
	for seed := first; seed < first+count; seed++ {
		w := &world{rnd: rand.New(rand.NewPCG(seed, 1)), noise: rand.New(rand.NewPCG(seed, 2)), slow: 2 * step, cuts: map[[2]int]bool{}}
		synctest.Test(t, func(*testing.T) {
			w.began = time.Now()
			f(w)
			w.judge()
			for _, n := range w.slots {
				n.stop()
			}
		})
		if *oneSeed != 0 {
			t.Log("\n" + strings.Join(w.trace, "\n"))
		}
		if i := slices.IndexFunc(w.trace, func(l string) bool { return strings.Contains(l, "FAILED") }); i >= 0 {
			t.Errorf("-run '%s$' -seed %d: %s", t.Name(), seed, w.trace[i])
		}
	}
}

// build starts a cluster, and clients that have money and are in the lobby.
func (w *world) build(nodes, copies int, quorum bool) {
	w.logf("%d nodes, %d copies, quorum %v", nodes, copies, quorum)
	w.cfg, w.slots, w.quiet = agreement.Config{Search: true, Expect: nodes, Copies: copies, Quorum: quorum}, make([]*node, nodes), true
	for slot := range nodes {
		w.start(slot)
	}
	for i := range 10 {
		c := &client{w: w, rnd: rand.New(rand.NewPCG(w.rnd.Uint64(), 3)), name: fmt.Sprint("p", i), heard: map[string]uint64{}, words: map[string]bool{}}
		c.call("bank:", "deposit", part.NewMap().Int("amount", 1_000_000).Payload(), 1_000_000, nil)
		c.call(lobby, "join", nil, 0, nil)
		w.clients = append(w.clients, c)
	}
	w.settle()
	w.quiet = false
	w.run(500*time.Millisecond, nil)
}

// settle waits until all nodes have one table with all copies, and every call is answered.
func (w *world) settle() {
	why := ""
	if !w.run(2*time.Minute, func() bool { why = w.unsettled(); return why == "" }) {
		w.fail("two minutes after the last fault %s", why)
	}
}

func (w *world) unsettled() string {
	for slot, n := range w.slots {
		if n.dead {
			w.start(slot)
		}
	}
	t := w.slots[0].machine.Table()
	for _, n := range w.slots {
		if n.machine.Table().Hash != t.Hash || len(t.Nodes) != len(w.slots) || !t.Has(n.id) || n.core.Degraded() || n.draining {
			return n.id.Name + " has another table, is degraded or drains"
		}
	}
	for _, c := range w.clients {
		if len(c.open) > 0 || c.conn == nil || !c.conn.welcomed {
			return c.name + " is not served"
		}
	}
	if !t.Settled {
		return "partitions still move"
	}
	return ""
}

// judge ends all faults. Then every account must be exact, and every acknowledged word must have been heard.
func (w *world) judge() {
	w.do("mend")
	w.quiet = true
	wrong := ""
	for range 20 { // transfers and pushes may still be on their way
		w.settle()
		for _, c := range w.clients {
			c.call("bank:", "balance", nil, 0, nil)
		}
		w.run(time.Second, nil)
		if wrong = w.wrong(); wrong == "" || w.failed {
			return
		}
	}
	w.fail("%s", wrong)
}

func (w *world) wrong() string {
	for _, c := range w.clients {
		if c.balance != c.want {
			return fmt.Sprintf("%s has %d, acknowledged were %d", c.name, c.balance, c.want)
		}
		for _, speaker := range w.clients {
			if i := slices.IndexFunc(speaker.said, func(word string) bool { return !c.words[word] }); i >= 0 && !c.missed && !w.forks {
				return fmt.Sprintf("%s has not heard %q", c.name, speaker.said[i])
			}
		}
	}
	return ""
}

// sparable reports whether gamed promises to survive the death of a node now. By every table, other live nodes must have all that it has.
func (w *world) sparable(n *node) bool {
	lives := func(id shard.NodeID) bool {
		return id != n.id && slices.ContainsFunc(w.slots, func(o *node) bool { return o.id == id && !o.dead }) &&
			!slices.ContainsFunc(w.slots, func(o *node) bool { return !w.cfg.Quorum && o.knows(n.id.Name) && !o.knows(id.Name) }) // no side waits for a node that it has never seen
	}
	mine := n.machine.Table()
	if w.forks && mine.Has(n.id) && len(mine.Missing) > 0 && !slices.ContainsFunc(w.slots, func(o *node) bool {
		return lives(o.id) && (o.machine.Table().Hash == mine.Hash || o.machine.Table().Follows(mine))
	}) {
		return false // it may be a whole side of a split
	}
	spares, _ := n.core.Parts.Spares() // an old state is the only one if the holders are dead
	for _, o := range w.slots {
		t := o.machine.Table()
		if !o.dead && (!n.runs() || t.Follows(mine)) && slices.ContainsFunc(t.Last[:], func(last shard.Holders) bool {
			var ids []shard.NodeID
			for i := range last.Len() {
				ids = append(ids, t.Missing[last.At(i)].ID)
			}
			return slices.Contains(ids, n.id) && !slices.ContainsFunc(ids, lives)
		}) {
			return false // it became the only holder, and does not know that yet
		}
		if o.dead || !t.Has(n.id) {
			continue
		}
		if w.cfg.Quorum && 2*len(slices.DeleteFunc(slices.Clone(t.Nodes), lives)) >= len(t.Nodes) {
			return false
		}
		for p, role := range t.Roles(n.id) {
			if owner, _ := t.OwnerOf(uint16(p)); (role >= shard.Copy || spares.Has(uint16(p))) && !lives(owner) && !slices.ContainsFunc(t.CopiesOf(uint16(p)), lives) {
				return false
			}
		}
	}
	return n.machine.Report().Merged
}

// knows reports whether a node lives, and its table names another node as a member or as missing.
func (n *node) knows(name string) bool {
	t := n.machine.Table()
	return !n.dead && (slices.ContainsFunc(t.Nodes, func(id shard.NodeID) bool { return id.Name == name }) ||
		slices.ContainsFunc(t.Missing, func(m shard.Missing) bool { return m.ID.Name == name && !m.Dead }))
}

// do makes one fault, or ends one. See TestSimScripts for the words.
func (w *world) do(line string) {
	w.logf("> %s", line)
	words := append(strings.Fields(line), "")
	at := func(i int) *node { return w.slots[words[i][0]-'1'] }
	switch words[0] {
	case "kill":
		if w.sparable(at(1)) {
			at(1).kill(words[2] == "dark")
		}
	case "start":
		if at(1).dead {
			w.start(at(1).slot)
		}
	case "drain":
		if n := at(1); n.runs() && len(slices.DeleteFunc(slices.Clone(w.slots), func(o *node) bool { return o.dead || o.draining })) > 2 {
			n.draining = true
			n.step(agreement.Drain{On: true})
		}
	case "pause":
		d, _ := time.ParseDuration(words[2])
		at(1).wakes = w.now() + d
		at(1).lease.Store(0)
		w.forks = w.forks || !w.cfg.Quorum && len(slices.DeleteFunc(slices.Clone(w.slots), (*node).runs)) > 1 // one may wake up alone
	case "split":
		side := func(slot int) int {
			return strings.Count(words[1][:1+strings.IndexByte(words[1], byte('1'+slot))], "|")
		}
		for a := range w.slots {
			for b := range w.slots {
				w.cuts[[2]int{a, b}] = side(a) != side(b)
			}
		}
		w.forks = !w.cfg.Quorum
	case "cut", "uncut":
		w.cuts[[2]int{at(1).slot, at(2).slot}], w.forks = words[0] == "cut", !w.cfg.Quorum
	case "lose":
		if e := at(1).ends[at(2).id]; e != nil && at(1).runs() {
			e.close(agreement.LinkDown{Closed: true})
		}
	case "clog":
		w.mu.Lock()
		for _, e := range at(1).ends {
			e.full = w.now() + 2*time.Second
		}
		w.mu.Unlock()
	case "mend":
		clear(w.cuts)
	default:
		w.fail("no such fault: %s", line)
	}
}

// TestSim makes random faults that overlap.
func TestSim(t *testing.T) { seeds(t, 20, 1, func(w *world) { w.hurt(10) }) }

// TestSimWithoutRest makes so many faults that what one leaves behind meets many others.
func TestSimWithoutRest(t *testing.T) { seeds(t, 1, 30, func(w *world) { w.hurt(60) }) }

func (w *world) hurt(faults int) {
	r := w.rnd
	nodes, kinds := 3+r.IntN(3), 8+5*min(r.IntN(3), 1) // a third of the runs has no splits, so that streams are judged
	w.slow = step << r.IntN(4)
	w.build(nodes, 1+r.IntN(4)/3, r.IntN(3) == 0)
	for range faults {
		a, b, sides := 1+r.IntN(nodes), 1+r.IntN(nodes), make([]string, 2+r.IntN(4)/3)
		for n := range nodes {
			sides[r.IntN(len(sides))] += strconv.Itoa(n + 1)
		}
		split, pause := "split "+strings.Join(sides, "|"), fmt.Sprint("pause A ", 500+r.IntN(6000), "ms")
		fault := []string{"kill A", "kill A dark", "drain A", "drain A", pause, pause, "lose A B", "clog A", "cut A B", split, split, "mend", "mend"}[r.IntN(kinds)]
		if w.slots[a-1].dead {
			fault = "start A"
		}
		w.do(strings.NewReplacer("A", strconv.Itoa(a), "B", strconv.Itoa(b)).Replace(fault))
		w.run(time.Duration(r.Int64N(int64(time.Second)<<r.IntN(4))), nil)
	}
}

// TestSimScripts plays the stories in testdata: races that were thought of, or found. The first lines say how many nodes there are, the
// policy, and how slow the network is. Every other line is a time and what happens then:
//
//	4s          kill 2       the process of node 2 ends, unless it has the last copy of something; with dark, its machine vanishes
//	4s          start 2      another life of it
//	4s          drain 2      it ends when it is drained
//	4s          pause 2 9s
//	4s          split 1|2,3  the sides; clients reach all of them
//	4s          cut 1 3      nothing gets from node 1 to node 3, until uncut 1 3
//	4s          lose 1 3     the link between the two breaks, and is made again
//	4s          clog 1       for 2 s the queues of node 1 to all others are often full
//	4s          mend         the network is whole again
//	moved+10ms  kill 2       so long after the next table
func TestSimScripts(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("no stories")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			seeds(t, 1, 100, func(w *world) { w.play(string(text)) })
		})
	}
}

func (w *world) play(story string) {
	var zero time.Duration
	for line := range strings.Lines(story) {
		line, _, _ = strings.Cut(line, "#")
		when, what, _ := strings.Cut(strings.Join(strings.Fields(line), " "), " ")
		after, moved := strings.CutPrefix(when, "moved+")
		d, _ := time.ParseDuration(after)
		switch tables := w.tables; {
		case when == "":
		case when == "slow":
			w.slow, _ = time.ParseDuration(what)
		case when == "nodes":
			w.build(int(what[0]-'0'), 1, strings.HasSuffix(what, "quorum"))
			zero = w.now()
		case moved:
			w.run(10*time.Second, func() bool { return w.tables > tables })
			w.run(d, nil)
			w.do(what)
		default:
			w.run(zero+d-w.now(), nil)
			w.do(what)
		}
	}
	w.run(time.Second, nil)
}

// A node of the smaller side dies in the moment of the heal, before it has sent any of its commands. Its copy must bring them.
func TestWhatRemainsComesToItsOwner(t *testing.T) {
	seeds(t, 2, 100, func(w *world) {
		w.play("nodes 5\n0s split 1,2,3|4,5\n8s cut 1 4")
		w.do("mend")
		w.run(time.Minute, func() bool { return len(w.slots[4].machine.Table().Absorbed) > 0 })
		w.slots[4].kill(false)
	})
}

// The room's owner has parked calls when it is paused. It must not refuse the old ones, and then execute later ones of the same speakers.
func TestSimARoomWaitsForItsLease(t *testing.T) {
	seeds(t, 3, 100, func(w *world) { w.play("nodes 3 quorum\n0s split 1,2|3\n2100ms pause 1 4750ms\n3100ms mend") })
}

// Half of all answers to a node that drains are lost for 2 s, and its link to the coordinator breaks. The drain must still end soon.
func TestSimADrainLosesAnswers(t *testing.T) {
	seeds(t, 3, 100, func(w *world) {
		w.play("nodes 3\n0s clog 1\n0s clog 2\n0s drain 3\nmoved+0ms lose 1 3")
		if !w.run(6*time.Second, func() bool { return w.slots[2].dead }) {
			w.fail("the drain has not ended after 7 s")
		}
	})
}

// Empty rooms leave memory just before or after their copies are cut off. Then each is used again, on one side. That must be no conflict.
func TestSimRoomsEndAsASplitBegins(t *testing.T) {
	seeds(t, 2, 100, func(w *world) {
		w.build(2, 1, false)
		w.quiet = true
		for _, c := range w.clients {
			c.call("chat:"+c.name, "join", nil, 0, nil)
			c.call("chat:"+c.name, "leave", nil, 0, nil)
			w.run(30*time.Millisecond, nil)
		}
		w.run(9850*time.Millisecond, nil)
		w.do("split 1|2")
		w.run(15*time.Second, nil)
		for _, c := range w.clients {
			c.call("chat:"+c.name, "join", nil, 0, nil)
			c.call("chat:"+c.name, "say", part.NewMap().Text("text", "hi").Payload(), 0, nil)
		}
		w.run(time.Second, nil)
	})
}
