package shard

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/internal/wait"
)

// Dispatch says how entities are spread over workers.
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
	// Idle reports whether the entity could leave memory now without losing anything.
	Idle(w *Worker) bool
	// Left is called when the entity leaves memory because it was idle. It is not called when the node stops.
	Left(w *Worker)

	// Whole writes the entity's whole state to c. It returns false when the entity has no state.
	Whole(c *state.Change) bool
	// Committed is Whole for the copies. It leaves out what only a replacement on the same worker could use.
	Committed(c *state.Change) bool
	// Restore makes a new entity continue from a saved state.
	Restore(w *Worker, s state.Sections)
	// Rebase reports a new table. Owners may have changed, and nodes for which alive returns false are gone. An entity is at
	// rest if it waits for no other one, so that their owners do not matter to it.
	Rebase(w *Worker, alive func(NodeID) bool) (isAtRest bool)
	// Banned reports that the entity panicked too often and is in quarantine now. Afterwards the entity is replaced by a new one with
	// the same state.
	Banned(w *Worker)
	// Moved reports that another entity continues from this one's state: on the new owner or, after a panic, on this node. This entity
	// is dropped afterwards, and Left is not called.
	Moved(w *Worker)
}

// Options of Workers.
type Options struct {
	Dispatch Dispatch
	Workers  int  // for Sharded
	Dozes    bool // a quiet worker waits at an actor.Bell, which needs a file descriptor and real time
	// New creates the entity of a key when its first message arrives. It may keep key.
	New func(w *Worker, key string) Entity
	// Local creates the value that the entities of one worker share (Worker.Local).
	Local func() any
	// Panicked reports each panic that was caught: in an entity, in a function of Tell or Each, or in the worker itself.
	Panicked func(l actor.DeadLetter)
	// Delayed reports messages that occupy their worker for long. It is called on the watchdog's goroutine.
	Delayed func(d Delay)
	// Died reports the death of a numbered worker, which continues afterwards. It is called on the worker's goroutine and must not
	// block.
	Died func(worker int)
	// Exhausted reports that a worker of many entities died repeatedly and now pauses until the given time. It must not block.
	Exhausted   func(worker string, until time.Time)
	IdleTimeout time.Duration // an entity that is idle for longer leaves memory; default 10 minutes
	// Mine reports whether this node owns a partition. Messages for other partitions go to Stray, and no entity is created for them.
	// Stray must copy what it keeps. If Mine is nil, this node owns all partitions.
	Mine  func(part uint16) bool
	Stray func(e *envelope.Envelope)
	// Load starts to read an entity from the store, if it is not in memory. It returns false when there is nothing to read. Then done
	// is not called, and the entity is created immediately. A nil Load means that there is no store.
	//
	// done may be called on any goroutine. After it, Saved has the entity's state. Until then the entity's messages wait, so there is only
	// one load, however many messages arrive. After an error they are refused with ErrStore.
	Load func(part uint16, key string, done func(err error)) bool
	// Saved returns the committed state of an entity that is not in memory, or nil. From then on only the worker's entity has that
	// state.
	Saved func(key string, part uint16) (s state.Sections, idle time.Duration)
	// Alive reports whether a node is in the table. It is passed to Rebase of entities that Saved restored.
	Alive func(NodeID) bool
	// Lease reports whether entities may act now: handle messages and timers, and let effects leave. While it returns false, messages
	// are parked in order, at most as many as fit into a mailbox. After some seconds they go to Refuse, which must copy what it keeps.
	// If Lease is nil, entities may always act.
	Lease  func(now time.Time) bool
	Refuse func(e *envelope.Envelope, why error)
}

// Workers run this node's entities. Methods may be called from any goroutine. Only Do and Close block. Messages that one goroutine posts to
// one key are handled in that order.
//
// A panic costs only the message:
//
//   - An entity that panics is replaced by a new one, which continues from its whole state on the same worker. It is dropped instead if it
//     has no state, or panics again while it gives or takes the state.
//   - An entity that panics actor.MaxPanics times within actor.PanicWindow goes into quarantine, for a time that doubles. Its messages are
//     refused, and it is not woken.
//   - A worker that dies continues with its entities and with the rest of its batch.
type Workers struct {
	opt     Options
	workers []*Worker // Sharded, Single: all workers; PerPlayer: only workers[0], for tasks that concern all

	wg   sync.WaitGroup // the workers' goroutines, and the watchdog's
	stop chan struct{}  // closed by Close

	surveys sync.Map // the keys are the *survey of each EachFree in progress

	mu  sync.RWMutex // guards own, and is held to close stop
	own map[string]*Worker
}

// defaultIdle is the value of Options.IdleTimeout when it is not set.
const defaultIdle = 10 * time.Minute

// NewWorkers starts the workers. Close stops them.
func NewWorkers(opt Options) *Workers {
	n := max(opt.Workers, 1)
	if opt.Dispatch != Sharded {
		n = 1
	}

	opt.IdleTimeout = cmp.Or(opt.IdleTimeout, defaultIdle)
	ws := &Workers{opt: opt, own: map[string]*Worker{}, stop: make(chan struct{})}
	for range n {
		ws.workers = append(ws.workers, ws.newWorker(actor.NewMailbox[item]()))
	}
	for _, w := range ws.workers {
		ws.wg.Go(func() { ws.supervise(w) })
	}

	ws.wg.Go(func() { new(watchdog).watch(ws) })
	return ws
}

// workerIDs counts the workers of this process.
var workerIDs atomic.Uint64

func (ws *Workers) newWorker(box *actor.Mailbox[item]) *Worker {
	w := &Worker{all: ws, id: workerIDs.Add(1), box: box, slots: map[string]*slot{}, loads: map[string]*[]item{},
		fallen: map[string]*actor.Quarantine{}}
	w.claims.rest()
	if ws.opt.Local != nil {
		w.Local = ws.opt.Local()
	}
	return w
}

// Close lets the workers handle the messages that wait, and then stops them. Entities are not told: whatever must not be lost is already on
// another node or in the store.
func (ws *Workers) Close() {
	ws.mu.Lock()
	if !wait.IsClosed(ws.stop) {
		close(ws.stop)
	}
	ws.mu.Unlock()
	for _, w := range ws.all() {
		w.box.Close()
	}
	ws.wg.Wait()
}

// Post copies e into the mailbox of its entity's worker. e.Part must be the partition of e.Key. The error is actor.ErrFull or
// actor.ErrClosed.
func (ws *Workers) Post(e *envelope.Envelope) error {
	b := bufs.Get().(*buf)
	b.bytes = append(append(slices.Grow(b.bytes[:0], len(e.Payload)+len(e.Key)), e.Payload...), e.Key...)
	it := item{env: *e, buf: b}
	Pause(&it.env)
	it.env.Payload = b.bytes[:len(e.Payload):len(e.Payload)]
	it.env.Key = unsafe.String(unsafe.SliceData(b.bytes[len(e.Payload):]), len(e.Key))

	err := ws.put(e.Key, e.Partition, func(w *Worker) error {
		if w.refusing.Load() && awaited(e.Kind) {
			return actor.ErrFull
		}
		if e.Kind == envelope.Resume {
			// All members of a dead gateway resume at once. Each counts for its player, so that they do not fill the room's share.
			return w.box.Put(it, xxhash.Sum64String(e.From))
		}
		return w.box.Put(it, xxhash.Sum64String(e.Key))
	})
	if err != nil {
		putBuf(b)
	}
	return err
}

// put calls give with the worker of a key. A PerPlayer worker may just have stopped because its entity was idle; then a new one is started.
func (ws *Workers) put(key string, part uint16, give func(w *Worker) error) error {
	if ws.opt.Dispatch != PerPlayer {
		return give(ws.workers[int(part)%len(ws.workers)])
	}

	for {
		w := ws.ownWorker(key)
		if w == nil {
			return actor.ErrClosed
		}
		if err := give(w); !errors.Is(err, actor.ErrClosed) || wait.IsClosed(ws.stop) {
			return err
		}
	}
}

// ownWorker returns the worker of a key, and starts it if there is none. After Close it returns nil instead.
func (ws *Workers) ownWorker(key string) *Worker {
	ws.mu.RLock()
	w := ws.own[key]
	ws.mu.RUnlock()

	if w != nil {
		return w
	}

	ws.mu.Lock()
	defer ws.mu.Unlock()

	w = ws.own[key]
	if w == nil && !wait.IsClosed(ws.stop) {
		w = ws.newWorker(actor.NewPrivateMailbox[item]())
		w.ownKey = strings.Clone(key)
		ws.own[w.ownKey] = w
		ws.wg.Go(func() { ws.supervise(w) })
	}
	return w
}

// retire stops a PerPlayer worker whose entity has left memory. It returns false when a message arrived in the meantime.
func (ws *Workers) retire(w *Worker) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if wait.IsClosed(ws.stop) || !w.box.CloseEmpty() {
		return false
	}
	delete(ws.own, w.ownKey)
	return true
}

// Len returns the number of numbered workers. Workers of a single entity have no number.
func (ws *Workers) Len() int { return len(ws.workers) }

// Entities returns how many entities are in memory, and how many messages wait for them.
func (ws *Workers) Entities() (entities, waiting int) {
	for _, w := range ws.all() {
		entities += int(w.count.Load())
		waiting += w.box.Len()
	}
	return entities, waiting
}

// item is a message (which is paused, see Pause) or a function. An item that has neither is skipped.
type item struct {
	env envelope.Envelope
	buf *buf // memory of the message; nil: already freed
	fn  func(w *Worker)
}

func (it *item) free() {
	if it.buf != nil {
		putBuf(it.buf)
		it.buf = nil
	}
}

// buf is the pooled memory of one mailbox item.
type buf struct{ bytes []byte }

var bufs = sync.Pool{New: func() any { return &buf{bytes: make([]byte, 0, 512)} }}

// maxPooled is the largest buffer that returns to the pool, in bytes. A single large message must not stay in memory for ever.
const maxPooled = 64 << 10

func putBuf(b *buf) {
	if cap(b.bytes) <= maxPooled {
		bufs.Put(b)
	}
}
