package sim

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/client_golang/prometheus"

	"gamed/game"
	"gamed/games"
	"gamed/internal/base/budget"
	"gamed/internal/base/sched"
	"gamed/internal/cli/catalog"
	"gamed/internal/cluster/clock"
	"gamed/internal/cluster/consensus"
	"gamed/internal/cluster/mesh"
	"gamed/internal/cluster/placement"
	"gamed/internal/core"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store"
	"gamed/internal/store/storetest"
	"gamed/internal/wire"
	"gamed/protocol"
)

const (
	step      = 5 * time.Millisecond
	heartbeat = 500 * time.Millisecond
	silence   = 1500 * time.Millisecond // a link times out after this long without traffic
)

// world is a cluster and its clients in a synctest bubble. The scheduler runs one goroutine at a time, so it needs no locks.
type world struct {
	rejects        func(*envelope.Envelope) bool // selects envelopes for which all lanes are full; may be nil
	drops          func(*envelope.Envelope) bool // selects envelopes that their receivers drop in silence; may be nil
	playerMessages int                           // the envelopes between nodes, without the overhead
	clientWrites   int                           // to all clients

	rnd         *rand.Rand // for faults
	noise       *rand.Rand // for delays
	versions    *rand.Rand // for the choice of old
	old         oldNode
	cfg         consensus.Config
	sessionTTL  time.Duration
	slow        time.Duration // the longest delay of a link
	forks       forks
	guesses     forks    // when a live node may have been declared dead, which allows stale reads
	hasOutages  bool     // a fault other than a graceful stop was injected, so an entity may be unreachable for long
	letters     sync.Map // the names of the calls whose task "mail" has run
	bids        sync.Map // the names of the calls "bid", "offer" and "wish" that have run
	database    *storetest.Memory
	disks       []*disk // indexed by slot
	isDirect    bool    // no detour is ever established, so two nodes can each reach a third and not one another
	resets      bool    // a cut link resets connections instead of dropping packets
	began       time.Time
	slots       []*node         // the latest incarnation of each node
	cuts        map[[2]int]bool // by the slots of two nodes: no packet passes, in either direction
	mutes       map[[2]int]bool // no packet gets from the first node to the second
	links       []*link
	actors      []func()      // additional clients; each acts once per step
	minDelay    time.Duration // added to the delay of each link
	clients     []*client
	numbers     uint64 // counter for the IDs of boots, links and connections
	tables      int    // number of tables installed so far, on all nodes
	workAnswers []workAnswer
	quiet       bool // clients start no new calls
	audits      auditCounts
	hasAudit    bool // the audit of connections runs. It would hide faults of the fast paths, so most runs have it only at their end

	games       []game.Game // in addition to those of every node
	idleTimeout time.Duration
	messageCost time.Duration         // the CPU time of one message, on every node
	memoryLimit uint64                // of each node, in bytes; 0: none
	messages    map[envelope.Kind]int // how many were sent between nodes

	reached map[string]bool // the names of the bounds, memory levels and verbs that this run has met
	calls   int             // that phones have made
	handled int             // messages that workers and relays have processed

	guests map[string]part.Identity // by name; all other players have every role, and no address

	phones         []*phone
	runningScripts int
	isFaulty       bool // faults are being injected, so scripts wait without a timeout
	healedAt       time.Duration
	replyTimeout   time.Duration // how long a script waits for a healthy cluster
	cleanups       []func()

	expectsDeadLetters bool
	deadLetters        int
	durableDisks       int     // how many disks must have a durable change
	conns              []*conn // the sockets that may be open

	operator  *operator     // nil: nobody repairs what gamed cannot
	aimer     *aimer        // nil: no faults are being aimed
	aims      bool          // makeFaults leaves the faults to an aimer
	faults    faultCounts   // how often each kind was asked for, and how often it happened
	exposure  exposure      // to the loss of a disk
	callOdds  int           // a client makes a call in one of so many steps
	readTime  time.Duration // the longest read from a healthy store
	zones     int           // 0: the nodes have no --zone
	clockSkew time.Duration // the most by which a node's cluster time is wrong

	backup         *storetest.Memory          // what the cluster was restored from; may be nil
	goBack         func()                     // rolls the database back; nil: it never goes back
	databaseLostAt time.Duration              // when it last did
	proposed       map[shard.ClusterID]uint64 // the highest index of a Raft entry that was sent; only if the database goes back

	scheduler *scheduler
	digest    *xxhash.Digest // hash of every message and frame so far, with its time
	trace     []string
	failed    bool
}

// disk is a data directory.
type disk struct {
	log   []byte
	raft  savedRaft // what log contains
	files *storetest.Memory
	gray  grayFault // the gray fault of the disk's machine

	isFailing bool // it is down or takes seconds, and so may the database
	isSpoiled bool
	lostAt    time.Duration // when it was last wiped or corrupted
	restore   func()        // rolls the files back to the last start of their node

	isImported bool          // a backup was restored into it
	offUntil   time.Duration // until then its machine cannot be started
}

func (w *world) newDisk() *disk {
	d := &disk{files: storetest.NewFiles()}
	d.files.Delay = time.Duration(w.noise.Int64N(int64(4 * step)))
	d.files.OnGap = func(gap string) { w.fail("a healthy disk gets an unreadable entity: %s", gap) }
	d.files.OnMark = func(key string) { w.checkMark(d, key) }
	w.watchStore(d.files)
	return d
}

// node is one incarnation of a node. It implements core.Cluster.
type node struct {
	w           *world
	slot        int
	id          shard.NodeID
	machine     *consensus.Machine
	core        *core.Core
	stop        func()
	memory      *budget.Budget // nil: there is no limit
	busyUntil   time.Duration  // when its core has done the work so far
	fullUntil   time.Duration  // see swallows
	isCutOff    bool           // according to its last table
	leftOutAt   time.Duration  // when the majority installed a table without it, after its own last one; 0: it has not
	isCordoned  bool           // it is drained, but keeps running
	isSavingLog bool
	ends        map[shard.NodeID]*end
	events      []consensus.Event
	lease       time.Duration // when the lease expires
	afterInput  []func()      // to run when the clients have acted
	jobs        []frame       // pending log writes and database queries, in order
	leaves      time.Duration // when it exits after leaving the cluster; 0 if it has not left
	shutdown    shutdown

	hasLonePartition bool // its last table has a partition without a copy

	dead, dark, draining bool          // dark: it died without closing its sockets
	wakes, ticks, beats  time.Duration // when a pause ends, and when the next tick and heartbeat are due
}

// link is a connection between two nodes, directly or over a third one.
type link struct {
	number uint64
	via    *node
	ends   [2]end
}

type end struct {
	link   *link
	node   *node
	other  *end
	closed bool
	heard  time.Duration
	delay  time.Duration
	full   time.Duration // until then the queue to the other end accepts only half of the messages
	tried  int
	queue  []frame // in flight to this end, on the control lane

	data                 []dataFrame   // the same on the data lane
	dataCount, dataBytes int           // of the frames that are not free
	readUntil            time.Duration // when the reader of the data lane has processed its last frame
}

type dataFrame struct {
	at      time.Duration
	encoded []byte
	isFree  bool // its number does not grow with the players, so it takes no space in a lane and no time
}

type frame struct {
	at time.Duration
	do func()
}

func (w *world) now() time.Duration { return time.Duration(time.Now().UnixNano() - w.began.UnixNano()) }

func (w *world) logf(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf("%8.3f ", w.now().Seconds())+fmt.Sprintf(format, args...))
}

func (w *world) fail(format string, args ...any) {
	if !w.failed { // later failures are only consequences
		w.logf("FAILED: "+format, args...)
		w.logFollowedState()
	}
	w.failed = true
}

// logFollowedState prints the state of the key of -follow, as each copy has it.
func (w *world) logFollowedState() {
	for _, n := range w.slots {
		if *follow != "" && n != nil {
			w.logf("%s, dead %v: %+v", n.id.Name, n.dead, n.machine.Status())
			sched.Go(func() { // the caller may hold the partition's lock
				sections, _ := n.core.Partitions.Peek(*follow)
				w.logf("%s has %.100q", n.id.Name, sections)
			})
		}
	}
}

// record adds bytes that were sent to the digest.
func (w *world) record(from, to string, b []byte) {
	_, _ = w.digest.Write(binary.BigEndian.AppendUint64([]byte(from+to), uint64(w.now())))
	_, _ = w.digest.Write(b)
	if *follow == followAll {
		w.logf("  %s to %s: %q", from, to, b)
	}
}

func (n *node) isPaused() bool { return !n.dead && n.w.now() < n.wakes }
func (n *node) runs() bool     { return !n.dead && n.w.now() >= n.wakes }

// placements caches the placement for each list of names, for all seeds. Computing them would take a tenth of the time.
var placements = map[string]*placement.Assignment{}

func (w *world) start(slot int) {
	w.numbers++
	n := &node{w: w, slot: slot, id: shard.NodeID{Name: fmt.Sprint("n", slot+1), Boot: w.numbers << 32}, ends: map[shard.NodeID]*end{}}
	defer w.scheduler.enter(n)()
	w.logf("start %s", n.id.Name)
	w.disks[slot].restore = w.disks[slot].files.Backup()
	cfg := w.cfg
	cfg.Self = n.id
	cfg.Log, cfg.Random, cfg.Started = w.disks[slot].log, w.noise.Uint64, int64(w.now())
	cfg.Zone = w.zoneOf(slot)
	if w.disks[slot].isImported {
		cfg.Imported = 1
	}

	clusterClock := clock.New()
	if w.clockSkew > 0 {
		cfg.Started += int64(w.randomSkew(time.Hour))
		clusterClock.Follow(time.Now().Add(w.randomSkew(w.clockSkew)), 0, time.Now(), true)
	}

	placed := map[string]*placement.Assignment{}
	cfg.Place = func(nodes []placement.Node, copies int) *placement.Assignment { // as on a real node, the first call returns nil
		key := fmt.Sprint(nodes, copies)
		a := placed[key]
		if placements[key] == nil {
			placements[key] = placement.Compute(nodes, copies)
		}
		placed[key] = placements[key]
		return a
	}

	all := map[string]*part.Game{}
	for _, g := range catalog.Of(append(slices.Concat(games.All(), w.games), w.shop(), workGame, auctionGame, estateGame, denGame)...) {
		all[g.Name] = &g
	}
	chainLobby(all["chat"])

	var err error
	if n.machine, err = consensus.New(cfg); err != nil {
		panic(err)
	}

	if w.memoryLimit > 0 {
		n.memory = budget.New(w.memoryLimit)
	}

	stores := map[store.Kind]store.Store{store.InFiles: w.disks[slot].files, store.InDatabase: w.database}
	n.core = core.New(core.Options{Cluster: n, Games: all, Clock: clusterClock, Store: stores[cfg.Store], StoreKind: cfg.Store,
		SessionTTL: w.sessionTTL, Heartbeat: time.Minute, Memory: n.memory, Name: cfg.Name, PlaysCutOff: cfg.ServesWhenCutOff,
		SkipsAudit: func() bool { return !w.hasAudit },
		AfterInput: func(done func()) { n.afterInput = append(n.afterInput, done) },
		Log:        slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
		Workers: shard.Options{Dispatch: shard.Sharded, Workers: 2, IdleTimeout: w.idleTimeout,
			HasLease: func(time.Time) bool { return w.now() < n.lease },
			Panicked: w.handleDeadLetter}})

	ctx, cancel := context.WithCancel(context.Background())
	var wg sched.WaitGroup
	wg.Go(func() { n.core.Run(ctx) })
	if n.core.StoreWriter != nil {
		wg.Go(func() { n.core.StoreWriter.Run(ctx) })
	}

	n.shutdown = shutdown{ctx: ctx}
	n.stop = func() { cancel(); wg.Wait(); n.core.Close() }
	w.slots[slot] = n
	w.aimer.notice("start", n, nil)
}

func (w *world) zoneOf(slot int) string {
	if w.zones == 0 {
		return ""
	}
	return fmt.Sprint("z", slot%w.zones+1)
}

func (w *world) randomSkew(limit time.Duration) time.Duration {
	return time.Duration(w.noise.Int64N(int64(2*limit))) - limit
}

func (w *world) handleDeadLetter(l actor.DeadLetter) {
	if l.Cause == plantedPanic {
		return
	}

	w.deadLetters++
	if !w.expectsDeadLetters {
		w.fail("panic in %s: %s\n%s", l.Key, l.Cause, l.Stack)
	}
}

func (n *node) kill(dark bool) {
	if n.dead {
		return
	}
	n.w.logf("kill %s, dark %v", n.id.Name, dark)
	n.checkDisk()
	n.dead = true
	n.dark = dark
	n.ends = nil
	n.stop()
}

func (n *node) Self() shard.NodeID { return n.id }

// Backlog reports a shrunk lane that is half full as endless. In a real lane, snapshots stop long before that.
func (n *node) Backlog(to shard.NodeID) (bytes int, isUp bool) {
	switch e := n.ends[to]; {
	case e == nil:
		return 0, false
	case 2*e.other.dataCount >= laneEnvelopes.Value() || 2*e.other.dataBytes >= laneBytes.Value():
		return math.MaxInt, true
	default:
		return e.other.dataBytes, true
	}
}

func (n *node) Submit(ev consensus.Event) {
	n.events = append(n.events, ev)
	if filled, ok := ev.(consensus.Filled); ok && !filled.Partitions.Empty() {
		n.w.aimer.notice("catch-up done", n, nil)
	}
}

func (n *node) Link(to shard.NodeID) uint64 {
	if e := n.ends[to]; e != nil {
		return e.link.number
	}
	return 0
}

func (n *node) Send(to shard.NodeID, e *envelope.Envelope) error {
	link := n.ends[to]
	if link == nil {
		return mesh.ErrNoLink
	}

	encoded := e.Append(nil)
	if e.Kind == envelope.Memory {
		return n.carry(to, func(o *node) { o.receive(n.id, encoded) })
	}

	lane := link.other
	factor := 1
	if e.Kind.UsesReserve() {
		factor = 2
	}
	isFull := laneEnvelopes.IsReached(lane.dataCount/factor) || laneBytes.IsExceeded((lane.dataBytes+sizeInLane(encoded))/factor)
	if isFull || n.isClogged(to, e) || n.w.rejects != nil && n.w.rejects(e) {
		n.w.noteLostRejections(e)
		n.w.logEnvelope(n.id.Name+" has a full lane to "+to.Name, e)
		return mesh.ErrBusy
	}

	n.w.record(n.id.Name, to.Name, encoded)
	n.w.messages[e.Kind]++
	n.checkRollCall(to, e)
	n.w.aimer.noticeEnvelope(e, n, lane.node)
	f := dataFrame{at: link.arrivalTime() + n.gray().lag + lane.node.gray().lag, encoded: encoded, isFree: isOverhead(e)}
	lane.data = append(lane.data, f)
	if !f.isFree {
		n.w.playerMessages++
		lane.dataCount++
		lane.dataBytes += sizeInLane(encoded)
	}
	return nil
}

func (n *node) receive(from shard.NodeID, encoded []byte) {
	var e envelope.Envelope
	if err := e.Decode(encoded); err != nil {
		n.w.fail("decoding an envelope: %v", err)
	}
	if n.w.drops != nil && n.w.drops(&e) || n.swallows(&e) {
		return
	}
	n.w.old.editEnvelope(from, n.id, &e)
	n.w.logEnvelope(from.Name+" to "+n.id.Name, &e)
	n.core.Receive(from, &e)
}

func (w *world) logEnvelope(route string, e *envelope.Envelope) {
	if *follow != "" && slices.Contains([]string{e.Key, e.From, envelope.PlayerPrefix + e.From, envelope.RoomKey(e.Topic)}, *follow) {
		w.logf("  %s: %v %s from %q %s conn %d ref %d offset %d flags %x term %d",
			route, e.Kind, e.Key, e.From, e.Event, e.Conn, e.Ref, e.Offset, e.Flags, e.Term)
	}
}

func (n *node) isClogged(to shard.NodeID, m *envelope.Envelope) bool {
	e := n.ends[to]
	if e == nil || n.w.now() >= e.full {
		return false
	}

	e.tried++
	if bits.OnesCount(uint(e.tried))%2 == 0 { // the Thue-Morse sequence: it has no period that retries could fall into
		return false
	}

	for _, c := range n.w.clients {
		if m.Kind == envelope.Call && m.Event == "say" && m.From == envelope.PlayerPrefix+c.name {
			c.busy = max(c.busy, m.Ref)
		}
	}
	return true
}

// swallows reports whether a player's call meets a full mailbox, and the rejection is lost too. Only a probe tells the sender.
func (n *node) swallows(e *envelope.Envelope) bool {
	name, isFromPlayer := envelope.PlayerOf(e.From)
	if n.w.now() >= n.fullUntil || e.Kind != envelope.Call || !isFromPlayer {
		return false
	}

	for _, c := range n.w.clients {
		switch {
		case c.name != name || e.Event != "say":
		case slices.Contains(c.swallowed, e.Ref): // so its backoff is longer than that of later ones
			c.busy = max(c.busy, e.Ref)
		default:
			c.swallowed = append(c.swallowed, e.Ref)
		}
	}
	return true
}

// noteLostRejections is called for an envelope that meets a full lane. A rejected call has lost its place in the order, even if the
// rejection does not reach the client, and the gateway sends the call again.
func (w *world) noteLostRejections(e *envelope.Envelope) {
	if e.Kind != envelope.Out {
		return
	}

	for frame, rest := envelope.CutFrame(e.Payload); frame != nil; frame, rest = envelope.CutFrame(rest) {
		r, isReply := wire.ParseReply(frame[wire.LengthSize:])
		for _, c := range w.clients {
			if isReply && r.Status.Class() == protocol.ClassRetry && c.conn != nil && c.conn.id == e.Conn {
				c.logf("loses the rejection of call %d", r.Ref)
				c.busy = max(c.busy, r.Ref)
			}
		}
	}
}

// maxControlMessages is far more than a link carries before it times out, unless messages only cause further messages.
const maxControlMessages = 5000

// carry runs do on another node after the link's delay, unless the link breaks first.
func (n *node) carry(to shard.NodeID, do func(o *node)) error {
	e := n.ends[to]
	if e == nil {
		return mesh.ErrNoLink
	}
	if len(e.other.queue) > maxControlMessages {
		n.w.fail("storm: %s has over %d control messages on their way to %s", n.id.Name, maxControlMessages, to.Name)
		return mesh.ErrBusy
	}
	e.other.queue = append(e.other.queue, frame{at: e.arrivalTime(), do: func() { do(e.other.node) }})
	return nil
}

// arrivalTime returns when a frame that is sent now reaches the other end.
func (e *end) arrivalTime() time.Duration {
	w := e.node.w
	return w.now() + w.minDelay + e.delay + e.node.grayDelay() + e.other.node.grayDelay()
}

// readData delivers as many of the envelopes that have arrived as the node has time for.
func (e *end) readData() {
	n := e.node
	now := n.w.now()
	for len(e.data) > 0 && e.data[0].at < now && e.readUntil <= now {
		f := e.data[0]
		e.data = e.data[1:]
		e.heard = now
		if !f.isFree {
			e.dataCount--
			e.dataBytes -= sizeInLane(f.encoded)
			e.readUntil = n.useCPU()
		}
		n.receive(e.other.node.id, f.encoded)
	}
}

func (n *node) tell(to shard.NodeID, ev consensus.Event) {
	_ = n.carry(to, func(o *node) { o.step(ev) })
}

func (n *node) report(answers time.Duration) consensus.ReportReceived {
	return consensus.ReportReceived{From: n.id, Report: n.machine.Report(), HeartbeatSentAt: answers}
}

func (n *node) beat() {
	r := n.report(0)
	sent := n.w.now()
	for id := range sched.Range(n.ends) {
		_ = n.carry(id, func(o *node) {
			o.step(r)
			o.tell(n.id, o.report(sent))
		})
	}
}

func (n *node) step(ev consensus.Event) {
	if report, ok := ev.(consensus.ReportReceived); ok {
		n.w.old.editReport(n.id, &report)
		ev = report
	}

	for _, a := range n.machine.Step(n.w.now(), ev) {
		switch a := a.(type) {
		case consensus.Install:
			n.w.tables++
			n.w.logf("%s installs %s", n.id.Name, describe(a.Table))
			n.isCutOff = a.Table.IsCutOff
			n.hasLonePartition = slices.ContainsFunc(a.Table.Assignments[:], hasNoCopy)
			n.noteLeftOut(a.Table)
			n.w.watchForks()
			n.w.aimer.noticeTable(n, a.Table)
			n.core.Install(a.Table)
			n.later(func() { n.step(consensus.Installed{}) })
		case consensus.Send:
			n.checkRaftMessage(a.Message)
			n.w.recordProposal(a.Message)
			n.w.aimer.noticeRaft(n, a)
			n.tell(a.To, consensus.MessageReceived{From: n.id, Message: a.Message})
		case consensus.Lease:
			n.lease = a.Until
		case consensus.SendHeartbeats:
			n.beat()
		case consensus.Save:
			n.save(a.Log)
		case consensus.QueryClaim:
			n.later(func() { n.step(a.Execute(context.Background(), n.w.database)) })
		case consensus.Notice:
			n.w.logf("%s: %s", n.id.Name, a.Text)
			n.w.recordFork(a.Kind)
			n.w.aimer.notice(string(a.Kind), n, nil)
		case consensus.Stop:
			n.w.logf("%s exits: %v", n.id.Name, a.Err)
			mayHaveLostClaim := !n.w.cfg.HasDir && n.w.database != nil
			if !mayHaveLostClaim && !n.w.operator.handleExit(n, a.Err) {
				n.w.fail("%s exited unexpectedly: %v", n.id.Name, a.Err)
			}
			n.leaves = n.w.now()
		}
	}
	n.ticks = min(n.ticks, n.w.now()+n.machine.NextTickIn())
}

// later runs a job after a delay, unless the node dies first.
func (n *node) later(job func()) {
	n.jobs = append(n.jobs, frame{n.w.now() + time.Duration(n.w.noise.Int64N(int64(n.w.slow))), job})
}

// save writes the log. A crash may come between the write and its confirmation.
func (n *node) save(log []byte) {
	n.isSavingLog = true
	n.w.aimer.notice("saving the log", n, nil)
	n.later(func() {
		n.isSavingLog = false
		d := n.w.disks[n.slot]
		d.log = log
		var err error
		if d.raft, err = parseSavedRaft(log); err != nil {
			n.w.fail("decoding a Raft log: %v", err)
		}
		n.Submit(consensus.Saved{})
	})
	n.jobs[len(n.jobs)-1].at += n.gray().syncTime
}

func hasNoCopy(a shard.Assignment) bool { return a.Count(shard.Copy) == 0 }

func describe(t *shard.Table) string {
	var members []string
	for _, m := range t.Members {
		marks := map[bool]string{true: " voter"}[m.Voter] + map[bool]string{true: " draining"}[m.Draining]
		members = append(members, m.Node.String()+marks+[...]string{"", " silent", " ended"}[m.Presence])
	}

	s := fmt.Sprintf("%.4s %d: %s; settled %v, cut off %v", t.Cluster, t.Term, strings.Join(members, ", "), t.Settled, t.IsCutOff)
	if line := t.Assignments[shard.PartitionOf(*follow)]; *follow != "" {
		for _, seat := range line.Replicas {
			s += fmt.Sprintf("; %v %s%s", seat.Role, t.Member(seat.Member).Node.Name, map[bool]string{true: " cold"}[seat.Cold])
		}
	}
	return strings.ReplaceAll(s, "/00000", "/")
}

// passes reports whether packets get from a to b and back, over via if that is not nil.
func (w *world) passes(a, b, via *node) bool { return w.flows(a, b, via) && w.flows(b, a, via) }

// flows reports whether packets get from a to b, over via if that is not nil.
func (w *world) flows(a, b, via *node) bool {
	if via != nil {
		return !w.isDirect && via != a && via != b && via.runs() && w.flows(a, via, nil) && w.flows(via, b, nil)
	}
	there, back := [2]int{a.slot, b.slot}, [2]int{b.slot, a.slot}
	return !w.cuts[there] && !w.cuts[back] && !w.mutes[there]
}

// dial links two nodes that have no link, if there is a route.
func (w *world) dial(a, b *node) {
	if !a.runs() || !b.runs() || a.ends[b.id] != nil || b.ends[a.id] != nil {
		return
	}

	ways := append([]*node{nil}, w.slots...)
	way := slices.IndexFunc(ways, func(via *node) bool { return w.passes(a, b, via) })
	if way < 0 {
		return
	}

	w.numbers++
	l := &link{number: w.numbers, via: ways[way]}
	nodes := [2]*node{a, b}
	w.links = append(w.links, l)
	w.aimer.notice("link up", a, b)

	for i, n := range nodes {
		l.ends[i] = end{link: l, node: n, other: &l.ends[1-i], heard: w.now(), delay: time.Duration(w.noise.Int64N(int64(w.slow)))}
	}

	for i, n := range nodes {
		o := nodes[1-i]
		n.ends[o.id] = &l.ends[i]
		n.step(consensus.GossipUpdate{ID: o.id, IsAlive: true})
		n.step(consensus.LinkUp{ID: o.id, IsDetour: l.via != nil})
	}

	for i, n := range nodes {
		n.step(nodes[1-i].report(0))
		n.core.Linked(nodes[1-i].id.Name)
	}
}

func (e *end) close(ev consensus.LinkDown) {
	n := e.node
	e.closed = true
	ev.ID = e.other.node.id
	delete(n.ends, ev.ID)
	n.w.aimer.notice("link down", n, e.other.node)
	n.step(ev)
	n.step(consensus.GossipUpdate{ID: ev.ID})
}

// receive delivers the frames that have arrived, and detects a closed or timed-out link.
func (e *end) receive() {
	n := e.node
	o := e.other.node
	w := e.node.w
	e.closed = e.closed || n.dead

	if e.closed || !n.runs() {
		return
	}

	defer w.scheduler.enter(n)()
	passes := w.flows(o, n, e.link.via) && !o.dark
	due := 0
	for passes && due < len(e.queue) && e.queue[due].at < w.now() {
		due++
	}

	frames := e.queue[:due]
	e.queue = e.queue[due:]

	for _, f := range frames {
		e.heard = w.now()
		f.do()
	}
	if passes {
		e.readData()
	}

	if silent := w.now() - max(e.heard, n.wakes); silent > silence {
		e.close(consensus.LinkDown{})
	} else if w.resets && !passes && w.noise.IntN(50) == 0 {
		e.close(consensus.LinkDown{Closed: true})
		n.step(consensus.ConnRefused{ID: o.id})
	} else if passes && e.other.closed && !(o.dead && o.draining && len(e.queue)+len(e.data) > 0) {
		e.close(consensus.LinkDown{Closed: true})
		if o.dead && e.link.via == nil {
			n.step(consensus.ConnRefused{ID: o.id})
		}
	}
}

// act runs the node's background work: jobs, events, heartbeats and ticks.
func (n *node) act() {
	w := n.w
	defer w.scheduler.enter(n)()

	w.deliverDue(&n.jobs)

	events := n.events
	n.events = nil

	for _, ev := range events {
		n.step(ev)
	}
	if w.now() >= n.beats {
		n.beats = w.now() + heartbeat
		n.beat()
		n.measureMemory()
	}
	if w.now() < n.ticks {
		return
	}

	n.ticks = w.now() + time.Second
	n.step(consensus.Tick{})
	switch {
	case n.leaves != 0 && w.now() > n.leaves:
		n.kill(false)
	case n.leaves == 0 && n.draining:
		n.continueShutdown()
	}
}

func (n *node) finishInput() {
	for n.runs() && len(n.afterInput) > 0 {
		leave := n.w.scheduler.enter(n)
		n.afterInput[0]()
		n.afterInput = n.afterInput[1:]
		leave()
	}
}

// run advances time by d, or until the optional done returns true. It reports whether done did.
func (w *world) run(d time.Duration, done func() bool) bool {
	for until := w.now() + d; w.now() < until && !w.failed; {
		sched.Sleep(step)
		w.scheduler.runUntilIdle()
		for i, n := range w.slots {
			n.throttle()
			if n.runs() {
				n.act()
			}
			for _, o := range w.slots[:i] {
				if w.noise.IntN(40) == 0 {
					w.dial(n, o)
				}
			}
		}

		for _, l := range w.links {
			l.ends[0].receive()
			l.ends[1].receive()
		}

		w.links = slices.DeleteFunc(w.links, func(l *link) bool { return l.ends[0].closed && l.ends[1].closed })
		w.scheduler.runUntilIdle()
		w.watchForks()
		for _, c := range w.clients {
			c.act()
		}
		w.phones = slices.DeleteFunc(w.phones, func(p *phone) bool { return p.hasLeft })
		for _, p := range w.phones {
			p.act()
		}
		for _, act := range w.actors {
			act()
		}
		for _, n := range w.slots {
			n.finishInput()
		}

		w.scheduler.runUntilIdle()
		if w.now()%idleCheckInterval < step {
			w.checkIdlePartitions()
		}
		if done != nil && done() {
			return true
		}
	}
	return false
}
