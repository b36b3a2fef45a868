package relay

import (
	"sync"
	"sync/atomic"

	"gamed/internal/envelope"
	"gamed/protocol"
)

// A state comes from the player's owner, so it has no order with the rooms' messages in a relay's mailbox. It has to wait for them only if
// the socket already gets its topic's pushes. Otherwise it goes ahead: all that the player's entity sends later waits for it, so a busy chat
// would delay a show on another relay.

// pendingState is a state that waits for its relay.
type pendingState struct {
	state   *envelope.Envelope // nil once it has been handled
	isFirst bool
	done    func()
}

func (p *pendingState) isDone() bool { return p.state == nil }

// expressLane holds the first states of sockets, which a relay tries between any two items of its mailbox. They are in the mailbox too.
type expressLane struct {
	hasStates atomic.Bool
	mu        sync.Mutex
	states    []*pendingState
}

func (l *expressLane) add(p *pendingState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.states = append(l.states, p)
	l.hasStates.Store(true)
}

func (l *expressLane) take() (states []*pendingState) {
	if !l.hasStates.Load() {
		return nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	states, l.states = l.states, nil
	l.hasStates.Store(false)
	return states
}

// InsertState writes the push "state" at its place in a connection's stream, and then calls done on the relay's goroutine. isFirst says
// that the client waits for it; otherwise it is written only if the stream is held back for it. state must not change until done is called.
func (rs *Relays) InsertState(state *envelope.Envelope, isFirst bool, done func()) {
	p := &pendingState{state: state, isFirst: isFirst, done: done}
	it := relayItem{state: p}
	it.env.Topic = state.Topic
	i := rs.indexOf(state.Topic)
	if isFirst {
		rs.lanes[i].add(p)
	}
	_ = rs.mailboxes[i].PutAlways(it) // if the mailbox is closed, the connections are closed too
}

// insertExpressStates writes the states of the express lane whose streams have not begun.
func (r *relayWorker) insertExpressStates() {
	for _, p := range r.lane.take() {
		if p.isDone() {
			continue
		}
		if sub := r.subscriberOf(p.state.Conn, p.state.Topic); sub == nil || sub.held != nil {
			r.finishState(p)
		}
	}
}

func (r *relayWorker) finishState(p *pendingState) {
	state, done := p.state, p.done
	p.state, p.done = nil, nil
	r.insertState(state, p.isFirst)
	done()
}

func (r *relayWorker) insertState(state *envelope.Envelope, isFirst bool) {
	sub := r.subscriberOf(state.Conn, state.Topic)
	sink := r.relays.lookup(state.Conn)
	isHeld := sub != nil && sub.held != nil
	switch {
	case sink == nil || !isHeld && !isFirst:
	case isHeld && sub.held.isRepair:
		r.finishRepair(sub, state)
	case isHeld || sub == nil: // the stream begins with this state
		sink.Push(state.Payload, nil)
		r.releaseHoldOrRememberOffset(state.Conn, state.Topic, state.Offset)
	default:
		// The client may have later pushes, so it goes back to the state, and resumes from there. That happens when a move of the room loses
		// the Attach with FlagHold. A client can provoke it too, with a join during its resume, so no play clock waits for it.
		r.flushBatch()
		sink.Push(state.Payload, nil)
		sink.Goaway(protocol.CodeUnavailable, "the state of "+state.Topic+" is out of order: resume", 0)
	}
}
