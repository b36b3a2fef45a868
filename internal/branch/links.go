package branch

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"gamed/internal/part"
	"gamed/protocol"
)

// This file moves the feeds. In a cluster the writer calls the reader. Between clusters a bridge asks the writer, and calls the reader.

// send calls a room of this cluster with what it lacks. One call is open at a time.
func (r *Room) send(c *part.Context, topic string, p *peer) {
	if p.Sent == r.feedTo(topic).end() || p.NextCall.After(c.At) {
		return
	}
	p.NextCall = c.At.Add(2 * part.CallTimeout)
	c.Left = 0
	c.Call(part.Address{Topic: topic}, takeEvent, encode(new(r.batchFor(c, topic, position{After: p.Sent}))), takeEvent+" "+topic)
	c.Changed()
}

// feedTo returns the feed that a peer reads.
func (r *Room) feedTo(name string) *feed {
	if name == r.place.Lead {
		return &r.Reports
	}
	return &r.Cues
}

func (r *Room) batchFor(c *part.Context, name string, at position) batch {
	if name != r.place.Lead {
		return r.Cues.read(c, at, func() int64 { return r.keyframe(c) })
	}
	r.Reports.confirm(c, at.After)
	return r.Reports.read(c, at, func() int64 {
		r.Told = -1
		return r.Reports.Start
	})
}

// Answered implements part.Answered.
func (r *Room) Answered(c *part.Context, tag string, status protocol.Code, p part.Payload) {
	switch kind, name, _ := strings.Cut(tag, " "); kind {
	case takeEvent:
		r.sent(c, name, status, p)
	case questionTag:
		id, _ := strconv.ParseInt(name, 10, 64) // this room has written it
		r.report(c, report{Answer: &answer{ID: id, Code: status, Payload: p}})
	default:
		r.run(c, func() { r.RoomPart.Answered(c, tag, status, p) })
	}
	r.flush(c)
}

func (r *Room) sent(c *part.Context, topic string, status protocol.Code, answer part.Payload) {
	p := &r.Above
	if !r.place.isBranch() {
		p = r.follower(topic)
	}

	c.Changed()
	at, err := decode[position](answer)
	if status != protocol.CodeOK || err != nil {
		p.NextCall = c.At.Add(retryAfter)
		c.After(retryTimer, retryAfter)
		return
	}

	p.Sent = at.After
	p.NextCall = c.At
	if r.place.isBranch() {
		r.Reports.confirm(c, at.After)
	}
}

// calledByPeer takes a batch of a room in this cluster.
func (r *Room) calledByPeer(c *part.Context, m *part.Message) error {
	from, _ := PlaceOf(m.From.Topic)
	if from.Lead != r.place.Lead || from.isBranch() == r.place.isBranch() {
		return refusal{protocol.CodeForbidden, "only a head and its branches may do this"}
	}
	b, err := decode[batch](m.Payload)
	if err != nil {
		return err
	}
	return r.receive(c, m.From.Topic, &b, position{})
}

// receive takes a batch, and answers with this room's position.
func (r *Room) receive(c *part.Context, from string, b *batch, at position) (err error) {
	c.Changed()
	p := &r.Above
	if from == r.place.Lead {
		r.HasGap = r.HasGap || b.IsRestart && b.After == p.Taken
		err = take(c, from, p, b, func(q cue) error { return r.follow(c, q) })
	} else {
		p = r.follower(from)
		err = take(c, from, p, b, func(m report) error { return r.reported(c, from, m) })
	}

	at.After = p.Taken
	c.ReplyPayload(encode(&at))
	return err
}

// Role is the role that a bridge's tokens must have.
const Role = "bridge"

// The events of a bridge. It passes each answer on as the payload of the next call: a position to the writer, a batch to the reader. It
// begins at the island, with an empty map.
const (
	bridgePrefix = "bridge_"
	TakeCues     = bridgePrefix + "take_cues"    // island
	GetCues      = bridgePrefix + "get_cues"     // hub
	GetReports   = bridgePrefix + "get_reports"  // island
	TakeReports  = bridgePrefix + "take_reports" // hub
)

// waitingBridge has asked for a batch when there was nothing new.
type waitingBridge struct {
	To part.ReplyTo
	At position
}

const maxIslands = 64

func (r *Room) calledByBridge(c *part.Context, m *part.Message) error {
	if !m.HasRole(Role) {
		return refusal{protocol.CodeForbidden, "only a bridge may do this: make its token with gamed token --role " + Role}
	}

	b, err := decode[batch](m.Payload)
	if err != nil {
		return err
	}

	cluster, hasQuorum := c.Cluster.Island()
	if !hasQuorum { // each side of a split would report a sum
		return refusal{protocol.CodeConflict, "cluster " + cluster + " needs --policy quorum for a room with islands"}
	}

	c.Changed()
	switch m.Event {
	case TakeCues, GetReports:
		err = r.becomeHead(c)
		b.Island = cluster
		b.Origin = r.Origin
	case GetCues, TakeReports:
		err = r.admit(c, b.position, cluster)
	default:
		err = refusal{protocol.CodeNotFound, "a bridge has no event " + m.Event}
	}

	switch {
	case err != nil:
		return err
	case m.Event == TakeCues:
		return r.receive(c, r.place.Lead, &b, b.position)
	case m.Event == TakeReports:
		r.Followers[b.Island].Seen = c.At
		return r.receive(c, b.Island, &b, b.position)
	case len(r.Bridges) >= 4*maxIslands:
		return refusal{protocol.CodeBusy, "too many bridges wait"}
	}

	r.Bridges = append(r.Bridges, waitingBridge{c.Defer(), b.position})
	return nil
}

func (r *Room) becomeHead(c *part.Context) error {
	if r.isLead() && len(r.Game)+len(r.islands()) > 0 { // cues prove nothing: a head that has lost its state takes itself for a lead
		return refusal{protocol.CodeConflict, "the island has a room of its own under this topic: take another, or swap hub and island"}
	}
	if r.Origin == 0 {
		r.Origin = newID(c)
		r.Told = -1
		c.ExpireAfter(keepFor)
	}
	return nil
}

// admit lets the lead know an island. Players tell by their cluster's name whether they were counted. So of two clusters with one name,
// the older one gets no cue any more: its winners would take shares that nobody has set aside.
func (r *Room) admit(c *part.Context, from position, hub string) error {
	conflict := func(format string) error { return refusal{protocol.CodeConflict, fmt.Sprintf(format, from.Island)} }
	known := r.Followers[from.Island]
	switch {
	case !protocol.ValidPlayer(from.Island) || from.Origin <= 0:
		return refusal{protocol.CodeInvalid, "the island is not named"}
	case !r.isLead():
		return conflict("the hub of %s is an island itself")
	case from.Island == hub:
		return conflict("hub and island are both called %s: give each cluster its own --cluster")
	case known != nil && known.Origin == from.Origin:
		return nil
	case slices.Contains(r.Retired, from.Origin):
		return conflict("another cluster called %s has replaced this island")
	case known != nil && island(from.Island, known).IsConnected(c.At):
		return conflict("another island is called %s: give each cluster its own --cluster")
	case len(r.islands())+len(r.Retired) >= maxIslands:
		return conflict("the room has had too many islands to take %s: take another topic")
	case known != nil:
		r.Retired = append(r.Retired, known.Origin)
	}

	r.Followers[from.Island] = &peer{Origin: from.Origin, Seen: c.At, IsOut: known != nil || r.HasCounted} // it may have missed a question
	return nil
}

// answerBridges answers those that can get a batch. Once in a beat it answers all, so that the lead sees which islands are connected.
func (r *Room) answerBridges(c *part.Context, all bool) {
	r.Bridges = slices.DeleteFunc(r.Bridges, func(b waitingBridge) bool {
		reader := r.place.Lead
		if r.isLead() {
			reader = b.At.Island
		}
		if !all && b.At.After == r.feedTo(reader).end() {
			return false
		}
		c.ReplyTo(b.To, encode(new(r.batchFor(c, reader, b.At))))
		c.Changed()
		return true
	})
}
