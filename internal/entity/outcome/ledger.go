// Package outcome deduplicates calls between entities. It caches each reply until the caller acknowledges it. It is the receiver's half of
// rule 5 in docs/how-it-works/architecture.md. In this example, the player Ann calls a room:
//
//	room:  Add      caches the outcome, in the same change as the handler's work
//	room:  Find     the call comes again, and gets the same outcome
//	room:  PopDue   → ask-ack   a second later, the room asks Ann to acknowledge all her outcomes
//	ann:            → ack       the outcomes that she and her replicas have. If one is durable, her store has them too
//	room:  Forget   drops the acknowledged outcomes
//
// A ledger never evicts by age or count. When it is full, it rejects further calls. It is a pure state machine.
package outcome

import (
	"container/heap"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
)

// Name identifies a call among those of one caller.
type Name struct {
	Session string // of a client's call; "" for the call of a part
	Ref     uint64
}

// NameOf returns the name of a Call.
func NameOf(call *envelope.Envelope) Name {
	if call.Flags.Has(envelope.FlagClient) {
		return Name{call.Session, call.Ref}
	}
	return Name{Ref: call.Ref}
}

// Phase is the progress of a recorded call.
type Phase uint8

// The phases. Their numbers are persisted.
const (
	Done    Phase = iota // Answer is its outcome
	Running              // its reply is deferred
	Joined               // a join. Its reply may be long, so Answer has only the stream offset; a member can get the state again
)

// Note is a ledger's record of one call.
type Note struct {
	Name
	Fingerprint uint64 // a hash of the call, to tell a retry from a different call; 0: not known
	Phase       Phase
	IsDurable   bool
	Answer      part.Reply
	Attempt     uint64 // Running: the caller's last attempt, which gets the reply

	deferral Deferral
}

func (n *Note) sizeInBytes() int { return len(n.Answer.Payload) + len(n.Answer.Text) }

// caller holds the cached outcomes of the calls from one entity.
type caller struct {
	key        string
	notes      []*Note // oldest first
	bytes      int
	sinceAsked int          // notes added since the caller was last asked for an acknowledgement
	timer      resend.Timer // when to ask the caller
	dueAt      time.Time    // the timer's deadline, or an earlier one of a deferred call
	heapIndex  int
}

// Ledger holds the call records of one entity. The zero value is empty, and the read-only methods accept nil. It belongs to one goroutine.
type Ledger struct {
	callers map[string]*caller
	due     callerHeap
	count   int
	bytes   int
}

// Bounds. They are checked before a call is executed, so one call may exceed them.
const (
	maxBytesPerCaller = 1 << 20
	MaxNotes          = 1 << 17
	maxBytes          = 16 << 20
)

// MaxPerCaller limits the cached replies for one caller.
var MaxPerCaller = knob.New("outcome: replies for one caller", 1024, 4)

// AskDelay is the time after which a caller is asked to acknowledge its cached replies.
const AskDelay = time.Second

// askEvery is the number of new calls after which their caller is asked at once.
var askEvery = knob.New("outcome: calls before the caller is asked", 64, 2)

// Len returns the number of recorded calls.
func (l *Ledger) Len() int {
	if l == nil {
		return 0
	}
	return l.count
}

// IsFullFor reports whether a new call of this caller has to be rejected.
func (l *Ledger) IsFullFor(callerKey string) bool {
	if l == nil {
		return false
	}
	c := l.callers[callerKey]
	isCallerFull := c != nil && (MaxPerCaller.IsReached(len(c.notes)) || c.bytes >= maxBytesPerCaller)
	return isCallerFull || l.count >= MaxNotes || l.bytes >= maxBytes
}

// Find returns the record of a call, or nil.
func (l *Ledger) Find(callerKey string, name Name) *Note {
	if l == nil || l.callers[callerKey] == nil {
		return nil
	}
	for _, n := range l.callers[callerKey].notes {
		if n.Ref == name.Ref && n.Session == name.Session {
			return n
		}
	}
	return nil
}

// LastRef returns the ref of a session's latest recorded call, or 0.
func (l *Ledger) LastRef(callerKey, session string) (ref uint64) {
	if l == nil || l.callers[callerKey] == nil {
		return 0
	}
	for _, n := range l.callers[callerKey].notes {
		if n.Session == session {
			ref = n.Ref
		}
	}
	return ref
}

// Add records a call, and replaces an earlier record with the same Name. It copies the reply.
func (l *Ledger) Add(change *state.Change, now time.Time, callerKey string, note Note) {
	if l.Find(callerKey, note.Name) != nil {
		l.removeNotes(change, l.callers[callerKey], func(n *Note) bool { return n.Name == note.Name })
	}
	note.Answer.Payload = note.Answer.Payload.Clone()
	l.insertNote(now, callerKey, &note)
	putSection(change, callerKey, &note)
}

func (l *Ledger) insertNote(now time.Time, callerKey string, note *Note) {
	c := l.callers[callerKey]
	if c == nil {
		c = &caller{key: strings.Clone(callerKey)}
		c.dueAt = now.Add(AskDelay)
		if l.callers == nil {
			l.callers = map[string]*caller{}
		}
		l.callers[c.key] = c
		heap.Push(&l.due, c)
	}

	if note.Phase == Running {
		note.deferral = NewDeferral(now)
	}
	c.notes = append(c.notes, note)
	c.bytes += note.sizeInBytes()
	c.sinceAsked++
	l.count++
	l.bytes += note.sizeInBytes()

	dueAt := now.Add(AskDelay)
	if askEvery.IsReached(c.sinceAsked) || c.bytes >= maxBytesPerCaller/4 {
		dueAt = now
	}
	c.timer.SetIfEarlier(dueAt)
	if dueAt.Before(c.dueAt) {
		c.dueAt = dueAt
		heap.Fix(&l.due, c.heapIndex)
	}
}

// Forget drops the outcomes that a caller has acknowledged. A call that is still running stays.
func (l *Ledger) Forget(change *state.Change, callerKey string, ack *Ack) {
	if l == nil || l.callers[callerKey] == nil {
		return
	}

	c := l.callers[callerKey]
	c.timer.ResetBackoff()
	slices.Sort(ack.Refs)
	l.removeNotes(change, c, func(n *Note) bool {
		_, isNamed := slices.BinarySearch(ack.Refs, n.Ref)
		return isNamed && n.Session == ack.Session && n.Phase != Running
	})
}

// Remove drops a note that Find has returned, so that a retry of its call is executed again.
func (l *Ledger) Remove(change *state.Change, callerKey string, note *Note) {
	l.removeNotes(change, l.callers[callerKey], func(n *Note) bool { return n == note })
}

func (l *Ledger) removeNotes(change *state.Change, c *caller, matches func(*Note) bool) {
	c.notes = slices.DeleteFunc(c.notes, func(n *Note) bool {
		if !matches(n) {
			return false
		}
		change.Delete(sectionName(c.key, n.Name))
		c.bytes -= n.sizeInBytes()
		l.bytes -= n.sizeInBytes()
		l.count--
		return true
	})

	if len(c.notes) == 0 {
		delete(l.callers, c.key)
		heap.Remove(&l.due, c.heapIndex)
	}
}

// Next returns the time at which PopDue next has a caller to return; ok is false if the ledger is empty.
func (l *Ledger) Next() (at time.Time, ok bool) {
	if l.Len() == 0 {
		return at, false
	}
	return l.due[0].dueAt, true
}

// Due is the work that is due for one caller: requests to acknowledge its cached replies, and its deferred calls that have timed out.
type Due struct {
	Caller     string   // its key
	Questions  []AskAck // one for each session. Receiver is not set
	Unanswered []Name   // deferred calls that have timed out. They have to be given an outcome
}

// PopDue returns the work for the next caller whose timer has expired, and restarts that timer. isWorking means that the entity waits for
// something that may bring a deferred reply; see Deferral.Extend.
func (l *Ledger) PopDue(now time.Time, isWorking bool, sender resend.Sender) (due Due, ok bool) {
	if at, hasNotes := l.Next(); !hasNotes || at.After(now) {
		return due, false
	}

	c := l.due[0]
	due.Caller = c.key
	path := sender.ToEntity(envelope.AskAck, c.key)
	isAskDue := c.timer.IsDue(now, path)
	if isAskDue {
		c.sinceAsked = 0
		c.timer.Sent(now, resend.Background, path)
	}

	c.dueAt = c.timer.Deadline()
	for _, n := range c.notes {
		switch {
		case n.Phase != Running:
			if isAskDue {
				due.addQuestion(n)
			}
		case !n.deferral.Extend(now, isWorking):
			due.Unanswered = append(due.Unanswered, n.Name)
		case n.deferral.Until.Before(c.dueAt):
			c.dueAt = n.deferral.Until
		}
	}

	heap.Fix(&l.due, 0)
	return due, true
}

func (d *Due) addQuestion(n *Note) {
	i := slices.IndexFunc(d.Questions, func(q AskAck) bool { return q.Session == n.Session })
	if i < 0 {
		i = len(d.Questions)
		d.Questions = append(d.Questions, AskAck{Session: n.Session})
	}
	q := &d.Questions[i]
	q.Refs = append(q.Refs, n.Ref)
	q.IsDurable = q.IsDurable || n.IsDurable
}

// callerHeap implements heap.Interface. The caller that is due first is on top.
type callerHeap []*caller

func (h callerHeap) Len() int           { return len(h) }
func (h callerHeap) Less(i, j int) bool { return h[i].dueAt.Before(h[j].dueAt) }

func (h callerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex = i
	h[j].heapIndex = j
}

func (h *callerHeap) Push(x any) {
	c := x.(*caller)
	c.heapIndex = len(*h)
	*h = append(*h, c)
}

func (h *callerHeap) Pop() any {
	last := len(*h) - 1
	c := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return c
}
