package sim

import (
	"testing"

	"gamed/internal/cluster/consensus"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
)

// addedField is an optional field that a release has added to a message between nodes. One of its functions removes the field.
type addedField struct {
	name         string
	fromReport   func(*consensus.Report)
	fromEnvelope func(*envelope.Envelope)
}

// addedFields are the fields that the predecessor does not have. Delete all entries when the predecessor changes.
var addedFields = []addedField{
	{name: "the census's sites, unspent bytes and orphaned bytes", fromEnvelope: withoutCensusAdditions},
}

// withoutCensusAdditions leaves the fields of core's memoryReport that the predecessor has.
func withoutCensusAdditions(e *envelope.Envelope) {
	type consumer struct {
		Name  string
		Bytes int64
	}
	var old struct {
		Players   int64      `msgpack:"players"`
		Total     int64      `msgpack:"total"`
		Addresses []consumer `msgpack:"addresses"`
		InRooms   []consumer `msgpack:"in_rooms"`
	}
	if e.Kind == envelope.Census && envelope.Unmarshal(e.Payload, &old) == nil {
		e.Payload = envelope.Marshal(&old)
	}
}

// inMessage returns a function that edits the control messages of one kind.
func inMessage[M any, P interface {
	*M
	envelope.Message
}](edit func(P)) func(*envelope.Envelope) {
	return func(e *envelope.Envelope) {
		if e.Kind == P(new(M)).Kind() {
			envelope.Open(e, func(m *M) {
				edit(m)
				e.Payload = envelope.Marshal(m)
			})
		}
	}
}

// oldNode is a node that neither sends nor reads some added fields, like one of an earlier release. The zero value has all fields.
type oldNode struct {
	name    string
	omitted []addedField
}

// mayMakeNodeOld lets the seed choose whether a node omits fields, and which. Call it when the nodes have been started.
func (w *world) mayMakeNodeOld() {
	if w.versions.IntN(2) == 0 && len(addedFields) > 0 {
		w.makeNodeOld(pick(w.versions, w.slots...), subset(w.versions, addedFields...))
	}
}

func (w *world) makeNodeOld(n *node, omitted []addedField) {
	w.old = oldNode{name: n.id.Name, omitted: omitted}
	for _, field := range omitted {
		w.logf("%s omits %s", n.id.Name, field.name)
	}
}

func (o oldNode) omittedBetween(a, b envelope.NodeID) []addedField {
	if o.name != a.Name && o.name != b.Name {
		return nil
	}
	return o.omitted
}

func (o oldNode) editReport(to envelope.NodeID, r *consensus.ReportReceived) {
	for _, field := range o.omittedBetween(r.From, to) {
		if field.fromReport != nil {
			r.Report = new(*r.Report) // the other nodes get the same one
			field.fromReport(r.Report)
		}
	}
}

func (o oldNode) editEnvelope(from, to envelope.NodeID, e *envelope.Envelope) {
	for _, field := range o.omittedBetween(from, to) {
		if field.fromEnvelope != nil {
			field.fromEnvelope(e)
		}
	}
}

func TestOldNode_OmitsFieldInBothDirections(t *testing.T) {
	old := oldNode{name: "a", omitted: []addedField{{fromEnvelope: inMessage(func(r *stream.Receipt) { r.Behind = nil })}}}
	for _, c := range []struct {
		from, to string
		want     int
	}{{from: "a", to: "b"}, {from: "b", to: "a"}, {from: "b", to: "c", want: 1}} {
		sent := &stream.Receipt{Behind: []string{"ann"}}
		e := envelope.Envelope{Kind: sent.Kind(), Payload: envelope.Marshal(sent)}
		old.editEnvelope(envelope.NodeID{Name: c.from}, envelope.NodeID{Name: c.to}, &e)

		got := -1
		envelope.Open(&e, func(r *stream.Receipt) { got = len(r.Behind) })
		if got != c.want {
			t.Errorf("from %s to %s: the receipt lists %d members, want %d", c.from, c.to, got, c.want)
		}
	}
}
