package sim

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/base/timing"
	"gamed/internal/base/wait"
	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

var follow = flag.String("follow", "", "run one seed, and print its trace with the messages and holders of this key, for example player/p3")

// followAll is the value of -follow that prints every byte that is sent.
const followAll = "all"

// seeds runs f for the usual number of seeds. The full tier has 60 seeds; these and GAMED_MINUTES are divided by share.
func seeds(t *testing.T, usual, share int, f func(w *world)) {
	t.Helper()
	if *huntTime > 0 {
		hunt(t, f)
		return
	}

	count := tier.Pick(usual, usual, max(usual, 60/share))
	for seed := range tier.Seeds(t, count, tier.SoakTime()/time.Duration(share)) {
		w := simulate(t, seed, f)
		switch failure := w.failure(); {
		case failure == "":
		case isExpectedFailure(t.Name(), failure):
			t.Logf("seed %d, as expected: %s", seed, failure)
		default:
			t.Errorf("seed %d: %s", seed, failure)
		}
		if t.Failed() || *follow != "" {
			t.Log("\n" + strings.Join(w.trace, "\n"))
			return
		}
	}
}

// failure returns the line of the trace that says why the run has failed, or "".
func (w *world) failure() string {
	if i := slices.IndexFunc(w.trace, func(l string) bool { return strings.Contains(l, "FAILED") }); i >= 0 {
		return w.trace[i]
	}
	return ""
}

// simulate runs a scenario, repairs all faults and checks the invariants. The same seed always gives the same trace.
func simulate(t *testing.T, seed uint64, scenario func(w *world)) *world {
	stream := func(number uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, number)) }
	w := &world{rnd: stream(1), noise: stream(2), versions: stream(4), slow: 2 * step, cuts: map[[2]int]bool{}, digest: xxhash.New(),
		sessionTTL: 10 * time.Minute, idleTimeout: time.Second, replyTimeout: 90 * time.Second, messages: map[envelope.Kind]int{},
		reached: map[string]bool{}, guests: map[string]part.Identity{}, durableDisks: 1,
		mutes: map[[2]int]bool{}, faults: faultCounts{}, proposed: map[shard.ClusterID]uint64{}, callOdds: 24}
	w.resetBounds()
	tier.InFakeTime(t, func(t *testing.T) {
		cryptotest.SetGlobalRandom(t, seed) // Raft's election timeouts, session ids and the games' generators
		w.scheduler = startScheduler(stream(3))
		defer w.scheduler.close()

		w.began = time.Now()
		scenario(w)
		w.judge()
		for _, cleanup := range w.cleanups {
			cleanup()
		}
		w.logf("digest of all traffic: %016x, after %d context switches", w.digest.Sum64(), w.scheduler.tickets)
		for _, n := range w.slots {
			n.kill(false)
		}
	})
	return w
}

// kinds lists the storage configurations of a cluster.
var kinds = []string{"memory", "files", "database", "database+dirs"}

// startNodes starts the nodes of a new cluster.
func (w *world) startNodes(nodes, copies int, quorum bool, kind string) {
	w.configure(nodes, copies, quorum, kind)
	for range nodes {
		w.addNode()
	}
}

// configure sets the flags of a cluster that expects so many nodes.
func (w *world) configure(nodes, copies int, quorum bool, kind string) {
	w.logf("%d nodes, %d copies, quorum %v, %s", nodes, copies, quorum, kind)
	w.cfg = consensus.Config{Name: "sim", HasSeeds: true, Expect: nodes, Copies: copies, ServesWhenCutOff: !quorum,
		HasDir:       strings.HasSuffix(kind, "s"),
		ImportedTerm: w.rnd.Uint64N(2) << 33} // such a cluster has had a table every few milliseconds for years
	if kind == "files" {
		w.cfg.Store = store.InFiles
	} else if kind != "memory" {
		w.cfg.Store, w.database = store.InDatabase, storetest.NewDatabase()
		w.database.Delay = time.Duration(w.rnd.Int64N(int64(4 * step)))
		w.watchStore(w.database)
	}

	if nodes >= 3 && copies != 1 {
		w.durableDisks = 2
	}
	w.quiet = true
}

// buildCluster starts a cluster without clients, and waits until it serves.
func (w *world) buildCluster(nodes, copies int, quorum bool, kind string) {
	w.startNodes(nodes, copies, quorum, kind)
	w.settle()
}

// awaitFullMesh waits for a link between every two nodes. A new cluster may settle with only the links to its leader.
func (w *world) awaitFullMesh() {
	lacksLink := func(n *node) bool {
		return slices.ContainsFunc(w.nodesExcept(n), func(o *node) bool { return n.Link(o.id) == 0 })
	}
	if !w.run(10*time.Second, func() bool { return !slices.ContainsFunc(w.slots, lacksLink) }) {
		w.fail("two nodes have no link after 10 s")
	}
}

func (w *world) addNode() *node {
	slot := len(w.slots)
	w.slots = append(w.slots, nil)
	w.disks = append(w.disks, w.newDisk())
	w.start(slot)
	return w.slots[slot]
}

// addClient adds a client that has money.
func (w *world) addClient(name string) *client {
	c := &client{w: w, rnd: rand.New(rand.NewPCG(w.rnd.Uint64(), 3)), name: name, heard: map[string]uint64{},
		words: map[string]bool{}, answers: map[string]protocol.Code{}, isPatient: len(w.clients)%2 == 1}
	c.call("bank:", "deposit", part.NewMap().Int("amount", 1000*transferred).Payload(), 1000*transferred, nil)
	w.clients = append(w.clients, c)
	return c
}

// build starts a cluster, and clients that play at random. Most of them stay in the lobby; the others come and go, so they are evicted.
func (w *world) build(nodes, copies int, quorum bool, kind string) {
	w.startNodes(nodes, copies, quorum, kind)
	w.addPlayers(8, 6)
	w.settle()
	w.quiet = false
	w.run(500*time.Millisecond, nil)
}

func (w *world) addPlayers(members, visitors int) {
	for i := range members + visitors {
		c := w.addClient(fmt.Sprint("p", i))
		c.isVisitor = i >= members
		if !c.isVisitor {
			c.call(lobby, "join", nil, 0, nil)
		}
	}
}

// settle waits until all nodes have the same table with all copies, and every call has a reply.
func (w *world) settle() {
	why := ""
	isSettled := func() bool { why = w.unsettled(); return why == "" }
	// A relapse can be detected seconds after its fault has ended, so the probation is not known at the start. And a new leader begins it
	// again, which may be as late as the end of a drain.
	if !w.run(2*time.Minute+w.extraCatchUpTime(), isSettled) && !w.run(w.remainingProbation(), isSettled) {
		w.fail("the cluster has not settled two minutes after the last fault: %s", why)
	}
	if len(w.slots) >= 3 && w.cfg.Copies != 1 { // a node that grows into a cluster may acknowledge alone until now
		w.durableDisks = 2
	}
}

func (w *world) unsettled() string {
	w.startDeadNodes()
	if w.operator.isBusy() || slices.ContainsFunc(w.slots, func(n *node) bool { return n.dead }) {
		return "the operator has not finished"
	}

	t := w.slots[0].machine.Table()
	for _, n := range w.slots {
		if n.isPaused() {
			return n.id.Name + " is paused"
		}
		isMember := n.machine.Table().Hash() == t.Hash() && len(t.Nodes) == len(w.slots) && t.Has(n.id)
		if !isMember || n.core.IsDegraded() || n.draining {
			return n.id.Name + " has a different table, is degraded or is draining: " + n.machine.Status().WhyNotServing
		}
		if t.MemberOf(n.id).Draining && !n.isCordoned {
			return n.id.Name + " is no longer cordoned, and the table does not show that yet"
		}
	}

	for _, c := range w.clients {
		if c.isWaiting() {
			return c.name + " is not served"
		}
	}

	if !t.Settled || slices.Contains(t.Owner[:], shard.None) {
		return "partitions are still moving"
	}
	return ""
}

// judge repairs all faults. Then every balance must be exact, and every acknowledged chat message must have been delivered.
func (w *world) judge() {
	w.do("mend")
	w.quiet = true
	wrong := ""
	for range 20 { // transfers and pushes may still be in flight
		w.settle()
		for _, c := range w.clients {
			c.call("bank:", "balance", nil, 0, nil)
			c.call(shopRoom, "list", nil, 0, nil)
			c.call(shopPurse, "mine", nil, 0, nil)
		}
		w.run(time.Second, nil)
		wrong = w.wrong()
		if wrong == "" || w.failed {
			w.checkSockets()
			w.settle() // a slow disk can be noticed only now, and a spare's memory is old until it is a copy again
			w.checkPersisted()
			w.checkConnections()
			return
		}
	}
	w.fail("%s", wrong)
}

func (w *world) wrong() string {
	for _, c := range w.clients {
		if c.balance < c.want || c.balance > c.want+c.unknown {
			return fmt.Sprintf("balance of %s = %d, want %d plus at most %d unacknowledged", c.name, c.balance, c.want, c.unknown)
		}
		if c.isStateDue() {
			return c.name + " has received no state since its player started from the store"
		}
		if wrong := c.wrongInShop(); wrong != "" {
			return wrong
		}
		for _, speaker := range w.clients {
			if i := slices.IndexFunc(speaker.said, c.hasLost); i >= 0 {
				return fmt.Sprintf("%s has not received the acknowledged message %q", c.name, speaker.said[i].text)
			}
		}
	}
	return ""
}

// TestSim injects random faults that overlap.
func TestSim(t *testing.T) { seeds(t, 4, 1, func(w *world) { w.hurt(10) }) }

// TestSim_ManyFaults injects so many faults that the aftermath of each overlaps with many others.
func TestSim_ManyFaults(t *testing.T) { seeds(t, 1, 30, func(w *world) { w.hurt(60) }) }

func (w *world) hurt(faults int) {
	r := w.rnd
	nodes := 2 + r.IntN(4)
	menu := []string{"kill A", "kill A dark", "wipe A", "drain A", "stop A", "pause", "pause", "lose A B", "clog A"}
	if r.IntN(3) > 0 { // a third of the runs has none of these, so that streams are checked
		menu = append(menu, "cut A B", "split", "split", "reset", "cut-power", "store-down A", "mend", "mend", "mend")
	}

	w.slow = step << r.IntN(4)
	w.build(nodes, min(1+r.IntN(4)/3, nodes-1), r.IntN(3) > 0, kinds[r.IntN(len(kinds))])
	w.mayMakeNodeOld()
	w.hasAudit = w.versions.IntN(2) == 0
	w.addSilentSockets()
	w.addListeningMembers()
	w.makeFaults(menu, faults)
}

// makeFaults injects random faults from a menu, and lets some time pass after each. A and B stand for random nodes.
func (w *world) makeFaults(menu []string, faults int) {
	if w.aims {
		w.aimFaults(menu, 3*faults)
		return
	}

	r := w.rnd
	nodes := len(w.slots)
	for range faults {
		a, b, sides := 1+r.IntN(nodes), 1+r.IntN(nodes), make([]string, 2+r.IntN(4)/3)
		for n := range nodes {
			sides[r.IntN(len(sides))] += strconv.Itoa(n + 1)
		}

		fault := menu[r.IntN(len(menu))]
		switch fault {
		case "split", "reset":
			fault += " " + strings.Join(sides, "|")
		case "pause":
			fault = fmt.Sprint("pause A ", 500+r.IntN(6000), "ms")
		}

		if w.slots[a-1].dead {
			fault = "start A"
		}

		w.do(strings.NewReplacer("A", strconv.Itoa(a), "B", strconv.Itoa(b)).Replace(fault))
		w.run(time.Duration(r.Int64N(int64(time.Second)<<r.IntN(4))), nil)
	}
}

// TestSimScripts runs the scenarios in testdata: races that were anticipated or found. The first lines give the number of nodes, the
// policy, the store (otherwise the seed picks one), and how slow the network is. There is one copy, unless they say "default". Every other
// line is a time and what happens then:
//
//	4s          kill 2       the process of node 2 dies, unless it has the last copy of something; with dark, its machine vanishes
//	4s          wipe 2       it dies and loses its data directory
//	4s          cut-power    all machines vanish, if they have a store
//	4s          store-down 2 its disk fails, and so does the database
//	4s          start 2      it restarts
//	4s          add          a new node joins
//	4s          drain 2      it exits when it is drained
//	4s          stop 2       the same, but the cluster expects it back
//	4s          move 2       it is drained and keeps running; the second time it gets its partitions back
//	4s          leak 2       it loses a random share of its memory, if that is limited
//	4s          spoil 2 loses  it dies, and its files lose entities; see spoilings
//	4s          slow-disk 2  each write of its files takes 3 s
//	4s          gray 2 lossy its machine is slow in this way; see grayFaults
//	4s          pause 2 9s
//	4s          split 1|2,3  a network partition; clients reach all sides. With reset, connections are refused
//	4s          cut 1 3      nothing gets from node 1 to node 3 or back, until uncut 1 3
//	4s          mute 1 3     nothing gets from node 1 to node 3, but the way back works
//	4s          lose 1 3     the link between the two breaks, and is reestablished
//	4s          clog 1       for 2 s the queues of node 1 to all others are often full
//	4s          call buy     eight clients make this call to the shop
//	4s          sleep 50s    they close their sockets, and resume after this time
//	4s          mend         the network heals, and the stores work
//	moved+10ms  kill 2       this long after the next table
//
// faults_test.go has further faults.
func TestSimScripts(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("no scenarios found in testdata")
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
			kind := append(strings.Fields(what), "", "")[2]
			copies := 1 - strings.Count(what, "default")
			w.build(int(what[0]-'0'), copies, strings.Contains(what, "quorum"), cmp.Or(kind, kinds[w.rnd.IntN(len(kinds))]))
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

// The room's owner has parked calls when it is paused. It must not reject the old ones, and then execute later ones of the same senders.
func TestSimRoom_WaitsForLease(t *testing.T) {
	seeds(t, 3, 100, func(w *world) { w.play("nodes 3 quorum\n0s split 1,2|3\n2100ms pause 1 4750ms\n3100ms mend") })
}

// Half of all replies to a draining node are lost for 2 s, and its link to node 1 breaks. The drain must still finish soon.
func TestSimDrain_LosesReplies(t *testing.T) {
	// Among 700 partitions that are copied, one may have the worst luck. An early loss doubles its timeout. At the end of the fault it loses
	// the reply to its listing, which takes two timeouts, and the confirmation of a change, which doubles the second.
	const lastRetry = clogTime + 2*replica.AnswerTimeout + 4*replica.AnswerTimeout
	// The new copy is reported and gets a table, the old one is dropped in another, and the other nodes report that they have that one.
	const limit = lastRetry + 4*wait.Tick + 2*consensus.MinTableInterval + 2*timing.Heartbeat

	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			seeds(t, 1, 100, func(w *world) {
				w.build(3, 1, false, kind)
				deadline := w.now() + limit
				w.play("0s clog 1\n0s clog 2\n0s drain 3\nmoved+0ms lose 1 3")
				if !w.run(deadline-w.now(), func() bool { return w.slots[2].dead }) {
					w.fail("the drain has not finished after %v", limit)
				}
			})
		})
	}
}
