package room

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
)

// Restore implements shard.Entity: the room continues on this node, from a replica, from the store, or from the entity that it replaces.
func (r *Entity) Restore(w *shard.Worker, sections state.Sections) {
	r.beginMessage()
	if r.game == nil {
		r.game = entity.NewPlaceholderPart(r.topic, true)
	}
	if snap := sections[state.RoomPartSection]; snap != nil {
		r.RestorePart(r.game, snap)
	}

	r.incarnation.load(sections)
	r.stream.Load(sections)
	r.changedAt = w.Now()
	if n := r.entries.Load(sections); n > 0 {
		r.deps.Log.Error("dropped corrupt table entries during restore", "key", r.Key, "entries", n)
	}

	marked := r.restoreMembers(sections)
	for _, player := range r.removals.load(w.Now(), sections) {
		r.deps.Log.Error("dropped a corrupt removal during restore", "key", r.Key, "player", player)
	}

	r.standing.load(sections)
	r.restoreClock(w, sections[state.ClockSection])
	r.collector.load(w, sections[state.RoundsSection])
	r.Load(w, sections)

	r.jumpAfterStart(w)
	for _, m := range marked {
		r.putMemberSection(m)
	}
	r.rollCall.restartQueries(w.Now(), r.deps.Replica.Router.Table().Has)
	r.sendToRelays(new(r.relayMessageBuilderAfterFlush().Position(r.stream.Offset()))) // relays that are behind ask for the rest
	r.rollCall.send(func(envelope.NodeID) bool { return true })
	r.views.hasChanged = r.views.isSynced
	r.receipts.takeOver()

	if r.members.Len() > 0 || r.standing.number != 0 {
		r.Invoke(w, r.game, part.Handler{Kind: part.OnUpgrade}, func(c *part.Context) { r.game.Room.Upgrade(c) })
	}
	r.collector.closed.announce(r.clusterTime(w), r)
	r.standing.resend(w)
	r.collector.retry(w, true)
	if r.stream.Offset() > 0 {
		r.restorePoint = &restorePoint{r.stream.Offset(), w.Now()}
		r.positionTimer.SetIfEarlier(w.Now().Add(positionDelay))
	}
	r.finishMessage(w)
}

// restorePoint is the position of the stream when the room was restored.
type restorePoint struct {
	offset uint64
	at     time.Time
}

// A restored room is busy if it fills a quarter of its history within busyAfterRestoreWindow.
const busyAfterRestoreWindow = 2 * time.Second

// resendPushesIfBusyAfterRestore sends the room's recent pushes (its history) once to the relays on all its members' nodes, if the room is
// busy right after it was restored.
//
// The last pushes of the old owner may never have left it. A relay notices that and requests them. But if a hundred members retry their
// open calls, the new pushes displace the missed ones from the history before the request arrives, and all members on that node would have
// to reconnect.
func (r *Entity) resendPushesIfBusyAfterRestore(w *shard.Worker) {
	if r.restorePoint == nil || w.Now().Sub(r.restorePoint.at) > busyAfterRestoreWindow {
		r.restorePoint = nil
		return
	}

	frames, _ := r.stream.Since(r.restorePoint.offset)
	if len(frames) < stream.MaxPushes.Value()/4 && totalBytes(frames) < stream.MaxBytes/4 {
		return
	}

	r.restorePoint = nil
	for n := range r.socketsByGateway.Keys() {
		r.resendPushesToRelay(w, n, r.stream.First()-1)
	}
}

// restoreMembers loads the members. Their relays are still there, and continue from where they are. It returns the members whose
// records have a detach point of 0.5.0. Those make the stream jump, and must be recorded again so that it jumps only once.
func (r *Entity) restoreMembers(sections state.Sections) (marked []*member) {
	r.members.resetPerMessageState(nil)
	list := make([]*member, 0, len(sections))
	// The nodes stay in their order, because the records on the copies refer to their indexes.
	r.members.nodes, r.members.historyTerm = parseNodes(sections[state.GatewaysSection])

	for name, b := range sched.Range(sections) {
		if player, ok := strings.CutPrefix(name, state.MemberPrefix); ok {
			m, hasDetachPoint, good := parseMember(player, b, r.members.nodes)
			if !good {
				r.deps.Log.Error("dropped a corrupt member during restore", "key", r.Key, "player", player)
				continue
			}
			m.size = len(name) + len(b)
			list = append(list, m)
			if hasDetachPoint {
				marked = append(marked, m)
			}
		}
	}

	slices.SortFunc(list, func(a, b *member) int { return cmp.Compare(a.seq, b.seq) })
	r.members.byName = make(map[string]*member, len(list))
	r.members.order = make([]*member, 0, len(list))
	for _, m := range list {
		r.members.add(m)
		if m.conn != 0 {
			r.markAttached(m)
		}
	}

	if len(marked) > 0 {
		r.members.historyTerm-- // the stream has not jumped for that start
	}
	return marked
}

// OnTableChanged implements shard.Entity: the table has changed. Sockets on nodes that are not alive are gone; their members stay, and get
// the stream again when they resume. Messages that were in flight to the old owners of partitions are resent.
func (r *Entity) OnTableChanged(w *shard.Worker, alive func(envelope.NodeID) bool) (isAtRest bool) {
	r.beginMessage()
	hasLostSockets := r.dropSocketsExceptOn(w, alive)
	r.TableChanged(w)
	r.applyTableToClock(w)
	if hasLostSockets {
		r.announceConnections(w)
	}
	r.collector.closed.announce(r.clusterTime(w), r)
	r.rollCall.handleTable(w.Now(), alive)
	r.standing.resend(w)
	r.collector.retry(w, true)

	r.finishMessage(w)
	return false // its members may have moved
}

// dropSocketsExceptOn forgets the sockets of all gateways that are not kept, and reports whether there were any.
func (r *Entity) dropSocketsExceptOn(w *shard.Worker, isKept func(envelope.NodeID) bool) (hasLostSockets bool) {
	// No other node has the table of one that is cut off. Without a change, its state would pass for the majority's version afterwards.
	mustRecord := r.deps.Replica.Router.Table().IsCutOff
	for n := range r.socketsByGateway.Keys() {
		if isKept(n) {
			continue
		}
		hasLostSockets = true
		r.socketsByGateway.Delete(n)
		r.receipts.forget(n)
		for _, m := range sched.Range(r.members.byName) {
			if m.isAttached && m.node == n {
				r.awaitMemberOfLostGateway(w, m)
				m.isAttached = false
				m.view = nil
				m.transfer = nil
				m.conn = 0
				if mustRecord {
					r.putMemberSection(m)
				}
			}
		}
	}
	return hasLostSockets
}

// jumpAfterStart makes the stream jump if the room's partition has started from the store since the room last ran. The relays close the
// members' sockets, and the play clock waits until they have resumed and got the room's state.
func (r *Entity) jumpAfterStart(w *shard.Worker) {
	hasHadMembers := len(r.members.nodes) > 0
	if !hasHadMembers || r.members.historyTerm == r.HistoryTerm() {
		return
	}

	r.stream.Jump(&r.local.Change, r.members.historyTerm, r.HistoryTerm())
	r.putGatewaysSection()
	for _, m := range r.members.order {
		if m != nil && m.isAttached {
			r.awaitMemberOfLostGateway(w, m)
		}
	}
}
