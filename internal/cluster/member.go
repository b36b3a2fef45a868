package cluster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/cluster/mesh"
	"gamed/internal/shard"
)

// MemberStatus describes a node as this node sees it.
type MemberStatus struct {
	Node    shard.NodeID
	State   string // alive, suspect, draining or dead
	Role    string // leader, voter or learner; "": the table does not list it
	Zone    string
	Addr    string // address for players; "" unless the node has advertised it over a link
	Gossip  string
	Version string
	Via     string        // name of the relaying node, if the link takes a detour
	RTT     time.Duration // round trip over the mesh; 0: unknown
}

// memberState is how this node sees a member. The names are those of the admin API.
type memberState uint8

const (
	stateAlive    memberState = iota // its link works
	stateSuspect                     // gossip says that it is alive, but its link does not work
	stateDraining                    // its link works, and it is handing off its partitions
	stateDead
	stateCount
)

var stateNames = [stateCount]string{stateAlive: "alive", stateSuspect: "suspect", stateDraining: "draining", stateDead: "dead"}

func (s memberState) String() string { return stateNames[s] }

// peerProcess is what this node knows about one process of another node. Only the loop uses it.
type peerProcess struct {
	id              shard.NodeID
	meta            nodeMeta
	hasMeta         bool   // meta is valid; a link may come before it
	addr            string // address of its gossip
	playersAddr     string // where it accepts players, according to its mesh link; "" until it had a link
	isAliveInGossip bool   // gossip says that it is alive
	isLinked        bool
	hasLeft         bool
	isDraining      bool
	incompatibility string // why it can never be a member; "" if it can
	isVerified      bool   // it had a link to this node, so its certificate vouches for it. From then on gossip can no longer replace meta
	failedCheck     bool   // for a node with this node's name: it does not respond, see checkNodesWithSameName
	isBeingChecked  bool
	checkedAt       time.Time // when it was last checked
	changedAt       time.Time // when its link, or gossip's report about it, last changed
	state           memberState
	stateSince      time.Time

	lastReport *consensus.Report // reportCache returns the same pointer for a repeated report
}

const (
	deadRetention    = 24 * time.Hour   // how long dead members stay listed
	maxDeadMembers   = 256              // the largest number of dead members that are listed
	redialFor        = 30 * time.Second // how long the mesh continues to dial a node after its death
	pickHold         = 2 * time.Second  // how long the mesh dials one process of a name before it tries another one
	suspectDrainWait = 10 * time.Second // how long a drain waits for a member without a link
	recontactAfter   = 2 * time.Second  // after this time, a member that gossip knows but whose link is down is contacted again
)

// computeMemberState computes the state of a member from what is known about it.
func (l *eventLoop) computeMemberState(m *peerProcess) memberState {
	switch {
	case m.isLinked && m.isDraining:
		return stateDraining
	case m.isLinked:
		return stateAlive
	case m.isAliveInGossip && !m.hasLeft && !l.isReplacedByOtherProcess(m):
		return stateSuspect
	}
	return stateDead
}

// splitDrainWait is how long a draining node that reaches no other member waits for the members that have stopped responding, as in a
// network partition.
const splitDrainWait = 20 * time.Second

// isWorthDialing reports whether a node is worth dialling: gossip lists it, or did so a short time ago.
func (m *peerProcess) isWorthDialing(now time.Time) bool {
	return m.hasMeta && (m.isAliveInGossip || now.Sub(m.changedAt) < redialFor)
}

// hasOtherStayingMembers reports whether there are other members that will stay.
func (l *eventLoop) hasOtherStayingMembers(now time.Time) bool {
	for _, m := range l.members {
		isListed := l.machine.Table().Has(m.id) || slices.Contains(l.machine.Table().Missing, shard.Missing{ID: m.id})
		switch s := l.computeMemberState(m); {
		case m.incompatibility != "" || m.isDraining || slices.Contains(l.status.Foreign, m.id):
		case s == stateAlive, s == stateSuspect && now.Sub(m.changedAt) < suspectDrainWait:
			return true
		case now.Sub(m.changedAt) < splitDrainWait && isListed && !m.hasLeft:
			return true // it may be back in a moment, and can take this node's partitions then
		}
	}
	return false
}

// selectMeshPeers returns the nodes to which the mesh should keep links. For each name that is one process: the one with a link, or else
// the one that started last.
func (l *eventLoop) selectMeshPeers(now time.Time) []mesh.Peer {
	if l.mustDelayDialing(now) {
		return nil
	}

	names := map[string][]*peerProcess{}
	for _, m := range l.members {
		isPeer := m.id.Name != l.self.Name && m.incompatibility == "" && !m.hasLeft
		mayDial := !m.isLinked && m.isWorthDialing(now) && !l.wouldSkipRelease(m)
		if isPeer && (m.isLinked || mayDial) {
			names[m.id.Name] = append(names[m.id.Name], m)
		}
	}

	var peers []mesh.Peer
	for name, processes := range names {
		m := l.pickProcessToDial(name, processes, now)
		l.picked[name] = m.id
		if m.hasMeta {
			peers = append(peers, mesh.Peer{ID: m.id, Addr: m.meta.Mesh})
		}
	}

	maps.DeleteFunc(l.picked, func(name string, _ shard.NodeID) bool { return names[name] == nil })
	slices.SortFunc(peers, func(a, b mesh.Peer) int { return cmp.Compare(a.ID.Name, b.ID.Name) })
	return peers
}

// updateAllowedPeers tells the mesh which nodes may connect to this one: those that are alive according to gossip, or were a moment ago. So
// a certificate without the gossip key grants no access. Without certificates the mesh does not check this, because there a name proves
// nothing.
func (l *eventLoop) updateAllowedPeers(now time.Time) {
	if now.Sub(l.allowedUpdatedAt) < time.Second {
		return
	}

	l.allowedUpdatedAt = now
	set := make(map[shard.NodeID]bool, len(l.members))
	for id, m := range l.members {
		if m.hasMeta && m.isLinked || m.isWorthDialing(now) {
			set[id] = true
		}
	}
	l.cluster.allowedPeers.Store(&set)
}

// pickProcessToDial chooses one of the processes that have the same node name. The mesh never returns to a process that it has abandoned.
// So the choice stays the same while the chosen process may still come up. A process that had a link takes priority over one that only
// gossip knows: otherwise a forged duplicate would keep a broken link down. A node that was really restarted dials this one by itself.
func (l *eventLoop) pickProcessToDial(name string, processes []*peerProcess, now time.Time) *peerProcess {
	slices.SortFunc(processes, func(a, b *peerProcess) int {
		return cmp.Or(compareBools(b.isLinked, a.isLinked), compareBools(b.isAliveInGossip, a.isAliveInGossip),
			compareBools(b.isVerified, a.isVerified), cmp.Compare(b.meta.Started, a.meta.Started), cmp.Compare(a.id.Boot, b.id.Boot))
	})
	best := processes[0]
	if best.isLinked {
		return best
	}

	for _, m := range processes {
		if m.id == l.picked[name] && m.isAliveInGossip && now.Sub(m.changedAt) < pickHold {
			return m
		}
	}
	return best
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// isReplacedByOtherProcess reports whether another process of the member's name is linked, or is this node.
func (l *eventLoop) isReplacedByOtherProcess(m *peerProcess) bool {
	if m.id.Name == l.self.Name {
		return true
	}
	for _, o := range l.members {
		if o != m && o.id.Name == m.id.Name && o.isLinked {
			return true
		}
	}
	return false
}

// buildSeedView returns what the seedJoiner needs to know.
func (l *eventLoop) buildSeedView(now time.Time) *seedView {
	v := &seedView{alive: map[string]bool{}, isAlone: true}
	if !l.meta.Draining { // a node that leaves needs no advice on how to join
		v.whyNotServing = l.status.WhyNotServing
		v.hasVersionConflict = l.versionConflict != ""
		v.needsExpect = l.cluster.agreed.Load().Term == 0 && l.cluster.opt.Expect == 0
	}

	for _, m := range l.members {
		if m.isAliveInGossip && m.incompatibility == "" {
			v.isAlone = false
		}
		switch {
		case m.addr == "":
		case m.incompatibility != "" && m.isAliveInGossip, m.isAliveInGossip && (m.isLinked || now.Sub(m.changedAt) < recontactAfter):
			v.alive[m.addr] = true
		case m.incompatibility == "" && !m.hasLeft && !l.isReplacedByOtherProcess(m):
			v.lost = append(v.lost, m.addr)
		}
	}

	slices.Sort(v.lost)
	return v
}

// pruneDeadMembers removes members that have been dead for long, and the oldest ones when there are too many.
func (l *eventLoop) pruneDeadMembers(now time.Time) {
	var dead []*peerProcess
	for id, m := range l.members {
		if m.state != stateDead {
			continue
		}
		if now.Sub(m.stateSince) > deadRetention {
			delete(l.members, id)
			continue
		}
		dead = append(dead, m)
	}

	if len(dead) <= maxDeadMembers {
		return
	}

	slices.SortFunc(dead, func(a, b *peerProcess) int { return a.stateSince.Compare(b.stateSince) })
	for _, m := range dead[:len(dead)-maxDeadMembers] {
		delete(l.members, m.id)
	}
}
