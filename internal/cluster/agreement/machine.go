package agreement

import (
	"slices"
	"time"

	"gamed/internal/cluster/placement"
	"gamed/internal/shard"
)

// Times of the agreement, and limits of its patience.
const (
	joinDelay    = 150 * time.Millisecond  // quiet time after the last node that joins, before the table is made
	joinDelayMax = time.Second             // the longest wait since the first node that joins, quiet or not
	crashDelay   = 40 * time.Millisecond   // wait after a crash, so that nodes that die together leave in one table
	settleDelay  = 250 * time.Millisecond  // quiet time before the first table of a cluster, if no number of nodes is expected
	aloneDelay   = 3 * time.Second         // how long a node looks for an existing cluster before it founds one without all the others
	freshMax     = 2 * time.Second         // how long after a fetch an arriving table counts as its answer
	fetchRetry   = 300 * time.Millisecond  // time between two fetches from the same node
	yieldMax     = 3 * time.Second         // how long this node waits for a newer table that was announced but has not arrived
	absorbMax    = 12 * time.Second        // how long a side of a split waits to be absorbed before it makes a table itself
	gatherMax    = 3 * time.Second         // how long the absorbing side waits for links to all nodes of the other side
	healedMax    = 3 * time.Second         // how long a table that heals a split is kept until all nodes have it
	contactMin   = 2 * time.Second         // no node is given up earlier after the last contact, unless it is known to be gone
	contactMax   = 3 * time.Second         // every silent node is given up then, unless another member still has a link to it
	pauseHold    = time.Second             // for so long after a pause this node makes no table
	leaseTime    = 1200 * time.Millisecond // policy available: a node may act for so long after its last step
	quorumLease  = 3 * time.Second         // policy quorum: a node may act for so long after it sent the last heartbeat that a majority has answered
	aloneAfter   = 3 * time.Second         // after a pause, a node that reaches no other node acts again after this time
	leaseGrain   = 100 * time.Millisecond  // the shell is told of a longer lease only if it is longer by at least this
	foundMax     = 3 * time.Second         // quorum: how long it may take until all nodes have agreed to found a cluster
	flapHold     = 10 * time.Second        // how long a node that flaps must have stayed before it gets partitions again
	flapFor      = time.Minute             // a node that comes back twice within this time flaps
	forgetFor    = 30 * time.Second        // how long a Forget waits until it takes effect
	forget       = 10 * time.Minute        // how long a node that is gone is remembered, for flapHold
	fastWake     = 40 * time.Millisecond
	slowWake     = 500 * time.Millisecond
)

// Config configures a Machine.
type Config struct {
	Self    shard.NodeID
	Expect  int    // the first table is made when this many nodes are linked to each other; 0: no number is expected
	Search  bool   // there are other nodes to join: never found a cluster alone, unless Expect is 1
	Quorum  bool   // a table needs a majority of the last table's nodes
	MinTerm uint64 // the largest term known from an earlier life; new terms are larger

	// Copies is the number of copies that each partition should have beside its owner; see copies.go. 0 means 1.
	Copies int

	// FirstTerm is the smallest term of a new cluster's first table. Derive it from the clock: then terms do not fall back when all
	// nodes restart and remember nothing.
	FirstTerm uint64

	// Place computes where partitions should be. nil means placement.Compute. It may return nil for "not computed yet": then the
	// next table waits for a later step.
	Place func(names []string) *placement.Assignment
}

// Machine is one node's part in the agreement. See the package comment.
type Machine struct {
	cfg       Config
	self      shard.NodeID
	now       time.Duration
	started   time.Duration
	begun     bool
	table     *shard.Table
	installed time.Duration // when table was installed
	peers     map[shard.NodeID]*peer
	sig       []byte  // see signature
	links     []*peer // cache of linked; nil: must be computed again
	served    bool    // this node has been in a table
	tokens    tokens
	draining  bool
	empties   time.Duration // since when it drains
	leaving   bool
	changed   time.Duration // when a link or a known node last changed
	balanced  time.Duration // when this node last made a table that moved partitions to their places
	held      time.Duration // no table is made before this time
	pending   pending
	target    *placement.Assignment // result of the last Config.Place, for the names in it
	out       []Action

	ahead     *shard.Table                   // the newest table received that this node is not in, or must not install
	forgotten map[shard.NodeID]time.Duration // lives of nodes that an operator gave up, and since when
	rivals    map[uint64]*shard.Table        // tables of other sides of a split, by hash
	apart     time.Duration                  // since when a node of another side is linked; 0: there is none
	filled    shard.PartSet                  // see Filled
	heldIn    map[shard.NodeID]*partTerms    // see noteHolders
	holdings  Holdings
	switched  uint64 // Term of the last table with which this node changed sides
	healed    bool   // the current table was made here and absorbs another side
	force     force
	lease     lease
	vote      vote
	probe     bool // the peers should get a Report right after this step
}

// pending is a change of the table that waits, because further changes may follow.
type pending struct {
	wanted      string // signature of the members that the next table should have
	first, last time.Duration
	settled     string // signature of the members for which there was nothing left to do
	inPlace     bool   // in addition to settled, every partition is where it should be
}

// New returns a Machine with the empty table.
func New(cfg Config) *Machine {
	cfg.Copies = max(cfg.Copies, 1)
	if cfg.Place == nil {
		cfg.Place = placement.Compute
	}
	m := &Machine{cfg: cfg, self: cfg.Self, table: shard.Initial(), peers: map[shard.NodeID]*peer{},
		forgotten: map[shard.NodeID]time.Duration{}, rivals: map[uint64]*shard.Table{}, heldIn: map[shard.NodeID]*partTerms{}}
	m.force.whole = true
	return m
}

// Table returns the current table, or the empty table before the first one. It is never nil.
func (m *Machine) Table() *shard.Table {
	if m.founding() {
		return shard.Empty()
	}
	return m.table
}

// Member reports whether this node is in the table.
func (m *Machine) Member() bool { return m.table.Has(m.self) && !m.founding() }

// Served reports whether this node was ever in a table.
func (m *Machine) Served() bool { return m.served }

// Relieved reports whether this node, which drains, may stop. It must have no role and no kept commands, and it must not be given anything
// again. So every node that could make a table must have heard that this one drains, and the tables made before that must have arrived.
//
// The owners must also have told it to delete its states. An owner may have lost power just before the table took this node out, and then
// these states are the only ones. Any table can make it put states aside, so the holdings must be those of the present table.
func (m *Machine) Relieved() bool {
	return m.draining && m.holdings.Merged >= m.table.Term && holdsNothing(m.table, m.self) && m.holdings.Spares.Empty() &&
		!slices.ContainsFunc(m.linked(), func(p *peer) bool { return p.answered < m.empties })
}

// Report returns what this node tells the others about itself. The shell adds what only it knows: the links, and whether the node drains.
func (m *Machine) Report() Report {
	r := Report{From: m.self, Position: PositionOf(m.table), Member: m.Member(), Contested: m.tokens.contested, InForce: m.force.whole, Vote: m.vote.Vote,
		Filled: m.filled, Spares: m.holdings.Spares, Merged: m.merged(), Fence: m.force.left(m.now), Founding: m.founding()}
	switch {
	case m.cfg.Quorum && m.table.Term == 0:
		r.Vote.Promised.Round = m.cfg.MinTerm
	case m.overtaken():
		r.Ahead = m.ahead.Hash
	case m.vote.table != nil && m.leftOut(m.table, m.vote.table, func(*peer) {}):
		r.Ahead = m.vote.Table
	}
	return r
}

// Step handles one event and returns the actions that follow. now is a monotonic time and must not go back. The actions are valid until the
// next call.
func (m *Machine) Step(now time.Duration, ev Event) []Action {
	m.out = m.out[:0]
	m.advance(now)
	switch ev := ev.(type) {
	case Tick:
		m.forgetGone()
	case Suspended:
		m.wakeUp(m.now)
	case Seen:
		m.see(ev)
	case Lost:
		if p := m.peers[ev.ID]; p != nil {
			p.seen, p.lost = false, true
			m.changed = m.now
		}
	case LinkUp:
		m.linkUp(ev.ID)
	case LinkDown:
		m.linkDown(ev)
	case Refused:
		if p := m.peers[ev.ID]; p != nil && !p.linked && p.closed && !m.cfg.Quorum { // a firewall can refuse too
			m.end(p)
		}
	case Report:
		m.report(ev)
	case Received:
		m.received(ev)
	case Asked:
		t := m.table
		if p := m.peers[ev.From]; m.vote.table != nil && p != nil && p.position.Hash == t.Hash {
			t = m.vote.table
		}
		if t.Term > 0 {
			m.out = append(m.out, Send{ev.From, t})
		}
	case Left:
		p := m.peer(ev.ID)
		p.left, m.changed, m.links = true, m.now, nil
		m.end(p)
	case Filled:
		if m.fill(ev.Table, &ev.Parts) {
			m.probe = true // the coordinator waits for this report
		}
	case Holdings:
		was, emptied := m.merged(), ev.Spares.Empty() && !m.holdings.Spares.Empty()
		m.holdings = ev
		m.probe = m.probe || m.merged() != was || m.draining && emptied // a drained node may be killed before its next heartbeat
	case Drain:
		if ev.On && !m.draining {
			m.empties, m.probe = m.now, true
		}
		m.draining = ev.On
	case Leave:
		m.leaving = true
	case Told:
		m.force.told(m.now)
		return m.out // the next Tick is early enough for the rest
	case Forget:
		m.giveUp(ev.Name)
	}
	if !m.leaving {
		m.decide()
	}
	m.tellLease()
	if m.probe {
		m.probe, m.out = false, append(m.out, Probe{})
	}
	return m.out
}

// advance moves the clock. A gap means that the process was paused. Then the silence of other nodes means nothing, and they may have
// continued without this one.
func (m *Machine) advance(now time.Duration) {
	if !m.begun {
		m.begun, m.started, m.now, m.changed = true, now, now, now
	}
	if now-m.now > MaxGap {
		m.wakeUp(now)
	}
	m.now = max(m.now, now)
}

// wakeUp ends a pause. The node does not act until its peers have confirmed its table, and gives silent peers their full time again.
func (m *Machine) wakeUp(now time.Duration) {
	for _, p := range m.peers {
		if !p.linked {
			p.contact = now
		}
	}
	m.held = now + pauseHold
	m.lease.suspect, m.lease.resumed = true, now
	m.probe = true
}

// Wake returns after what time the next Tick is due at the latest. A Tick may come a little later, but at most a second after the last one.
func (m *Machine) Wake() time.Duration {
	if m.table.Term == 0 || m.founding() || !m.pending.inPlace && m.pending.settled != "" || m.pending.wanted != m.pending.settled || m.apart > 0 || m.lease.suspect || m.vote.Table != 0 {
		return fastWake
	}
	for _, id := range m.table.Nodes {
		if p := m.peers[id]; p != nil && !p.linked && id != m.self {
			return fastWake
		}
	}
	return slowWake
}

// install replaces the current table by a newer one.
func (m *Machine) install(t *shard.Table) {
	before, offer, made := m.table, m.vote.offer, m.vote.draft
	m.vote = vote{}
	if offer != nil && offer.Newer(t) {
		m.vote.offer = offer
	}
	if made != nil && made.Hash != t.Hash {
		made = nil
	}
	m.enforce(before, t)
	m.table, m.installed, m.healed = t, m.now, false
	m.filled = carryCopies(before, t, &m.filled)
	m.noteHolders(t)
	m.pending = pending{}
	m.judgeForce()
	m.tokens.learn(t)
	if m.ahead != nil && !m.ahead.Newer(t) {
		m.ahead = nil
	}
	if !t.Follows(before) {
		m.switched = t.Term
		for _, p := range m.peers {
			p.backed = 0
		}
	}
	m.probe, m.out = true, append(m.out, Install{t, made != nil})
	for _, id := range t.Nodes {
		if id == m.self {
			m.served = true
			continue
		}
		p := m.peer(id)
		if p.member && indexOf(before.Nodes, id) < 0 {
			m.returned(p)
		}
		p.member = true
	}
	for _, miss := range t.Missing {
		if p := m.peers[miss.ID]; p != nil {
			p.serves = false // from now on the tables remember it, until an operator gives it up
		}
	}
	if made != nil {
		m.brought(made)
	}
}

func (m *Machine) received(ev Received) {
	t := ev.Table
	if !m.believable(t.Term) {
		m.out = append(m.out, Refuse{ev.From, "impossible term"})
		return
	}
	p := m.peer(ev.From)
	if pos := PositionOf(t); !m.cfg.Quorum && pos.newer(p.position) {
		p.position = pos
	}
	switch {
	case t.Hash == m.table.Hash:
	case m.founds(t):
		m.agree(t)
	case m.cfg.Quorum && t.Newer(m.table) && !m.committed(t.Hash):
		m.vote.offer = t
	case !t.Newer(m.table):
		if !m.keepRival(t) {
			m.out = append(m.out, Refuse{ev.From, "old term"})
		}
	case m.takes(t) && (t.Follows(m.table) || !m.Member() || m.fresh(p)):
		m.install(t)
	case m.takes(t): // it must be fetched first: see decide
	default:
		m.commit(t)
	}
}

// fresh reports whether this node has just asked the peer for its table. Only such an answer may absorb this node's side of a split.
// Suppose that this process was paused while a table lay in its socket. That table may no longer be in force, and no node would wait for
// this node's state.
func (m *Machine) fresh(p *peer) bool {
	return p.asked > 0 && m.now-p.asked <= freshMax && (p.asked > m.lease.resumed || m.lease.resumed == 0)
}

// takes reports whether a newer table may replace the current one. A node that serves accepts only a table that it is in, and that follows
// its own table or absorbs its side. The other side of a split does not know what was acknowledged on this one.
func (m *Machine) takes(t *shard.Table) bool {
	if m.table.Term == 0 || !m.Member() {
		return true
	}
	return t.Has(m.self) && (t.Follows(m.table) || slices.Contains(t.Absorbed, m.table.Hash))
}

// decide does what the current state requires. It is called after each event.
func (m *Machine) decide() {
	if m.replaced() {
		return
	}
	m.deliberate()
	if m.founding() && m.stillborn() {
		m.disband()
	}
	behind := m.fetchNewer()
	m.judgeForce()
	if behind || m.now < m.held || !m.coordinates() {
		m.apart = 0
		return
	}
	if m.founding() {
		m.decideFounding()
		return
	}
	m.fetchRivals()
	m.propose()
}

// replaced stops this node if the cluster has another life of it. This node must have been in a table, the newest table must contain the
// other life, and a linked peer must have a link to that life. Without such a witness the other life is an old one that has not been
// removed yet.
func (m *Machine) replaced() bool {
	t := m.table
	if m.ahead != nil {
		t = m.ahead
	}
	if !m.served || t.Has(m.self) {
		return false
	}
	for _, id := range t.Nodes {
		if id.Name != m.self.Name {
			continue
		}
		for _, p := range m.linked() {
			// A peer may not have noticed the end of the other life: if it reports both, or if it has just woken up.
			if p.reported && p.sees(id) && !p.sees(m.self) && m.now-p.up >= contactMin {
				m.leaving = true
				m.out = append(m.out, Replaced{id})
				return true
			}
		}
	}
	return false
}

// fetchNewer asks the peers that have a newer table for it. It returns true when this node has to wait for that table, or for its
// coordinator to accept this node as a member.
func (m *Machine) fetchNewer() (behind bool) {
	mine := PositionOf(m.table)
	for _, p := range m.linked() {
		if m.outranks(p) {
			p.newer = 0
			continue
		}
		if !p.position.newer(mine) || m.table.Has(m.self) && p.reported && !p.belongs { // a node that is in no table has nothing to follow
			p.newer = 0
			continue
		}
		if p.newer == 0 {
			p.newer, p.asked = m.now+1, 0 // plus one, because 0 means never
		}
		limit := yieldMax
		if m.ahead != nil && m.ahead.Hash == p.position.Hash {
			limit = absorbMax
		} else {
			m.fetch(p)
		}
		waited := m.now - p.newer
		behind = behind || waited < limit && (waited < yieldMax || !m.bereft() || m.overtaken()) // a table of an overtaken node would begin a split
	}
	return behind
}

// bereft reports whether a member of the table is gone. That is more urgent than other changes.
func (m *Machine) bereft() bool { return slices.ContainsFunc(m.table.Nodes, m.gone) }

// fetch asks a peer for its table, but not more often than every fetchRetry.
func (m *Machine) fetch(p *peer) {
	if p.asked == 0 || m.now-p.asked >= fetchRetry {
		p.asked = m.now + 1
		m.out = append(m.out, Fetch{p.id})
	}
}

func (m *Machine) forgetGone() {
	for id, p := range m.peers {
		if !p.linked && !p.seen && m.now-p.contact > forget && indexOf(m.table.Nodes, id) < 0 {
			delete(m.peers, id)
			delete(m.heldIn, id)
		}
	}
	for id, since := range m.forgotten {
		if m.now-since > forgetFor {
			delete(m.forgotten, id)
		}
	}
}

// giveUp handles an operator's statement that a node will not come back. It applies to the lives of the node that are known now.
func (m *Machine) giveUp(name string) {
	if name == m.self.Name || m.linkedName(name) || len(m.forgotten) >= maxForgotten {
		return
	}
	for id := range m.peers {
		if id.Name == name {
			m.forgotten[id] = m.now
		}
	}
	for _, miss := range m.table.Missing {
		if miss.ID.Name == name {
			m.forgotten[miss.ID] = m.now
		}
	}
}

const maxForgotten = 1024

func indexOf(nodes []shard.NodeID, id shard.NodeID) int {
	for i, n := range nodes {
		if n == id {
			return i
		}
	}
	return -1
}
