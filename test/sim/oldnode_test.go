package sim

import (
	"fmt"
	"slices"
	"testing"

	"gamed/internal/cluster/consensus"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
)

// addedField is an optional field that a release has added to a message between nodes. One of its functions removes the field.
type addedField struct {
	name         string
	fromReport   func(*consensus.Report)
	fromEnvelope func(*envelope.Envelope)
}

const reachedField = "Resume.Reached"

var addedFields = []addedField{
	{name: "Observation.Boot", fromReport: func(r *consensus.Report) {
		r.SlowPeers = slices.Clone(r.SlowPeers)
		for i := range r.SlowPeers {
			r.SlowPeers[i].Boot = 0
		}
	}},
	{name: "Standing.QuietAfter", fromEnvelope: inMessage(func(s *membership.Standing) { s.QuietAfter = 0 })},
	{name: "Receipt.Behind", fromEnvelope: inMessage(func(r *stream.Receipt) { r.Behind = nil })},
	{name: reachedField, fromEnvelope: inMessage(func(r *membership.Resume) { r.Reached = nil })},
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
	if w.versions.IntN(2) == 0 {
		w.makeNodeOld(pick(w.versions, w.slots...), subset(w.versions, addedFields...))
	}
}

func (w *world) makeNodeOld(n *node, omitted []addedField) {
	w.old = oldNode{name: n.id.Name, omitted: omitted}
	for _, field := range omitted {
		w.logf("%s omits %s", n.id.Name, field.name)
	}
}

func (o oldNode) omits(field string) bool {
	return slices.ContainsFunc(o.omitted, func(f addedField) bool { return f.name == field })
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

// It takes two witnesses to mark a node as slow. Of three nodes, the old one is always needed.
func TestSimOldNode_IsWitnessOfSlowNode(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.build(3, 0, true, "files")
		order := w.rnd.Perm(3)
		w.makeNodeOld(w.slots[order[0]], addedFields)
		w.do(fmt.Sprint("gray ", order[1]+1, " ", pick(w.rnd, "disk", "lossy", "starved")))
		w.checkLiveness()
	})
}
