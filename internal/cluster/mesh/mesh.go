package mesh

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/limit"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/protocol"
)

// Mesh holds the links of one node. Its methods may be called from any goroutine.
type Mesh struct {
	opt            Options
	log            *slog.Logger
	metrics        *metrics
	started        time.Time
	ctx            context.Context // canceled with Run's context, or when Run returns
	stop           context.CancelFunc
	handshakeSlots *limit.Slots                     // limits concurrent handshakes
	links          atomic.Pointer[map[NodeID]*link] // the links that are up; the map is replaced, never changed
	logOnce        logDeduper
	load           loadMeter
	// cores is the number of cores that one reader may use: half of the total. With only two cores, spreading the envelopes of a read over
	// both costs 10% and gains nothing.
	cores     int
	dialSeq   atomic.Uint64 // counts the dials
	linkCount atomic.Uint64 // counts the links
	tunnels   atomic.Int32  // number of connections that this node forwards
	tasks     sync.WaitGroup

	mu        sync.Mutex // guards what follows
	isRunning bool
	isStopped bool
	peers     map[string]*peer // by name
	cuts      map[string]bool  // by name
}

// peer is what the mesh knows about a node name. Mesh.mu guards it.
type peer struct {
	name          string
	id            NodeID // the process to dial, if wanted
	addr          string
	isWanted      bool
	stopDial      context.CancelFunc // stops the dial loop; nil: there is none
	wakeDial      chan struct{}      // wakes the dial loop
	current       *link              // the link that is being dialed or is up; nil: none
	lastLinkEnded <-chan struct{}    // closed when the newest link has ended completely
	seenSeq       uint64             // the largest hello.Seq that was accepted from the process seenOf
	seenOf        NodeID
	dialErr       string // error of the last attempt, "" after a success
	metrics       *peerMetrics
}

// Peer is a node to which the mesh should keep a link.
type Peer struct {
	ID   NodeID
	Addr string // host:port of its mesh port
}

// PeerState describes a peer in the result of Peers.
type PeerState struct {
	ID        NodeID
	Up        bool
	RTT       time.Duration // round trip of the last heartbeat on the control lane; 0 before the first one
	LocalAddr net.Addr      // this node's address on the link, while it is up
	DialError string        // error of the last attempt, while the link is down
	Via       string        // name of the third node, while the link takes a detour

	PlayersAddr string // as advertised by the peer in the handshake, while the link is up
}

// New returns a mesh. It accepts no connections before Run.
func New(opt Options) (*Mesh, error) {
	opt.applyDefaults()
	if err := opt.validate(); err != nil {
		return nil, err
	}

	m := &Mesh{opt: opt, log: opt.Log, started: time.Now(), handshakeSlots: limit.NewSlots(maxHandshakes, maxHandshakesPerAddr),
		cores: runtime.GOMAXPROCS(0) / 2, peers: map[string]*peer{}, cuts: map[string]bool{}}
	m.links.Store(&map[NodeID]*link{})
	m.ctx, m.stop = context.WithCancel(context.Background())
	m.metrics = newMetrics(opt.Registerer)
	return m, nil
}

// Ranks for closeFirst: how far below the highest file descriptor a socket's duplicate goes. After a crash, a lower rank is closed earlier.
const (
	portRank = 16  // the port closes first, so that a peer that redials after its link has ended is refused
	linkRank = 512 // room for a link to each member
)

// Run runs the mesh until ctx is done, and then returns nil. It returns an error if the listener fails permanently. Before it returns, it
// closes the listener and all links, and waits until all callbacks have returned. Call it once.
func (m *Mesh) Run(ctx context.Context) error {
	release := context.AfterFunc(ctx, m.stop)
	defer release()
	defer m.stop()

	releasePort := closeFirst(m.opt.Listen, portRank)
	closePort := func() {
		releasePort()
		_ = m.opt.Listen.Close()
	}
	defer context.AfterFunc(m.ctx, closePort)()

	m.mu.Lock()
	m.isRunning = true
	for _, p := range m.peers {
		m.startDialLoop(p)
	}
	m.mu.Unlock()

	err := m.acceptLoop()
	m.stop()
	closePort()
	m.mu.Lock()
	m.isStopped = true

	var open []*link
	for _, p := range m.peers {
		if p.current != nil {
			open = append(open, p.current)
		}
	}
	m.mu.Unlock()

	for _, l := range open {
		l.close(ClosedStopped, nil)
	}

	m.tasks.Wait()
	return err
}

// spawnUnlessStopped runs f in a goroutine that Run waits for. It returns false when the mesh is stopping. Mesh.mu must be held.
func (m *Mesh) spawnUnlessStopped(f func()) (isStarted bool) {
	if m.isStopped {
		return false
	}
	m.tasks.Go(f)
	return true
}

// SetPeers sets the complete list of nodes to which the mesh should keep links. Links to nodes that are no longer in the list are closed.
// If a name has another boot id than before, the link to the old process is closed immediately. Links that other nodes opened stay, even if
// their nodes were never in the list.
func (m *Mesh) SetPeers(want []Peer) {
	var ended []*link
	m.mu.Lock()
	named := make(map[string]bool, len(want))
	for _, w := range want {
		if w.ID.Name == m.opt.Self.Name || !protocol.ValidPlayer(w.ID.Name) || named[w.ID.Name] {
			continue
		}

		named[w.ID.Name] = true
		p := m.getOrAddPeer(w.ID.Name)
		isReplaced := p.isWanted && p.id != w.ID
		if l := p.current; l != nil && isReplaced && l.id == p.id {
			ended = append(ended, l)
		}
		if p.id != w.ID || p.addr != w.Addr {
			p.wakeDialLoop()
		}

		p.id = w.ID
		p.addr = w.Addr
		p.isWanted = true
		m.startDialLoop(p)
	}

	var unwanted []*link
	for _, p := range m.peers {
		if !p.isWanted || named[p.name] {
			continue
		}
		p.isWanted = false
		if p.stopDial != nil {
			p.stopDial()
			p.stopDial = nil
		}
		if p.current != nil {
			unwanted = append(unwanted, p.current)
		}
		m.deletePeerIfUnused(p)
	}
	m.mu.Unlock()

	for _, l := range ended {
		l.close(ClosedReplaced, nil)
	}
	for _, l := range unwanted {
		l.close(ClosedUnwanted, nil)
	}
}

// Send queues a copy of e on the data lane to a peer. It does not block. After ErrBusy, ErrNoLink or ErrTooLarge e was not queued.
func (m *Mesh) Send(to NodeID, e *envelope.Envelope) error { return m.sendOnLane(to, Data, e) }

// SendControl is Send on the control lane.
func (m *Mesh) SendControl(to NodeID, e *envelope.Envelope) error {
	return m.sendOnLane(to, Control, e)
}

func (m *Mesh) sendOnLane(to NodeID, kind Lane, e *envelope.Envelope) error {
	l := (*m.links.Load())[to]
	if l == nil {
		m.metrics.dropped[kind][DropNoLink].Inc()
		return ErrNoLink
	}
	return l.lanes[kind].enqueueEnvelope(e)
}

// Link returns the number of the current link to a peer, or 0 when there is none. Each link has a new number. So if the number has changed
// since an envelope was sent, the envelope may be lost.
func (m *Mesh) Link(to NodeID) uint64 {
	if l := (*m.links.Load())[to]; l != nil {
		return l.number
	}
	return 0
}

// Backlog returns how many bytes are queued on the data lane to a peer. It returns false when there is no link.
func (m *Mesh) Backlog(to NodeID) (bytes int, up bool) {
	l := (*m.links.Load())[to]
	if l == nil {
		return 0, false
	}
	return l.lanes[Data].queuedBytes(), true
}

// Peers returns all peers that are wanted or linked, sorted by name.
func (m *Mesh) Peers() []PeerState {
	m.mu.Lock()
	defer m.mu.Unlock()

	out := make([]PeerState, 0, len(m.peers))
	for _, p := range m.peers {
		s := PeerState{ID: p.id, DialError: p.dialErr}
		if l := p.current; l != nil && l.isEstablished() {
			s.ID = l.id
			s.Up = true
			s.DialError = ""
			s.Via = l.via
			s.PlayersAddr = l.playersAddr
			s.RTT = time.Duration(l.lanes[Control].rtt.Load())
			s.LocalAddr = l.localAddr()
		}
		out = append(out, s)
	}

	slices.SortFunc(out, func(a, b PeerState) int { return cmp.Compare(a.ID.Name, b.ID.Name) })
	return out
}

// Cut simulates a network partition, for tests and demonstrations. With on it closes the link to a name and allows no new one, not even
// over a detour, until it is called with on = false.
func (m *Mesh) Cut(name string, on bool) {
	m.mu.Lock()
	var l *link
	m.cuts[name] = on

	if p := m.peers[name]; p != nil {
		p.wakeDialLoop()
		if on {
			l = p.current
		}
	}
	m.mu.Unlock()
	if l != nil {
		l.close(ClosedCut, nil)
	}
}

// sinceStart returns the monotonic time since New.
func (m *Mesh) sinceStart() time.Duration { return time.Since(m.started) }

// getOrAddPeer returns the peer of a name, and creates it if necessary. Mesh.mu must be held.
func (m *Mesh) getOrAddPeer(name string) *peer {
	p := m.peers[name]
	if p == nil {
		p = &peer{name: name, wakeDial: make(chan struct{}, 1), metrics: m.metrics.newPeerMetrics(name)}
		m.peers[name] = p
	}
	return p
}

// deletePeerIfUnused deletes a peer that is neither wanted nor linked, with its metrics. Mesh.mu must be held.
func (m *Mesh) deletePeerIfUnused(p *peer) {
	if p.isWanted || p.current != nil || m.peers[p.name] != p {
		return
	}
	if p.lastLinkEnded != nil && !wait.IsClosed(p.lastLinkEnded) {
		return // its last link is still closing, and calls deletePeerIfUnused again then
	}
	delete(m.peers, p.name)
	m.metrics.deletePeerMetrics(p.name)
}

func (p *peer) wakeDialLoop() {
	wait.TrySignal(p.wakeDial)
}
