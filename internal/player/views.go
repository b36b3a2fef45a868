package player

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

// A game can synchronize its player part to the client. To the client that looks like a room: it joins the topic, and gets "sync" pushes
// with its view of the state. The session stores the joined topics. Which view the client has is not persisted: whenever a push may have
// been lost, the client gets the full view.

// After a resume all views are sent at once. Together they must fit into the socket's send queue.
const (
	maxOwnViews     = 16
	maxOwnViewBytes = 128 << 10 // for all views together
)

var (
	tooManyViews = part.Failed(protocol.CodeForbidden, -1, "you have joined 16 topics of your own state: leave one first")
	notJoined    = part.Failed(protocol.CodeForbidden, -1, "join first")
	viewJoined   = part.WithOffset(part.EmptyMap.With(delta.Marker, part.PayloadOf(true)), 0)
)

// ownView tracks the client's view of one player part, after the client has joined its topic.
type ownView struct {
	topic   string
	sent    *delta.View // nil: the client needs the whole view
	isDirty bool        // it may differ from sent
}

func (s *session) viewIndex(topic string) int {
	return slices.IndexFunc(s.views, func(v ownView) bool { return v.topic == topic })
}

// hasOwnView reports whether join, leave and sync on pt's topic refer to the player part, pt, instead of a room.
func hasOwnView(pt *entity.Part) bool {
	return pt.Caps.IsSynced && (pt.Game().Room == nil || !hasID(pt.Topic))
}

// handleViewCall handles join, leave or sync for a topic whose player part is synchronized to the client; see hasOwnView.
func (p *Entity) handleViewCall(c *clientCall, topic, event string) {
	s := p.session
	answer := part.Reply{Set: true, Code: protocol.CodeOK}
	if event == joinEvent {
		answer.Payload = viewJoined
	}

	switch i := s.viewIndex(topic); {
	case i >= 0 && event == leaveEvent:
		s.views = slices.Delete(s.views, i, i+1)
		p.dirty |= dirtyViews | dirtyState
	case i >= 0:
		s.views[i] = ownView{topic: topic, isDirty: true}
	case event != joinEvent:
		answer = notJoined
	case len(s.views) >= maxOwnViews:
		answer = tooManyViews
	default:
		s.views = append(s.views, ownView{topic: topic, isDirty: true})
		p.dirty |= dirtyViews | dirtyState
	}
	p.replyAtOnce(c, &answer)
}

func (s *session) markViewDirty(topic string) {
	if s == nil || len(s.views) == 0 {
		return
	}
	if i := s.viewIndex(topic); i >= 0 {
		s.views[i].isDirty = true
	}
}

// scheduleFullViews is called when pushes may have been lost.
func (s *session) scheduleFullViews() {
	for i := range s.views {
		s.views[i].sent = nil
		s.views[i].isDirty = true
	}
}

// sendDueViews runs at the end of each message. If the game fails to compute a view, the client keeps the old one until the next change.
func (p *Entity) sendDueViews(w *shard.Worker) {
	s := p.session
	if s == nil || len(s.views) == 0 || !s.canTakePushes() {
		return
	}
	if left := p.Quarantine.Remaining(w.Now()); left > 0 {
		w.WakeAt(w.Now().Add(left))
		return
	}

	for i := range s.views {
		if view := &s.views[i]; view.isDirty {
			p.sendView(w, view)
			view.isDirty = false
		}
	}
}

func (p *Entity) sendView(w *shard.Worker, view *ownView) {
	pt := p.PartOf(view.topic)
	if pt == nil || !hasOwnView(pt) { // the view is from another version of the game
		return
	}
	if p.HasUnstoredParts() {
		p.chooseBarrier(view.topic)
	}
	if view.sent == nil && !p.Invoke(w, pt, part.Handler{Kind: part.OnUpgrade}, func(c *part.Context) { pt.Player.Upgrade(c) }) {
		return
	}

	var encoded []byte
	p.Begin(w, pt)
	failure := p.Run(w, pt, part.Handler{Kind: part.OnView}, func(c *part.Context) {
		defer host{p}.Undo() // views are read-only
		encoded, _ = pt.Player.AppendSync(nil, c, p.Name())
		c.Again()
	})
	if failure != nil || view.sent != nil && bytes.Equal(view.sent.Bytes, encoded) {
		return
	}

	if err := p.bufferViewDiff(view, &delta.View{Bytes: encoded, Version: delta.VersionOf(encoded)}); err != nil {
		p.deps.OnDeadLetter(actor.DeadLetter{At: w.Now(), Key: p.Key, What: view.topic, Cause: "the game cannot send a view: " + err.Error()})
	}
}

func (p *Entity) bufferViewDiff(view *ownView, current *delta.View) error {
	total := len(current.Bytes)
	for _, other := range p.session.views {
		if other.sent != nil && other.topic != view.topic {
			total += len(other.sent.Bytes)
		}
	}
	if total > maxOwnViewBytes {
		return fmt.Errorf("the player's own views (the results of game.Sync) have %d bytes, the limit is %d: "+
			"sync less, and let the client fetch the rest from a game.Read handler", total, maxOwnViewBytes)
	}

	chunks, err := p.local.differ.Diff(view.sent, current)
	if err != nil {
		return err
	}
	for _, chunk := range chunks {
		p.local.out.frames = wire.AppendPush(p.local.out.frames, view.topic, 0, delta.Event, chunk)
	}
	p.local.out.hasOwnPushes = true
	view.sent = current
	return nil
}

func (p *Entity) putViewsSection(c *state.Change) {
	if p.session == nil || len(p.session.views) == 0 {
		c.Delete(state.ViewsSection)
		return
	}

	b := p.local.Scratch[:0]
	for _, view := range p.session.views {
		b = append(append(b, view.topic...), ' ')
	}
	p.local.Scratch = b
	c.Put(state.ViewsSection, b)
}

func parseViews(section []byte) (views []ownView) {
	for topic := range strings.FieldsSeq(string(section)) {
		views = append(views, ownView{topic: topic, isDirty: true})
	}
	return views
}
