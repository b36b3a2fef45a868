package entity

import (
	"slices"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/part"
	"gamed/protocol"
)

// Replies to calls that the memory budget rejects.
var (
	HoldsTooMuch = part.Failed(protocol.CodeBusy, 2*time.Second,
		"the server is short of memory, and you or your address hold much of it; nothing was changed")
	stateTooLarge = part.Failed(protocol.CodeBusy, 10*time.Second,
		"the state would be too large for the server's memory: delete something, or ask the operator for more; nothing was changed")
	NoMemory = part.Failed(protocol.CodeBusy, 2*time.Second, "the server has no memory for this change now; nothing was changed")
)

// IsMemoryRefusal reports whether a reply is a rejection by the memory budget.
func IsMemoryRefusal(a *part.Reply) bool {
	return a.Code == protocol.CodeBusy && slices.Contains([]string{HoldsTooMuch.Text, stateTooLarge.Text, NoMemory.Text}, a.Text)
}

// stateBytes returns the size of a part's committed state, and of the tables that its handler sees.
func (r *Runtime) stateBytes(snapshot []byte) int {
	if entries := r.local.Context.Entries; entries != nil {
		return len(snapshot) + entries.Bytes()
	}
	return len(snapshot)
}

// vetoHandler returns a rejection if the handler of a call has exceeded a limit, such as the memory budget, and otherwise nil. bytesBefore
// is stateBytes before the handler.
func (r *Runtime) vetoHandler(p *Part, out *part.Outcome, bytesBefore int) *part.Reply {
	if !out.Changed && !out.Forward && len(out.Effects) == 0 {
		return nil
	}

	growth := 0
	if out.Changed && !r.local.Context.IsPendingInput() {
		growth = r.stateBytes(r.local.snapshot) - bytesBefore
	}
	if refusal := r.host.Veto(p, out, growth); refusal != nil {
		return refusal
	}

	m := r.local.Context.Message
	isSmallMessage := growth <= budget.SmallGrowth && !m.Client // such as a prize. If rejected, it would take memory in its sender
	switch {
	case m.IsFromGuests && r.isDeniedAnAlarm(p, out):
		r.deps.Memory.CountRefusal()
		return &tooManyAlarms
	case growth <= 0 || isSmallMessage || IsPrivileged(m.Role):
		return nil
	case r.deps.Memory.IsCounting() && r.host.StateBytes()+growth > r.deps.Memory.MaxStateBytes(p.isRoom):
		r.deps.Memory.CountRefusal()
		return &stateTooLarge
	case !r.deps.Memory.TryGrow(growth):
		return &NoMemory
	}
	return nil
}

// IsPrivileged reports whether the memory budget never rejects a client with this role. An operator has given it the role, and a show
// cannot go on without its host.
func IsPrivileged(role string) bool {
	return role != "" && role != part.AnyRole && role != part.GuestRole
}

// Estimates of memory, in bytes.
const (
	partBytes     = 512
	copiesOfState = 2 // the game's values, and their snapshot
)

// LiveBytes estimates how much memory the part holds besides its snapshot.
func (p *Part) LiveBytes() int { return p.HeldBytes() - len(p.Snapshot) }

// HeldBytes estimates how much memory the part holds.
func (p *Part) HeldBytes() int { return partBytes + copiesOfState*len(p.Snapshot) }

// DeliveryBytes estimates the memory used by the entity's pending Deliver messages.
func (r *Runtime) DeliveryBytes() int { return r.deliveries.HeldBytes() }
