package cluster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"gamed/internal/cluster/mesh"
	"gamed/internal/shard"
)

// Member describes a node as this node sees it.
type Member struct {
	Node    shard.NodeID
	State   string // alive, suspect, draining or dead
	Role    string // leader, voter or learner; "": the table does not list it
	Zone    string
	Addr    string // address for players
	Gossip  string
	Version string
	Via     string        // name of the third node, while the link to it takes a detour
	RTT     time.Duration // round trip over the mesh; 0: unknown
}

// state of a member. The names are those of the admin API.
type state uint8

const (
	stateAlive    state = iota // its link works
	stateSuspect               // gossip says that it is alive, but its link does not work
	stateDraining              // its link works, and it gives away its partitions
	stateDead
	states
)

var stateNames = [states]string{stateAlive: "alive", stateSuspect: "suspect", stateDraining: "draining", stateDead: "dead"}

func (s state) String() string { return stateNames[s] }

// member is what this node knows about one life of another node. Only the loop uses it.
type member struct {
	id       shard.NodeID
	meta     meta
	known    bool   // meta is valid; a link may come before it
	addr     string // address of its gossip
	gossip   bool   // gossip says that it is alive
	linked   bool
	left     bool
	draining bool
	unfit    string    // why it can never be a member; "" if it can
	proved   bool      // it had a link to this node, so its certificate vouches for it. From then on gossip can no longer replace meta
	silent   bool      // for a node with this node's name: it does not answer, see askTwins
	asking   bool      // it is being asked right now
	asked    time.Time // when it was last asked
	turned   time.Time // when its link, or gossip's report about it, last changed
	state    state
	since    time.Time
}

const (
	deadKeep   = 24 * time.Hour   // how long dead members stay listed
	deadMax    = 256              // the largest number of dead members that are listed
	redialFor  = 30 * time.Second // how long the mesh continues to dial a node after its death
	pickHold   = 2 * time.Second  // how long the mesh dials one life of a name before it tries another one
	suspectMax = 10 * time.Second // how long a drain waits for a member without a link
	relook     = 2 * time.Second  // after this time, a member that gossip knows but whose link is down is contacted again
)

// judge computes the state of a member from what is known about it.
func (l *loop) judge(m *member) state {
	switch {
	case m.linked && m.draining:
		return stateDraining
	case m.linked:
		return stateAlive
	case m.gossip && !m.left && !l.superseded(m):
		return stateSuspect
	}
	return stateDead
}

// splitMax is how long a node that drains alone waits for nodes that have fallen silent.
const splitMax = 20 * time.Second

// mayAnswer reports whether a node is worth dialling: gossip lists it, or did so a short time ago.
func (m *member) mayAnswer(now time.Time) bool {
	return m.known && (m.gossip || now.Sub(m.turned) < redialFor)
}

// others reports whether there are other members that will stay.
func (l *loop) others(now time.Time) bool {
	for _, m := range l.members {
		isListed := l.machine.Table().Has(m.id) || slices.Contains(l.machine.Table().Missing, shard.Missing{ID: m.id})
		switch s := l.judge(m); {
		case m.unfit != "" || m.draining || slices.Contains(l.status.Foreign, m.id):
		case s == stateAlive, s == stateSuspect && now.Sub(m.turned) < suspectMax:
			return true
		case now.Sub(m.turned) < splitMax && isListed && !m.left:
			return true // it may be back in a moment, and can take this node's partitions then
		}
	}
	return false
}

// wanted returns the nodes to which the mesh should keep links. For each name that is one life: the one with a link, or else the one that
// started last.
func (l *loop) wanted(now time.Time) []mesh.Peer {
	if l.held(now) {
		return nil
	}

	names := map[string][]*member{}
	for _, m := range l.members {
		isPeer := m.id.Name != l.self.Name && m.unfit == "" && !m.left
		if isPeer && (m.linked || m.mayAnswer(now)) {
			names[m.id.Name] = append(names[m.id.Name], m)
		}
	}

	var peers []mesh.Peer
	for name, lives := range names {
		m := l.pick(name, lives, now)
		l.picked[name] = m.id
		if m.known {
			peers = append(peers, mesh.Peer{ID: m.id, Addr: m.meta.Mesh})
		}
	}

	maps.DeleteFunc(l.picked, func(name string, _ shard.NodeID) bool { return names[name] == nil })
	slices.SortFunc(peers, func(a, b mesh.Peer) int { return cmp.Compare(a.ID.Name, b.ID.Name) })
	return peers
}

// expect tells the mesh which nodes may connect to this one: those that are alive according to gossip, or were a moment ago. So a
// certificate without the gossip key opens nothing. Without certificates the mesh does not check this, because there a name proves nothing.
func (l *loop) expect(now time.Time) {
	if now.Sub(l.expected) < time.Second {
		return
	}

	l.expected = now
	set := make(map[shard.NodeID]bool, len(l.members))
	for id, m := range l.members {
		if m.known && m.linked || m.mayAnswer(now) {
			set[id] = true
		}
	}
	l.cluster.expected.Store(&set)
}

// pick chooses one life of a name. The mesh never returns to a life that it has given up. So the choice stays the same while the chosen
// life may still come up. A life that had a link goes before one that only gossip knows: otherwise an invented twin would keep a broken
// link down. A node that was really restarted dials this one by itself.
func (l *loop) pick(name string, lives []*member, now time.Time) *member {
	slices.SortFunc(lives, func(a, b *member) int {
		return cmp.Or(order(b.linked, a.linked), order(b.gossip, a.gossip), order(b.proved, a.proved),
			cmp.Compare(b.meta.Started, a.meta.Started), cmp.Compare(a.id.Boot, b.id.Boot))
	})
	best := lives[0]
	if best.linked {
		return best
	}

	for _, m := range lives {
		if m.id == l.picked[name] && m.gossip && now.Sub(m.turned) < pickHold {
			return m
		}
	}
	return best
}

func order(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// superseded reports whether another life of the member's name is linked, or is this node.
func (l *loop) superseded(m *member) bool {
	if m.id.Name == l.self.Name {
		return true
	}
	for _, o := range l.members {
		if o != m && o.id.Name == m.id.Name && o.linked {
			return true
		}
	}
	return false
}

// search returns what the loop of the seeds needs to know.
func (l *loop) search(now time.Time) *seedView {
	v := &seedView{alive: map[string]bool{}, alone: true, waiting: l.status.Waiting}
	for _, m := range l.members {
		if m.gossip && m.unfit == "" {
			v.alone = false
		}
		switch {
		case m.addr == "":
		case m.unfit != "" && m.gossip, m.gossip && (m.linked || now.Sub(m.turned) < relook):
			v.alive[m.addr] = true
		case m.unfit == "" && !m.left && !l.superseded(m):
			v.lost = append(v.lost, m.addr)
		}
	}

	slices.Sort(v.lost)
	return v
}

// forgetDead removes members that have been dead for long, and the oldest ones when there are too many.
func (l *loop) forgetDead(now time.Time) {
	var dead []*member
	for id, m := range l.members {
		if m.state != stateDead {
			continue
		}
		if now.Sub(m.since) > deadKeep {
			delete(l.members, id)
			continue
		}
		dead = append(dead, m)
	}

	if len(dead) <= deadMax {
		return
	}

	slices.SortFunc(dead, func(a, b *member) int { return a.since.Compare(b.since) })
	for _, m := range dead[:len(dead)-deadMax] {
		delete(l.members, m.id)
	}
}
