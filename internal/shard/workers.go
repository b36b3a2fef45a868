package shard

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/base/localhealth"
	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
)

// Dispatch selects how entities are spread over workers.
type Dispatch string

// The three values of Dispatch.
const (
	Sharded   Dispatch = "sharded"    // n workers; the partition decides which one
	Single    Dispatch = "single"     // one worker for all entities
	PerPlayer Dispatch = "per-player" // one worker, and so one goroutine, for each entity
)

// Entity is an actor: a player or a room. Only one worker at a time calls its methods.
type Entity interface {
	// Handle processes one message. e, e.Key and e.Payload are valid only during the call.
	Handle(w *Worker, e *envelope.Envelope)
	// Wake is called at the time that the entity asked for with Worker.WakeAt, or a little later.
	Wake(w *Worker)
	// CanEvict reports whether the entity could be evicted now without losing anything.
	CanEvict(w *Worker) bool
	// OnEvicted is called when the entity is evicted because it was idle. It is not called when the node stops.
	OnEvicted(w *Worker)

	// Snapshot writes the entity's whole state to c. It returns false when the entity has no state.
	Snapshot(c *state.Change) bool
	// SnapshotCommitted is Snapshot for the copies on other nodes. It leaves out state that is only of use when the entity is recreated on the
	// same worker, as after a panic.
	SnapshotCommitted(c *state.Change) bool
	// Restore makes a new entity continue from a saved state.
	Restore(w *Worker, s state.Sections)
	// OnTableChanged reports a new shard table. Partitions may have new owners, and nodes for which alive returns false are gone. It returns
	// isAtRest if the entity waits for no other entity, so that changes of owners do not matter to it.
	OnTableChanged(w *Worker, alive func(NodeID) bool) (isAtRest bool)
	// OnQuarantined reports that the entity panicked too often and is in quarantine now. Afterwards the entity is replaced by a new one with
	// the same state.
	OnQuarantined(w *Worker)
	// OnMoved reports that another entity continues from this one's state: on the new owner or, after a panic, on this node. This entity
	// is dropped afterwards, and OnEvicted is not called.
	OnMoved(w *Worker)
}

// Options configures Workers. New is required. A zero Dispatch, Workers or IdleTimeout means the value in DefaultOptions.
type Options struct {
	Dispatch      Dispatch
	Workers       int                       // for Sharded
	UsesPollWaker bool                      // a quiet worker waits on an actor.PollWaker, which needs a file descriptor and real time
	LocalHealth   *localhealth.DelayMonitor // may be nil
	// New creates the entity of a key when its first message arrives. It may keep key.
	New func(w *Worker, key string) Entity
	// Local creates the value that the entities of one worker share (Worker.Local).
	Local func() any
	// ShrinkLocal frees the spare memory of Worker.Local after a crowd has left. It runs between two messages, and may be nil.
	ShrinkLocal func(w *Worker)
	// Panicked reports each panic that was caught: in an entity, in a function of WithEntity or Each, or in the worker itself.
	Panicked func(l actor.DeadLetter)
	// Delayed reports messages that occupy their worker for long. It is called on the watchdog's goroutine.
	Delayed func(d Delay)
	// Died reports that a shared worker has crashed, and is about to restart. worker is its index. Workers of a single entity are not
	// reported. Died is called on the worker's goroutine and must not block.
	Died func(worker int)
	// Exhausted reports that a worker of many entities died repeatedly and now pauses until the given time. It must not block.
	Exhausted   func(worker string, until time.Time)
	IdleTimeout time.Duration // an entity that is idle for longer is evicted; default 10 minutes
	// MailboxBytes limits the memory of queued messages across all workers. Beyond it, calls and casts are rejected; 0: no limit.
	MailboxBytes int
	// Owns reports whether this node owns a partition. Messages for other partitions go to Reroute, and no entity is created for them.
	// Reroute must copy what it keeps. If Owns is nil, this node owns all partitions.
	Owns    func(partition uint16) bool
	Reroute func(e *envelope.Envelope)
	// Load starts to read an entity from the store, if it is not in memory. It returns false when there is nothing to read. Then done
	// is not called, and the entity is created immediately. A nil Load means that there is no store.
	//
	// done may be called on any goroutine. After it, TakeSaved has the entity's state. Until then the entity's messages wait, so there is
	// only one load, however many messages arrive. After an error they are rejected with ErrStore.
	Load func(partition uint16, key string, priority LoadPriority, done func(err error)) bool
	// IsPrivileged reports whether the messages of a client with this role load their entities with LoadForRole. It may be nil.
	IsPrivileged func(role string) bool
	// IsHeld reports whether an entity must not be created yet. Its messages wait as they do for Load. It may be nil.
	IsHeld func(key string) bool
	// TakeSaved returns the committed state of an entity that is not in memory, or nil. From then on only the worker's entity has that
	// state.
	TakeSaved func(key string, partition uint16) (s state.Sections, idle time.Duration)
	// Unreserve reports that TakeSaved has returned nil, and no entity is created in its place. It may be nil.
	Unreserve func(key string, partition uint16)
	// IsAlive reports whether a node is in the table. It is passed to OnTableChanged of entities that TakeSaved restored.
	IsAlive func(NodeID) bool
	// HasLease reports whether entities may act now: handle messages and timers, and release their output. While it returns false, messages
	// are parked in order, at most as many as fit into a mailbox. After some seconds they go to Refuse, which must copy what it keeps. If
	// HasLease is nil, entities may always act.
	HasLease func(now time.Time) bool
	Refuse   func(e *envelope.Envelope, reason error)
}

// Workers run this node's entities. Methods may be called from any goroutine. Only WithEntitySync and Close block. Messages that one
// goroutine posts to one key are handled in that order.
//
// A panic loses only the message that caused it:
//
//   - An entity that panics is replaced by a new one, which continues from its whole state on the same worker. It is dropped instead if it
//     has no state, or panics again while it saves or restores the state.
//   - An entity that panics actor.MaxPanics times within actor.PanicWindow is quarantined, with exponential backoff. Its messages are
//     rejected, and it is not woken.
//   - A worker that dies continues with its entities and with the rest of its batch.
type Workers struct {
	opt     Options
	workers []*Worker // Sharded, Single: all workers; PerPlayer: only workers[0], for tasks that concern all

	wg   sched.WaitGroup // the workers' goroutines, and the watchdog's
	stop chan struct{}   // closed by Close

	watchdog        watchdog
	allWorkersTasks runningTasks
	heldPlayers     [Partitions]atomic.Int32 // how many players' creation Options.IsHeld is postponing

	mu        sync.RWMutex       // guards dedicated, and is held to close stop
	dedicated map[string]*Worker // PerPlayer: the worker of each entity, by key
}

// defaultIdleTimeout is the value of Options.IdleTimeout when it is not set.
const defaultIdleTimeout = 10 * time.Minute

// DefaultOptions returns the defaults: one worker for each processor, and an idle timeout of 10 minutes.
func DefaultOptions() Options {
	return Options{Dispatch: Sharded, Workers: runtime.GOMAXPROCS(0), IdleTimeout: defaultIdleTimeout}
}

func (o *Options) applyDefaults() {
	d := DefaultOptions()
	o.Dispatch = cmp.Or(o.Dispatch, d.Dispatch)
	o.Workers = cmp.Or(o.Workers, d.Workers)
	o.IdleTimeout = cmp.Or(o.IdleTimeout, d.IdleTimeout)
}

// validate returns an error that names the first invalid field. Call it after applyDefaults.
func (o *Options) validate() error {
	switch {
	case o.Dispatch != Sharded && o.Dispatch != Single && o.Dispatch != PerPlayer:
		return fmt.Errorf("shard: Dispatch is %q: want %s, %s or %s", o.Dispatch, Sharded, Single, PerPlayer)
	case o.Workers < 0:
		return fmt.Errorf("shard: Workers is %d: want 0 or more", o.Workers)
	case o.IdleTimeout < 0:
		return fmt.Errorf("shard: IdleTimeout is %v: want 0 or more", o.IdleTimeout)
	case o.New == nil:
		return errors.New("shard: New is nil: it is required")
	}
	return nil
}

// NewWorkers starts the workers. Close stops them. It panics if an option is invalid: that is a bug in the caller, because package config
// rejects invalid settings.
func NewWorkers(opt Options) *Workers {
	opt.applyDefaults()
	if err := opt.validate(); err != nil {
		panic(err)
	}

	n := opt.Workers
	if opt.Dispatch != Sharded {
		n = 1
	}

	ws := &Workers{opt: opt, dedicated: map[string]*Worker{}, stop: make(chan struct{})}
	ws.watchdog.wake = make(chan struct{}, 1)
	for range n {
		ws.workers = append(ws.workers, ws.newWorker(actor.NewMailbox[mailboxItem]()))
	}
	for _, w := range ws.workers {
		ws.wg.Go(func() { ws.supervise(w) })
	}

	ws.wg.Go(func() { ws.watchdog.run(ws) })
	return ws
}

// workerIDs counts the workers of this process.
var workerIDs atomic.Uint64

func (ws *Workers) newWorker(mailbox *actor.Mailbox[mailboxItem]) *Worker {
	w := &Worker{pool: ws, id: workerIDs.Add(1), mailbox: mailbox, slots: map[string]*entitySlot{}, byPartition: partitionIndex{},
		loads: map[string]*[]mailboxItem{}}
	w.cursor.markIdle()
	if ws.opt.Local != nil {
		w.Local = ws.opt.Local()
	}
	return w
}

// Close lets the workers handle their queued messages, and then stops them. Entities are not notified: whatever must not be lost is already
// on another node or in the store.
func (ws *Workers) Close() {
	ws.mu.Lock()
	if !wait.IsClosed(ws.stop) {
		close(ws.stop)
	}
	ws.mu.Unlock()
	for _, w := range ws.allWorkers() {
		w.mailbox.Close()
	}
	ws.wg.Wait()
}

// Post copies e into the mailbox of its entity's worker. e.Partition must be the partition of e.Key. The error is actor.ErrFull or
// actor.ErrClosed.
func (ws *Workers) Post(e *envelope.Envelope) error {
	b := bufferPoolFor(len(e.Payload) + len(e.Key)).Get().(*pooledBuffer)
	b.bytes = append(append(slices.Grow(b.bytes[:0], len(e.Payload)+len(e.Key)), e.Payload...), e.Key...)
	it := mailboxItem{env: *e, buf: b}
	it.env.Payload = b.bytes[:len(e.Payload):len(e.Payload)]
	it.env.Key = unsafe.String(unsafe.SliceData(b.bytes[len(e.Payload):]), len(e.Key))

	err := ws.withWorkerForKey(e.Key, e.Partition, func(w *Worker) error {
		if w.isRefusing.Load() && isSheddable(e) {
			return actor.ErrFull
		}
		if e.Kind == envelope.ClockReply || e.Kind == envelope.Tallied { // the room has requested these replies, so no quota applies
			return w.mailbox.PutAlways(it)
		}
		bytes := cap(b.bytes) + int(unsafe.Sizeof(it))
		if isUrgent(e) && w.mailbox.PutUrgent(it, bytes, min(ws.mailboxShare(), maxUrgentQueueBytes)) == nil {
			return nil
		}
		if e.Kind == envelope.Resume || e.Kind == envelope.Dropped { // a Resume waits behind its player's Dropped
			// When a gateway node dies, all room members that were connected to it resume at once. Each Resume is charged to the quota of the player
			// who sent it, so that together they do not use up the room's quota in the mailbox.
			return w.mailbox.Put(it, xxhash.Sum64String(e.From))
		}
		return w.mailbox.PutSized(it, xxhash.Sum64String(e.Key), bytes, ws.mailboxBytesFor(e))
	})
	if err != nil {
		recycleBuffer(b)
	}
	return err
}

// MaxUrgentBytes is the largest payload of a client that envelope.FlagUrgent protects from being shed.
const MaxUrgentBytes = 2 << 10

// maxUrgentQueueBytes bounds the urgent messages that wait for one worker. Further ones are subject to the usual quotas.
const maxUrgentQueueBytes = 128 << 20

// isUrgent reports whether the timing of a room's round depends on a message. Such a message bypasses the quotas of a mailbox. Otherwise a
// flood could keep a round open, or keep an honest answer out of it. The senders limit their rate.
func isUrgent(e *envelope.Envelope) bool {
	if e.Kind == envelope.CallBarrier {
		return true
	}
	isClientCall := e.Flags.Has(envelope.FlagClient) && e.Kind != envelope.Reply
	return e.Flags.Has(envelope.FlagUrgent) && (!isClientCall || len(e.Payload) <= MaxUrgentBytes)
}

// longReplyBytes is the size above which a full mailbox may reject the reply to a request, as it may reject the request itself. The request
// is then retried. Replies need this limit because short calls can ask for replies that are a hundred times as long.
const longReplyBytes = 2 << 10

// mailboxBytesFor returns how many bytes a mailbox may hold before it rejects this message. Only messages that clients can cause in any
// amount have a limit. The others finish work that has already begun.
func (ws *Workers) mailboxBytesFor(e *envelope.Envelope) int {
	isNewWork := e.Kind == envelope.Frames || e.Kind == envelope.Call || e.Kind == envelope.Cast || e.Kind == envelope.NodeCall
	isLongReply := e.Kind == envelope.Reply && e.Attempt != 0 && len(e.Payload) > longReplyBytes
	if !isNewWork && !isLongReply {
		return math.MaxInt
	}
	return ws.mailboxShare()
}

// mailboxShare returns one worker's share of Options.MailboxBytes.
func (ws *Workers) mailboxShare() int {
	if ws.opt.MailboxBytes == 0 {
		return math.MaxInt
	}
	if ws.opt.Dispatch == PerPlayer {
		return ws.opt.MailboxBytes / dedicatedMailboxShare
	}
	return ws.opt.MailboxBytes / len(ws.workers)
}

// dedicatedMailboxShare sets the fraction of Options.MailboxBytes that the worker of a single entity gets.
const dedicatedMailboxShare = 64

// withWorkerForKey calls enqueue with the worker of a key. A PerPlayer worker may just have stopped because its entity was idle; then a new
// one is started.
func (ws *Workers) withWorkerForKey(key string, partition uint16, enqueue func(w *Worker) error) error {
	if ws.opt.Dispatch != PerPlayer {
		return enqueue(ws.workers[int(partition)%len(ws.workers)])
	}

	for {
		w := ws.getOrStartDedicatedWorker(key)
		if w == nil {
			return actor.ErrClosed
		}
		if err := enqueue(w); !errors.Is(err, actor.ErrClosed) || wait.IsClosed(ws.stop) {
			return err
		}
	}
}

// getOrStartDedicatedWorker returns the worker of a key, and starts it if there is none. After Close it returns nil instead.
func (ws *Workers) getOrStartDedicatedWorker(key string) *Worker {
	ws.mu.RLock()
	w := ws.dedicated[key]
	ws.mu.RUnlock()

	if w != nil {
		return w
	}

	ws.mu.Lock()
	defer ws.mu.Unlock()

	w = ws.dedicated[key]
	if w == nil && !wait.IsClosed(ws.stop) {
		w = ws.newWorker(actor.NewPrivateMailbox[mailboxItem]())
		w.dedicatedKey = strings.Clone(key)
		ws.dedicated[w.dedicatedKey] = w
		ws.wg.Go(func() { ws.supervise(w) })
	}
	return w
}

// stopDedicatedIfIdle stops a PerPlayer worker whose entity was evicted. It returns false when a message arrived in the meantime.
func (ws *Workers) stopDedicatedIfIdle(w *Worker) (isStopped bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if wait.IsClosed(ws.stop) || !w.mailbox.CloseIfEmpty() {
		return false
	}
	delete(ws.dedicated, w.dedicatedKey)
	return true
}

// Len returns the number of shared workers. It does not count the workers of a single entity.
func (ws *Workers) Len() int { return len(ws.workers) }

// Entities returns how many entities are in memory, and how many messages wait for them.
func (ws *Workers) Entities() (entities, waiting int) {
	for _, w := range ws.allWorkers() {
		entities += int(w.entityCount.Load())
		waiting += w.mailbox.Len()
	}
	return entities, waiting
}

// mailboxItem is a message or a function. An item that has neither is skipped.
type mailboxItem struct {
	env envelope.Envelope
	buf *pooledBuffer // memory of the message; nil: already freed
	fn  func(w *Worker)
}

func (it *mailboxItem) freeBuffer() {
	if it.buf != nil {
		recycleBuffer(it.buf)
		it.buf = nil
	}
}

// pooledBuffer is the pooled memory of one mailbox item.
type pooledBuffer struct{ bytes []byte }

// Small messages have a pool of their own. Otherwise a few large ones would make every waiting message hold 64 KiB.
var (
	smallBuffers = sched.Pool{New: func() any { return &pooledBuffer{bytes: make([]byte, 0, smallBufferBytes)} }}
	largeBuffers = sched.Pool{New: func() any { return new(pooledBuffer) }}
)

const smallBufferBytes = 512

func bufferPoolFor(bytes int) *sched.Pool {
	if bytes <= smallBufferBytes {
		return &smallBuffers
	}
	return &largeBuffers
}

// maxPooledBytes is the largest buffer that returns to the pool, in bytes. A single large message must not stay in memory forever.
const maxPooledBytes = 64 << 10

func recycleBuffer(b *pooledBuffer) {
	if cap(b.bytes) <= maxPooledBytes {
		bufferPoolFor(cap(b.bytes)).Put(b)
	}
}
