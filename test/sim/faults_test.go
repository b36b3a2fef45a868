package sim

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// clogTime is how long the faults "clog" and "swallow" last.
const clogTime = 2 * time.Second

// maxNodes limits the fault "add".
const maxNodes = 5

// faultCount says how often a kind of fault was asked for, and how often it happened. The simulator skips a fault that gamed does not
// promise to survive, such as the loss of the last disk.
type faultCount struct{ Asked, Happened int }

type faultCounts map[string]faultCount

// fault is one line of a script, such as "cut 1 3". See TestSimScripts for the syntax.
type fault struct {
	w     *world
	words []string
}

func (f fault) word(i int) string {
	if i >= len(f.words) {
		return ""
	}
	return f.words[i]
}

func (f fault) node(i int) *node { return f.w.slots[f.words[i][0]-'1'] }
func (f fault) disk() *disk      { return f.w.disks[f.node(1).slot] }
func (f fault) pair() [2]int     { return [2]int{f.node(1).slot, f.node(2).slot} }

func (f fault) duration(i int) time.Duration {
	d, _ := time.ParseDuration(f.word(i)) // a missing one is 0
	return d
}

// do injects or repairs one fault.
func (w *world) do(line string) {
	w.logf("> %s", line)
	f := fault{w: w, words: strings.Fields(line)}
	kind := f.words[0]
	w.hasOutages = w.hasOutages || !slices.Contains([]string{"stop", "start", "lose", "call", "mend"}, kind)

	count := w.faults[kind]
	count.Asked++
	if f.apply() {
		count.Happened++
	} else {
		w.logf("  skipped")
	}
	w.faults[kind] = count
}

func (f fault) apply() (hasHappened bool) {
	switch f.words[0] {
	case "kill", "kill-holders", "kill-zone", "cut-power", "start", "add", "drain", "stop", "stop-all", "move", "pause":
		return f.applyToProcesses()
	case "wipe", "burn", "burn-majority", "spoil", "rot", "go-back":
		return f.applyToData()
	case "store-down", "slow-disk", "slow-reads", "lock-rows", "gray", "leak", "cure":
		return f.applyToMachine()
	case "split", "reset", "cut", "uncut", "mute", "unmute", "lose", "clog", "swallow", "lag", "heal":
		return f.applyToNetwork()
	case "panic":
		return f.node(1).crashEntity()
	case "decommission":
		return f.w.operator.decommission(f.node(1))
	case "copies":
		return f.w.operator.setCopies(int(f.words[1][0] - '0'))
	case "call":
		for _, c := range f.w.members() {
			c.callShop(f.words[1])
		}
	case "sleep":
		for _, c := range f.w.members() {
			c.sleep(f.duration(1))
		}
	case "mend":
		f.w.mend()
	default:
		f.w.fail("no such fault: %s", f.words[0])
	}
	return true
}

// members returns the clients that stay in the lobby.
func (w *world) members() []*client {
	return slices.DeleteFunc(slices.Clone(w.clients), func(c *client) bool { return c.isVisitor })
}

func (f fault) applyToProcesses() (hasHappened bool) {
	w := f.w
	switch f.words[0] {
	case "kill":
		return w.killAll(f.word(2) == "dark", func(n *node) bool { return n == f.node(1) })
	case "kill-holders": // of a busy partition, by the table of one node
		key := pick(w.noise, envelope.RoomKey(lobby), envelope.RoomKey(shopRoom), envelope.PlayerPrefix+"p0")
		table := f.node(1).machine.Table()
		return w.killAll(f.word(2) == "dark", func(n *node) bool { return table.Roles(n.id)[shard.PartitionOf(key)].IsHolder() })
	case "kill-zone":
		return w.zones > 0 && w.killAll(true, func(n *node) bool { return w.zoneOf(n.slot) == w.zoneOf(f.node(1).slot) })
	case "cut-power":
		return w.survivesRestart() && w.killAll(true, func(*node) bool { return true })
	case "start":
		return w.restart(f.node(1))
	case "add":
		return w.grow()
	case "drain", "stop":
		n := f.node(1)
		return n.runs() && len(w.stayingNodes()) > 1 && w.mayDrain() && n.beginShutdown(f.words[0] == "stop")
	case "stop-all":
		for _, n := range w.slots {
			hasHappened = w.survivesRestart() && n.runs() && n.beginShutdown(true) || hasHappened
		}
		return hasHappened
	case "move":
		n := f.node(1)
		return n.runs() && (n.isCordoned || w.mayDrain()) && n.cordon(!n.isCordoned)
	}
	f.node(1).wakes = w.now() + f.duration(2)
	return !f.node(1).dead
}

// grow adds a node. Each blank process must expect all nodes, or two of them could found a second cluster before they have a link to the
// first (limit 1 of promises.md). So none with an earlier --expect may be running.
func (w *world) grow() bool {
	if newest := w.slots[len(w.slots)-1]; len(w.slots) >= maxNodes || w.operator != nil && !newest.isOpen() {
		return false
	}
	if slices.ContainsFunc(w.slots, func(n *node) bool { return !n.dead && n.machine.Table().Cluster == 0 }) {
		return false
	}
	w.cfg.Expect = len(w.slots) + 1
	w.addNode()
	return true
}

// killAll kills the chosen nodes, apart from one that has the last copy of something.
func (w *world) killAll(isDark bool, isChosen func(*node) bool) (hasKilled bool) {
	for _, n := range w.slots {
		if !n.dead && isChosen(n) && w.sparable(n) {
			n.kill(isDark)
			hasKilled = true
		}
	}
	return hasKilled
}

// restart starts a dead node, unless its machine is gone.
func (w *world) restart(n *node) bool {
	canStart := n.dead && w.now() >= w.disks[n.slot].offUntil
	if canStart {
		w.start(n.slot)
	}
	return canStart
}

func (w *world) startDeadNodes() {
	for _, n := range w.slots {
		w.restart(n)
	}
}

func (w *world) stayingNodes() []*node {
	return slices.DeleteFunc(slices.Clone(w.slots), func(n *node) bool { return n.dead || n.draining })
}

// plantedPanic is the cause of the fault "panic".
const plantedPanic = "a bug in the runtime"

// crashEntity lets one of the node's entities panic between two messages. Its worker restarts it. If the store has all of its state, that
// restart may fail too, so that the entity has to be loaded again.
func (n *node) crashEntity() bool {
	keys := slices.DeleteFunc(n.keysInMemory(), func(key string) bool { return !n.core.Router.Owns(shard.PartitionOf(key)) })
	if !n.runs() || len(keys) == 0 {
		return false
	}

	key := pick(n.w.noise, keys...)
	err := n.core.Workers.WithEntity(key, func(worker *shard.Worker, e shard.Entity) {
		switch {
		case e == nil:
		case n.hasStored(key, e):
			n.w.logf("%s cannot restart %s", n.id.Name, key)
			worker.Discard(key)
		default:
			panic(plantedPanic)
		}
	})
	return err == nil
}

// hasStored reports whether all stores have the whole state of a running entity. Call it on that entity's worker.
func (n *node) hasStored(key string, e shard.Entity) bool {
	var whole state.Change
	if !n.w.survivesRestart() || n.isCutOff || !e.Snapshot(&whole) {
		return false
	}

	table := n.core.Router.Table()
	for _, d := range n.w.disks {
		if len(differingSections(whole.Sections(), cmp.Or(n.w.database, d.files).Peek(key), table)) > 0 {
			return false
		}
	}
	return true
}

// cordon drains a node that keeps running, or ends that.
func (n *node) cordon(isOn bool) (isChanged bool) {
	if n.isCordoned == isOn || n.draining || n.w.operator.isRemoving(n) {
		return false
	}
	n.isCordoned = isOn
	n.Submit(consensus.Drain{On: isOn})
	return true
}

func (f fault) applyToData() (hasHappened bool) {
	w := f.w
	if f.words[0] == "go-back" {
		return w.rollBackDatabase()
	}
	if f.words[0] == "burn-majority" {
		return w.burnMajority(f.node(1))
	}

	n := f.node(1)
	switch kind := f.words[0]; {
	case kind == "spoil" && w.operator == nil: // the scenario has chosen its one bad disk
		w.spoilDisk(n, f.words[2])
	case kind == "wipe" && w.mayWipe(n):
		w.replaceDisk(n)
	case !w.mayLoseDisk(n):
		return false
	case kind == "wipe":
		w.replaceDisk(n)
	case kind == "burn":
		w.replaceMachine(n)
	case w.cfg.Store != store.InFiles:
		return false
	case kind == "spoil":
		w.spoilDisk(n, f.words[2])
	default:
		w.rotDisk(n)
	}
	w.exposure.add(n.slot)
	return true
}

func (f fault) applyToMachine() (hasHappened bool) {
	w, d := f.w, f.disk()
	switch f.words[0] {
	case "store-down":
		d.isFailing = true
		d.files.SetDown(true)
		if w.database != nil {
			w.database.SetDown(true)
		}
	case "slow-disk":
		d.isFailing = true
		d.files.SetSlow(cmp.Or(f.duration(2), 3*time.Second))
		if w.database != nil {
			w.database.SetSlow(f.duration(2))
		}
	case "slow-reads":
		cmp.Or(w.database, d.files).SetSlowReads(f.duration(2))
	case "lock-rows":
		return w.lockRows(d)
	case "gray":
		w.setGrayFault(f.node(1).slot, f.words[2])
	case "leak":
		d.gray.leakedPercent = 10 + w.rnd.IntN(60)
		return w.memoryLimit > 0
	case "cure":
		w.cure(d)
	}
	return true
}

// lockRows lets another transaction lock rows in a third of the partitions, until the machine with the disk d is cured.
func (w *world) lockRows(d *disk) bool {
	if w.database == nil {
		return false
	}

	var locked shard.PartitionSet
	for p := range uint16(shard.Partitions) {
		if w.noise.IntN(3) == 0 {
			locked.Add(p)
		}
	}
	w.database.SetLocked(locked)
	d.isFailing = true
	return true
}

// cure ends the faults of one machine, and those of the database.
func (w *world) cure(d *disk) {
	d.gray = grayFault{}
	d.isFailing = false
	for _, s := range w.stores(d) {
		s.SetLocked(shard.PartitionSet{})
		s.SetDown(false)
		s.SetSlow(0)
		s.SetSlowReads(w.readTime)
	}
}

func (f fault) applyToNetwork() (hasHappened bool) {
	w := f.w
	switch kind := f.words[0]; kind {
	case "split", "reset":
		w.resets = kind == "reset"
		sides := f.words[1]
		side := func(slot int) int { return strings.Count(sides[:1+strings.IndexByte(sides, byte('1'+slot))], "|") }
		for a := range w.slots {
			for b := range w.slots {
				w.cuts[[2]int{a, b}] = side(a) != side(b)
			}
		}
	case "cut", "uncut":
		w.cuts[f.pair()] = kind == "cut"
	case "mute", "unmute":
		w.mutes[f.pair()] = kind == "mute"
	case "lose":
		e := f.node(1).ends[f.node(2).id]
		if e == nil || !f.node(1).runs() {
			return false
		}
		e.close(consensus.LinkDown{Closed: true})
	case "clog":
		for _, e := range f.node(1).ends {
			e.full = w.now() + clogTime
		}
	case "swallow":
		f.node(1).fullUntil = w.now() + clogTime
	case "lag":
		w.minDelay = pick(w.noise, 0, 50*time.Millisecond, 150*time.Millisecond)
	case "heal":
		w.heal()
	}
	return true
}

func (w *world) heal() {
	clear(w.cuts)
	clear(w.mutes)
	w.resets = false
}

// mend ends all faults of the network and the machines. It starts no node.
func (w *world) mend() {
	w.heal()
	if w.aims {
		w.minDelay = 0
	}
	for _, n := range w.slots {
		n.cordon(false)
		w.cure(w.disks[n.slot])
	}
}
