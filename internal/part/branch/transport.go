package branch

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/base/timing"
	"gamed/internal/part"
	"gamed/protocol"
)

// This file transports the logs (chunkLog) through which the rooms that share one large game exchange messages. Within a cluster, the room
// that writes a log calls the room that reads it. Between clusters, a bridge fetches batches from the writer, and passes them to the
// reader.

// sendBatchToPeer sends a room of this cluster the chunks that it is missing. Only one call is in flight at a time.
//
// A power cut may roll back only one of two rooms. A branch that has nothing new to report would not notice, and its parent would keep a
// wrong number of members. So a branch learns its parent's position from each batch, as a head does from each call of a bridge. Members
// keep the parent's play clock running, so a silent branch that has some gets an empty batch.
func (r *Room) sendBatchToPeer(c *part.Context, topic string, p *peer) {
	needsPoll := p.Members > 0 && p.isSilent(c.At)
	if p.Acked == r.outgoingLogForPeer(topic).endPosition() && !needsPoll || p.NextCall.After(c.At) {
		return
	}

	b := r.nextBatchFor(c, topic, logPosition{After: p.Acked})
	if !r.location.isBranch() {
		b.Received = &p.Received
	}
	p.NextCall = c.At.Add(2 * part.AskTimeout)
	c.Ask(part.Address{Topic: topic}, batchEvent, encode(&b), batchEvent+" "+topic)
	c.Changed()
}

// outgoingLogForPeer returns the log that a peer reads: ReportLog for this room's parent, and EntryLog for its followers.
func (r *Room) outgoingLogForPeer(peerName string) *chunkLog {
	if peerName == r.location.Lead {
		return &r.ReportLog
	}
	return &r.EntryLog
}

func (r *Room) nextBatchFor(c *part.Context, peerName string, at logPosition) chunkBatch {
	if peerName != r.location.Lead {
		return r.EntryLog.readBatch(c, at, func() int64 { return r.ensureSnapshotEntry(c) })
	}
	r.ReportLog.dropAckedChunks(c, at.After)
	return r.ReportLog.readBatch(c, at, func() int64 {
		r.SentMembers = -1
		return r.ReportLog.Start
	})
}

// OnReply implements part.Room.
func (r *Room) OnReply(c *part.Context, tag string, status protocol.Code, p part.Payload) {
	switch kind, name, _ := strings.Cut(tag, " "); kind {
	case batchEvent:
		if !c.HasState { // the room has closed meanwhile
			return
		}
		r.handleBatchReply(c, name, status, p)
	case islandCallTag:
		id, _ := strconv.ParseInt(name, 10, 64) // cannot fail: this room has written the tag
		r.queueReportToParent(c, report{Answer: &islandReply{ID: id, Code: status, Payload: p}})
	default:
		r.runGameHandler(c, func() { r.inner.OnReply(c, tag, status, p) })
	}
	r.flushToPeers(c)
}

func (r *Room) handleBatchReply(c *part.Context, peerTopic string, status protocol.Code, answer part.Payload) {
	p := &r.Parent
	if !r.location.isBranch() {
		p = r.ensureFollower(peerTopic)
	}

	c.Changed()
	if status != protocol.CodeUnavailable {
		p.Seen = c.At
	}
	at, err := decode[logPosition](answer)
	if status != protocol.CodeOK || err != nil {
		p.NextCall = c.At.Add(timing.UrgentBackoff.Delay(p.Failures))
		p.Failures++
		r.scheduleRetry(c)
		return
	}

	p.Failures = 0
	p.Acked = at.After
	p.NextCall = c.At
	p.IsExcluded = false // a branch that is back counts in the next sum
	if r.location.isBranch() {
		r.ReportLog.dropAckedChunks(c, at.After)
	}
}

// scheduleRetry sets the one timer of all peers to the end of the earliest backoff.
func (r *Room) scheduleRetry(c *part.Context) {
	var delays []time.Duration
	for _, p := range append(slices.Collect(sched.Values(r.Followers)), &r.Parent) {
		if p.Failures > 0 && p.NextCall.After(c.At) {
			delays = append(delays, p.NextCall.Sub(c.At))
		}
	}
	if len(delays) > 0 {
		c.After(retryTimer, slices.Min(delays))
	}
}

// handleBatchFromPeer checks and applies a batch from a room of this cluster.
func (r *Room) handleBatchFromPeer(c *part.Context, m *part.Message) error {
	from, _ := ParseTopic(m.From.Topic)
	if from.Lead != r.location.Lead || from.isBranch() == r.location.isBranch() {
		return codedError{protocol.CodeForbidden, "only a head and its branches may do this"}
	}
	b, err := decode[chunkBatch](m.Payload)
	if err != nil {
		return err
	}
	if from.isBranch() {
		r.ensureFollower(m.From.Topic).Seen = c.At
	} else if isAllAcked := r.Parent.Acked == r.ReportLog.endPosition(); isAllAcked && b.Received != nil && *b.Received != r.Parent.Acked {
		r.SentMembers = -1
	}
	return r.applyAndAckBatch(c, m.From.Topic, &b, logPosition{})
}

// applyAndAckBatch applies a batch of a peer's log, and replies with the position up to which this room has received that log.
func (r *Room) applyAndAckBatch(c *part.Context, peerName string, b *chunkBatch, at logPosition) (err error) {
	c.Changed()
	p := &r.Parent
	if peerName == r.location.Lead {
		r.HasGap = r.HasGap || b.IsRestart && b.After == p.Received
		err = receiveChunks(c, peerName, p, b, func(entry logEntry) error { return r.applyEntryFromParent(c, entry) })
	} else {
		p = r.ensureFollower(peerName)
		err = receiveChunks(c, peerName, p, b, func(m report) error { return r.handleFollowerReport(c, peerName, m) })
	}

	at.After = p.Received
	c.ReplyPayload(encode(&at))
	return err
}

// Role is the role that the tokens of a bridge must have. A bridge is the process that relays a room's logs between two clusters.
const Role = "bridge"

// The events that a bridge calls to relay logs between two clusters. Each is called on the cluster named beside it. The bridge passes each
// reply on as the payload of the next call: a log position to the log's writer, a batch to its reader. Its first call goes to the island,
// with an empty map.
const (
	bridgePrefix = "bridge_"
	TakeEntries  = bridgePrefix + "take_cues"    // island
	GetEntries   = bridgePrefix + "get_cues"     // hub
	GetReports   = bridgePrefix + "get_reports"  // island
	TakeReports  = bridgePrefix + "take_reports" // hub
)

// isHeartbeat reports whether m is a poll that brings the lead or a branch no news. A bridge's calls to a head do keep that head alive.
func isHeartbeat(m *part.Message) bool {
	if m.Event != TakeReports && m.Event != batchEvent {
		return m.Event == GetEntries
	}
	batch := m.Payload.Fields()
	return !batch.Has("chunks")
}

// waitingBridge is a bridge that is long-polling for the next batch.
type waitingBridge struct {
	To part.Caller
	At logPosition
}

const maxIslands = 64

func (r *Room) handleBridgeCall(c *part.Context, m *part.Message) error {
	if !c.RequireRole(Role, true) {
		return codedError{protocol.CodeForbidden, "only a bridge may do this: make its token with gamed token --role " + Role}
	}

	b, err := decode[chunkBatch](m.Payload)
	if err != nil {
		return err
	}

	cluster, hasQuorum := c.Cluster.Island()
	if !hasQuorum { // each side of a network partition would report a sum
		return codedError{protocol.CodeConflict, "cluster " + cluster + " needs --policy quorum for a room with islands"}
	}

	c.Changed()
	switch m.Event {
	case TakeEntries, GetReports:
		err = r.becomeIslandHead(c)
		b.Island = cluster
		b.Origin = r.Origin
		r.recordPayout(c, r.LastPayout()) // gamed 0.2 stored only the game's state
		b.Payout = new(r.IslandPayout)
	case GetEntries, TakeReports:
		err = cmp.Or(r.checkPrizeOfBridge(c), r.registerIslandCluster(c, b.logPosition, cluster))
		if b.Payout != nil {
			r.recordPayout(c, *b.Payout)
		}
	default:
		err = codedError{protocol.CodeNotFound, "a bridge has no event " + m.Event}
	}

	switch {
	case err != nil:
		return err
	case m.Event == TakeEntries:
		if b.SentAt != 0 {
			r.ClockOffset = c.At.Sub(time.Unix(0, b.SentAt))
		}
		return r.applyAndAckBatch(c, r.location.Lead, &b, b.logPosition)
	case m.Event == TakeReports:
		r.Followers[b.Island].Seen = c.At
		r.Followers[b.Island].IsExcluded = false // an island that is back counts in the next sum
		return r.applyAndAckBatch(c, b.Island, &b, b.logPosition)
	case len(r.Bridges) >= 4*maxIslands:
		return codedError{protocol.CodeBusy, "too many bridges wait"}
	}

	if m.Event == GetEntries {
		r.Followers[b.Island].Polled = b.After
	}
	r.Bridges = append(r.Bridges, waitingBridge{c.Defer(), b.logPosition})
	return nil
}

// checkPrizeOfBridge rejects the call of a bridge if the prize limit of its token is below the room's prize. Messages from other rooms have
// no prize limit.
func (r *Room) checkPrizeOfBridge(c *part.Context) error {
	if prize := r.Prize(); c.Message != nil && prize > c.Message.MaxPrize() {
		return codedError{protocol.CodeForbidden, fmt.Sprintf("the room's prize of %d is more than the %d that the bridge's token allows: "+
			"make one with a higher --max-prize", prize, c.Message.MaxPrize())}
	}
	return nil
}

func (r *Room) becomeIslandHead(c *part.Context) error {
	// Having log entries does not prove that this is a lead: a head that has lost its state acts as a lead, and writes some. So look for
	// game state, or for registered islands.
	if r.isLeadOfRoomTree() && len(r.Game)+len(r.listIslands()) > 0 {
		return codedError{protocol.CodeConflict, "the island has a room of its own under this topic: take another, or swap hub and island"}
	}
	if r.Origin == 0 {
		r.Origin = newID(c)
		r.SentMembers = -1
		c.ExpireAfter(followerExpiry)
	}
	return nil
}

// registerIslandCluster registers an island with the lead. Player parts tell by their cluster's name whether a sum has counted them. So of
// two clusters with one name, the older one gets no more log entries. Otherwise its winners would take shares of a prize that was divided
// without them.
func (r *Room) registerIslandCluster(c *part.Context, from logPosition, hubName string) error {
	conflict := func(format string) error { return codedError{protocol.CodeConflict, fmt.Sprintf(format, from.Island)} }
	known := r.Followers[from.Island]
	switch {
	case !protocol.ValidPlayer(from.Island) || from.Origin <= 0:
		return codedError{protocol.CodeInvalid, "the island is not named"}
	case !r.isLeadOfRoomTree():
		return conflict("the hub of %s is an island itself")
	case from.Island == hubName:
		return conflict("hub and island are both called %s: give each cluster its own --cluster")
	case known != nil && known.Origin == from.Origin:
		return nil
	case slices.Contains(r.Retired, from.Origin):
		return conflict("another cluster called %s has replaced this island")
	case known != nil && describeIsland(from.Island, known).IsConnected(c.At):
		return conflict("another island is called %s: give each cluster its own --cluster")
	case len(r.listIslands())+len(r.Retired) >= maxIslands:
		return conflict("the room has had too many islands to take %s: take another topic")
	case known != nil:
		r.Retired = append(r.Retired, known.Origin)
	}

	// A cluster that replaces one of the same name starts out excluded from tallies. Otherwise its players would assume that they were
	// counted in the sums of the old cluster.
	r.Followers[from.Island] = &peer{Origin: from.Origin, Seen: c.At, IsGivenUp: known != nil}
	return nil
}

// answerLongPollingBridges replies to the bridges for which a batch is ready. Once a second it replies to all, so that they call again and
// the lead sees which clusters are connected.
func (r *Room) answerLongPollingBridges(c *part.Context, evenWithoutNews bool) {
	r.Bridges = slices.DeleteFunc(r.Bridges, func(b waitingBridge) bool {
		reader := r.location.Lead
		if r.isLeadOfRoomTree() {
			reader = b.At.Island
		}
		if !evenWithoutNews && b.At.After == r.outgoingLogForPeer(reader).endPosition() {
			return false
		}
		batch := r.nextBatchFor(c, reader, b.At)
		batch.SentAt = c.At.UnixNano()
		c.ReplyToPoll(b.To, encode(&batch)) // a cached batch would keep the names of erased players
		c.Changed()
		return true
	})
}
