package branch

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// replicateHandlerEffects makes a log entry of what the game's handler did. The effects from firstEffect on are the handler's.
func (r *Room) replicateHandlerEffects(c *part.Context, firstEffect int) {
	out := c.Outcome()
	var entry logEntry
	if out.Changed {
		r.Game = r.inner.Snapshot(nil)
		entry.State = r.Game
	}

	own := slices.DeleteFunc(out.Effects[firstEffect:], func(e part.Effect) bool { return r.addEffectToEntry(c, &entry, &e) })
	out.Effects = out.Effects[:firstEffect+len(own)]
	if out.Changed || len(entry.Steps) > 0 || entry.IsLast {
		r.appendLogEntry(c, entry)
	}
}

// addEffectToEntry adds an effect to a log entry. It returns false if the lead must carry the effect out itself.
func (r *Room) addEffectToEntry(c *part.Context, entry *logEntry, e *part.Effect) (isForFollowers bool) {
	var s step
	switch cluster, _ := c.Cluster.Island(); {
	case e.Kind == part.EffectBroadcast || e.Kind == part.EffectSend:
		mustFitInFrame(r.location, e)
		s.Push = &push{Event: e.Event, Payload: e.Payload}
		if e.Kind == part.EffectSend {
			s.Push.Options = &pushOptions{Player: e.Address.Player, Group: e.Group, Except: e.Name, Class: e.Class, Key: e.Key}
		} else {
			s.Push.Class = e.Class
		}
	case e.Kind == part.EffectStanding:
		s.IsStanding = true
		s.IsQuiet = e.IsQuiet
		r.StandingAt = c.At.UnixNano()
	case e.Kind == part.EffectClose:
		r.ClosingSince = cmp.Or(r.ClosingSince, c.At.UnixNano())
		entry.IsLast = true
		return true
	case e.Kind == part.EffectMirror:
		mustFitInFrame(r.location, e)
		s.Share = e.Payload
	case e.Kind == part.EffectCollect || e.Kind == part.EffectOpenRound || e.Kind == part.EffectShortenRound:
		r.addRoundStepToEntry(c, entry, e)
		return e.Kind == part.EffectCollect // the lead runs the round's countdown too, so that the game can show it
	case e.Island != "" && e.Island != cluster:
		s.Call = &islandCall{ID: newID(c), Island: e.Island, To: e.Address, Event: e.Event, Payload: e.Payload}
		r.PendingCalls[s.Call.ID] = pendingIslandCall{Tag: []byte(e.Name), Until: c.At.Add(islandCallTimeout)}
	default:
		return false
	}

	entry.Steps = append(entry.Steps, s)
	return true
}

// addRoundStepToEntry begins the sum of a round, or shortens a round whose sum has begun.
func (r *Room) addRoundStepToEntry(c *part.Context, entry *logEntry, e *part.Effect) {
	request := new(newSumRequest(part.FinalTally(e.Name)))
	if e.Kind == part.EffectCollect {
		*request = newSumRequest(*e.Tally)
	}

	switch _, isRunning := c.Entries.Get(pendingSumsTable, request.pendingSumKey()); {
	case !isRunning && e.Kind != part.EffectShortenRound:
		request.ID = newID(c)
		request.OpenFor = e.After
		r.beginTallySum(c, *request)
		entry.Steps = append(entry.Steps, step{Count: request})
	case e.Kind == part.EffectOpenRound: // the lead has no countdown any more, but the branches are still counting
		panic(part.UsedRoundError(request.Round))
	case isRunning && !request.IsPeek:
		length := &roundLength{Round: request.Round, OpenFor: e.After}
		r.shortenRound(c, length)
		entry.Steps = append(entry.Steps, step{Shorten: length})
	}
}

// mustFitInFrame fails the game's handler in the lead if its push is too large for a branch to send. Otherwise the branches would be stuck
// at that log entry.
func mustFitInFrame(location Location, e *part.Effect) {
	if err := wire.CheckPayload(e.Payload, len(location.branchTopic(Max))+len(e.Event)); err != nil {
		panic(fmt.Sprintf("game: cannot send %q (%d bytes): %v", e.Event, len(e.Payload), err))
	}
}

// appendLogEntry adds a log entry to the log that this room's followers read. The room is the lead, or the head of an island.
func (r *Room) appendLogEntry(c *part.Context, entry logEntry) {
	if r.isLeadOfRoomTree() {
		r.SentMembers = r.countSubtreeMembers(c)
		r.TotalMembers = r.SentMembers
		r.LeadRounds = listOpenRounds(c)
	}

	for _, s := range entry.Steps {
		if len(s.Share) > 0 {
			saveToTable(c, lastTable, "share", s.Share)
		}
	}

	entry.StandingAt = r.StandingAt
	entry.Members = r.TotalMembers
	entry.LeadRounds = r.LeadRounds
	entry.ClockOffset = r.ClockOffset
	older := len(r.EntryLog.IDs)
	r.EntryLog.appendMessage(c, encode(&entry))
	surplus := len(r.EntryLog.IDs) - maxChunks.Clamp(len(r.EntryLog.IDs))
	r.EntryLog.dropOldestChunks(c, min(surplus, older))
	c.Changed()
}

// ensureSnapshotEntry makes the log end with a snapshot. It returns the position before it, where a follower continues after a gap.
func (r *Room) ensureSnapshotEntry(c *part.Context) (positionBefore int64) {
	_, hasBeginning := r.EntryLog.countChunksUpTo(r.SnapshotRange[0])
	if !hasBeginning || r.SnapshotRange[1] != r.EntryLog.endPosition() || len(r.EntryLog.IDs) == 0 {
		entry := logEntry{IsSnapshot: true, IsLast: r.isClosing(), State: r.inner.Snapshot(nil)}
		if value, ok := loadFromTable[[]byte](c, lastTable, "share"); ok {
			entry.Steps = []step{{Share: value}}
		}
		eachPendingSum(c, func(n *pendingSum) {
			if n.Request.OpenFor > 0 { // the members get the state next, and it must have the open round
				entry.Steps = append(entry.Steps, step{Count: &n.Request})
			}
		})
		before := r.EntryLog.endPosition()
		r.appendLogEntry(c, entry)
		r.SnapshotRange = [2]int64{before, r.EntryLog.endPosition()}
	}
	return r.SnapshotRange[0]
}

// applyEntryFromParent applies a log entry on a follower.
//
// Whenever the lead publishes a crowd.Standing, the follower sets the game's clock to the lead's time of that publication. In a cluster
// that gets a question 5 s late, the game's clock is then 5 s behind the lead's. So a player who joins there gets the same time for the
// question as the others in that cluster, and no two clocks need to agree.
func (r *Room) applyEntryFromParent(c *part.Context, entry logEntry) error {
	if entry.IsSnapshot && !r.HasGap {
		return nil
	}

	if r.Origin != 0 && slices.ContainsFunc(entry.Steps, func(s step) bool { return s.StandingV1 != nil }) {
		return codedError{protocol.CodeUnavailable, "the hub runs gamed 0.1, which cannot lead this island: upgrade the hub, and use a new topic"}
	}

	if len(entry.State) > 0 {
		if err := r.restoreGameState(entry.State); err != nil {
			return codedError{protocol.CodeUnavailable, "this version of the game cannot read the lead's state: " + err.Error()}
		}
		r.Upgrade(c)
		if err := r.checkPrizeOfBridge(c); err != nil {
			return err
		}
	}

	for _, s := range entry.Steps {
		if len(s.Share) > 0 {
			c.StoreMirrored(s.Share)
		}
	}

	r.LeadRounds = entry.LeadRounds
	r.dropSettledSum(c)
	r.TotalMembers = entry.Members
	if entry.StandingAt != r.StandingAt {
		r.StandingAt = entry.StandingAt
		r.Lag = c.At.Sub(time.Unix(0, entry.StandingAt))
	}
	if r.StandingAt == 0 {
		r.Lag = 0
	}

	r.HasGap = false
	if r.location.isBranch() {
		r.ClockOffset = entry.ClockOffset
		r.executeLogEntryEffects(c, entry)
	} else {
		r.forwardEntryToBranches(c, entry)
	}
	return nil
}

// forwardEntryToBranches runs in the head of an island. It adds an entry to the log that the branches read, and starts the entry's calls
// and sums that are for this cluster.
func (r *Room) forwardEntryToBranches(c *part.Context, entry logEntry) {
	cluster, _ := c.Cluster.Island()
	r.recordPayout(c, r.LastPayout())
	hadSteps := len(entry.Steps) > 0
	entry.Steps = slices.DeleteFunc(entry.Steps, func(s step) bool {
		if call := s.Call; call != nil && call.Island == cluster {
			c.Ask(call.To, call.Event, part.Payload(call.Payload), islandCallTag+" "+strconv.FormatInt(call.ID, 10))
		}
		if s.Shorten != nil {
			r.shortenRound(c, s.Shorten)
		}
		return s.Call != nil || s.Count != nil && !r.handleSumRequest(c, cluster, s.Count)
	})

	if entry.IsLast {
		r.ClosingSince = c.At.UnixNano()
	}
	if hadSteps && len(entry.Steps)+len(entry.State) == 0 { // nothing is left for the branches, as with a request for a page of an export
		return
	}

	if entry.IsSnapshot { // the branches have the gap too. They notice it when the log does not have their position
		r.EntryLog.dropOldestChunks(c, len(r.EntryLog.IDs))
		r.EntryLog.Start = newID(c)
		c.Entries.Delete(lastTable, "share")
	}

	r.appendLogEntry(c, entry)
	if entry.IsSnapshot {
		r.SnapshotRange = [2]int64{r.EntryLog.Start, r.EntryLog.endPosition()}
	}
}

// executeLogEntryEffects applies the effects of a handler that ran in the lead to the members of this branch.
func (r *Room) executeLogEntryEffects(c *part.Context, entry logEntry) {
	c.ExpireAfter(followerExpiry)
	for _, s := range entry.Steps {
		switch {
		case s.Push != nil && s.Push.Options != nil:
			to := s.Push.Options
			c.Outcome().Effects = append(c.Outcome().Effects, part.Effect{Kind: part.EffectSend, Event: s.Push.Event, Payload: s.Push.Payload,
				Address: part.Address{Player: to.Player}, Group: to.Group, Name: to.Except, Class: to.Class, Key: to.Key})
		case s.Push != nil: // the push may be late, so the game updates it as for a reconnecting member
			c.PushToStream(s.Push.Event, r.OnReplay(c, c.StreamOffset(), s.Push.Event, s.Push.Payload), s.Push.Class)
		case s.IsStanding: // only this branch knows when its round opened, on its players' clock
			c.PublishStanding(r.Standing(c), s.IsQuiet)
		case s.Shorten != nil:
			r.shortenRound(c, s.Shorten)
		case s.Count != nil:
			r.handleSumRequest(c, c.Me.Topic, s.Count)
		}
	}

	if entry.IsSnapshot && r.innerCaps.HasStanding {
		c.PublishStanding(r.Standing(c), false)
	}
	if entry.IsSnapshot {
		c.SkipPushes()
	}
}

// rejectRoomWideChangesOnFollower rolls back a follower's handler that affected more than its own members. The next log entry would
// overwrite what it changed.
func (r *Room) rejectRoomWideChangesOnFollower(c *part.Context, firstEffect int) {
	out := c.Outcome()
	if out.Changed || c.Entries.HasEdits() || slices.ContainsFunc(out.Effects[firstEffect:], affectsWholeRoom) {
		failHandler(c, "only the lead can change a room with branches: call "+r.location.Lead+" on the hub")
	}
}

func affectsWholeRoom(e part.Effect) bool {
	isMembers := slices.Contains([]part.EffectKind{part.EffectJoined, part.EffectLeft, part.EffectGroup, part.EffectSeat}, e.Kind)
	return !isMembers && (e.Kind != part.EffectSend || e.Address.Player == "")
}

// islandCallTimeout is the timeout of a request to another cluster. The bridge that relays it may be gone for good.
const islandCallTimeout = 5 * time.Second
