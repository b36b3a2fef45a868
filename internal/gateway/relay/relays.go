// Package relay fans out the pushes of rooms to the sockets of this node. A room sends each push once to each node with members' sockets:
//
//	Attach  the socket gets the room's stream from here on, after a replay of what it missed
//	Push    the relay writes the push to each member's socket
//	Detach  the socket gets no more
//
// Pushes are numbered. A relay that misses one asks the room to resend it.
package relay

import (
	"cmp"
	"iter"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/resend"
	"gamed/protocol"
)

// Router delivers a relay's messages to the rooms.
type Router interface {
	Self() envelope.NodeID
	Route(e *envelope.Envelope) error
	IsCutOff() bool
}

// Sink is a member's connection. Push sends frames; those in marks may be dropped or replaced when the client does not read. Push must not
// block, and must not retain frames or marks. For Cork and Uncork see gateway.CorkedConn, and for Interleave and IsBehind listener.Conn.
type Sink interface {
	Cork(now time.Time, frames *[]byte) bool
	Uncork()
	Interleave()
	IsBehind(topic string) bool
	Push(frames []byte, marks []envelope.Mark)
	Goaway(code protocol.Code, reason string, retryMS int64)
}

// Relays send the rooms' streams to the sockets of this node. They have their own goroutines, so that a room with many members does not
// delay the players of a worker. A topic always belongs to the same goroutine, which keeps its pushes in order.
type Relays struct {
	// MailboxBytes limits the memory for queued pushes; 0: no limit. Set it before the first Handle.
	MailboxBytes int
	// Sender decides about resends. Set it before the first Handle.
	Sender resend.Sender

	lookup    func(conn uint64) Sink // returns nil if the connection has ended
	router    Router
	countLost func()
	cores     int // how many goroutines may write the pushes of one topic
	pushes    atomic.Uint64
	mailboxes []*actor.Mailbox[relayItem]
	wg        sched.WaitGroup

	mu   sync.Mutex      // guards gaps
	gaps map[string]bool // the topics for which a notice of a gap is queued
}

type relayItem struct {
	env          envelope.Envelope
	closedConn   uint64             // not 0: the connection that ended
	wasSentAway  bool               // with closedConn, see stoppage.EndedSocket
	probe        *pendingClockProbe // not nil: a probe to reply to
	releasedConn uint64             // not 0: the connection for which the stream of env.Topic continues after env.Offset
	afterState   func()             // not nil: env is a state, see InsertState
	isFirstState bool
	task         func(*relayWorker) // not nil: a function to run
}

var maxQueuedPushes = knob.New("relay: queued pushes of one topic", 1024, 4) // the pushes that repair one member must fit

// New starts n relay goroutines. Close stops them. countLost counts the messages that could not be queued or sent.
func New(n int, lookup func(conn uint64) Sink, router Router, countLost func()) *Relays {
	rs := &Relays{lookup: lookup, router: router, countLost: countLost, cores: sched.Cores(), gaps: map[string]bool{}}
	for range max(n, 1) {
		box := actor.NewMailbox[relayItem]()
		box.Quota = maxQueuedPushes
		rs.mailboxes = append(rs.mailboxes, box)
		r := &relayWorker{relays: rs, topics: map[string]*topicRelay{}, conns: map[uint64][]subscription{},
			detachedOffsets: map[uint64]map[string]uint64{},
			behind:          map[*topicRelay]bool{}, absent: map[absentMember]bool{},
			endedByTopic: map[string]*endedSockets{}, holds: map[*subscriber]bool{}, earlyReleases: map[uint64]map[string]uint64{}}
		rs.wg.Go(func() { r.run(box) })
	}
	return rs
}

// Close stops the relays.
func (rs *Relays) Close() {
	for _, b := range rs.mailboxes {
		b.Close()
	}
	rs.wg.Wait()
}

// Handle handles a message of a room to this node (see stream.Source). It copies e.
func (rs *Relays) Handle(e *envelope.Envelope) {
	hash := xxhash.Sum64String(e.Topic)
	it := relayItem{env: *e}
	it.env.Key = ""
	it.env.Payload = append([]byte(nil), e.Payload...)

	box := rs.mailboxes[hash%uint64(len(rs.mailboxes))]
	if e.Kind == envelope.Attach || e.Kind == envelope.Detach || e.Kind == envelope.RollCall {
		_ = box.PutAlways(it) // there is at most one for each connection and topic; if the mailbox is closed, the connections are closed too
		return
	}

	maxBytes := cmp.Or(rs.MailboxBytes, math.MaxInt) / len(rs.mailboxes)
	if err := box.PutSized(it, hash, len(e.Payload)+int(unsafe.Sizeof(it)), maxBytes); err != nil {
		rs.countLost()
		if e.Offset != 0 {
			rs.enqueueGapNotice(box, stream.SourceOf(e), e.Offset)
		}
	}
}

// ReleaseStream resumes a topic's stream that was held back for a connection. The client knows the topic's state up to offset.
func (rs *Relays) ReleaseStream(conn uint64, topic string, offset uint64) {
	it := relayItem{releasedConn: conn}
	it.env.OpenTopic(strings.Clone(topic), offset)
	_ = rs.mailboxOf(topic).PutAlways(it) // if the mailbox is closed, the connections are closed too
}

func (rs *Relays) mailboxOf(topic string) *actor.Mailbox[relayItem] {
	return rs.mailboxes[xxhash.Sum64String(topic)%uint64(len(rs.mailboxes))]
}

// enqueueGapNotice tells the relay that a push was lost because the relay's mailbox was full. The relay then asks the room to resend the
// push, even if no later push shows the gap. At most one such message is queued for each topic.
func (rs *Relays) enqueueGapNotice(box *actor.Mailbox[relayItem], source stream.Source, offset uint64) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if !rs.gaps[source.Topic] {
		source.Topic = strings.Clone(source.Topic)
		rs.gaps[source.Topic] = true
		_ = box.PutAlways(relayItem{env: source.Position(offset)}) // if the mailbox is closed, nobody listens any more
	}
}

// allowGapNotice is called for each Position message.
func (rs *Relays) allowGapNotice(topic string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	delete(rs.gaps, topic)
}

// sendToRoom sends a request to a room. The relay retries until the reply arrives.
func (rs *Relays) sendToRoom(topic string, m envelope.Message) {
	if err := rs.router.Route(envelope.Pack(envelope.RoomKey(topic), m)); err != nil {
		rs.countLost()
	}
}

// PushCount returns the number of pushes that were given to sockets.
func (rs *Relays) PushCount() uint64 { return rs.pushes.Load() }

// RequestResends asks the rooms of the chosen topics for pushes that may have been lost. A room without members on this node says so.
func (rs *Relays) RequestResends(matches func(topic string) bool) {
	rs.visitTopics(func(r *relayWorker, rl *topicRelay) {
		if matches(rl.topic) {
			rl.resendRequest.Stop()
			r.requestResendFromRoom(rl)
		}
	})
}

// DropStaleTopics makes the clients of rooms that have started from the store resume. Such a room may not know their sockets any more, so
// it cannot tell them. historyTermOf returns the HistoryTerm of a topic's partition.
func (rs *Relays) DropStaleTopics(historyTermOf func(topic string) uint64) {
	rs.visitTopics(func(r *relayWorker, rl *topicRelay) { r.dropTopicIfStale(rl, historyTermOf(rl.topic)) })
}

// EachTopic calls f for each topic and the connections that get it, on the relays' goroutines. It does not wait; see AfterQueued.
func (rs *Relays) EachTopic(f func(topic string, conns iter.Seq[uint64])) {
	rs.visitTopics(func(_ *relayWorker, rl *topicRelay) { f(rl.topic, rl.conns) })
}

// TakeClosed gives f the members' sockets that have closed since the last call, and that their rooms have not detached. It works like
// EachTopic. Call it regularly, because they are kept until then.
func (rs *Relays) TakeClosed(f func(topic string, conns stream.MemberConns)) {
	rs.onEachWorker(func(r *relayWorker) {
		for topic, conns := range sched.Range(r.closed) {
			f(topic, conns)
		}
		r.closed = nil
	})
}

func (rs *Relays) visitTopics(visit func(*relayWorker, *topicRelay)) {
	rs.onEachWorker(func(r *relayWorker) {
		for rl := range sched.Values(r.topics) {
			visit(r, rl)
		}
	})
}

func (rs *Relays) onEachWorker(task func(*relayWorker)) {
	for _, b := range rs.mailboxes {
		_ = b.PutAlways(relayItem{task: task}) // if the mailbox is closed, nobody listens any more
	}
}

// RemoveConn removes a closed connection. For wasSentAway see stoppage.EndedSocket.
func (rs *Relays) RemoveConn(conn uint64, wasSentAway bool) {
	for _, b := range rs.mailboxes {
		_ = b.PutAlways(relayItem{closedConn: conn, wasSentAway: wasSentAway}) // if the mailbox is closed, there is nothing to forget
	}
}

// AfterQueued calls done on a new goroutine, when the relays have handled all that is queued now. After Close it never does.
func (rs *Relays) AfterQueued(done func()) {
	var count atomic.Int64
	rs.onEachWorker(func(*relayWorker) {
		if count.Add(1) == int64(len(rs.mailboxes)) {
			sched.Go(done)
		}
	})
}
