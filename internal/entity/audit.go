package entity

import (
	"gamed/internal/base/logging"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// auditCall writes the call that was just handled to the audit log.
func (r *Runtime) auditCall(out *part.Outcome) {
	c := &r.local.Context
	if !c.Message.Client {
		return
	}

	call := logging.RoleCall{Player: c.Message.From.Player, Role: part.RoleName(c.Message.Role), Topic: c.Me.Topic,
		Event: c.Message.Event, Outcome: string(out.Reply.Code), Note: c.Audit.Note}
	if out.Deferred || out.Forward {
		call.Outcome = "deferred"
	}

	switch {
	case call.Role == "" || call.Role == part.GuestRole:
		r.deps.AuditLog.RecordStranger(call)
	case c.Audit.IsRoutine:
		r.deps.AuditLog.RecordRoutine(call)
	default:
		r.deps.AuditLog.Record(call)
	}
}

// AuditScopeRefusal writes to the audit log that a client with a role has called a topic outside its token's scope.
func (r *Runtime) AuditScopeRefusal(player, role string, c *wire.Call) {
	role = part.RoleName(role)
	if r.deps.AuditLog == nil || role == "" || role == part.GuestRole {
		return
	}

	const maxText = 100 // the client has chosen both texts
	r.deps.AuditLog.RecordRoutine(logging.RoleCall{Player: player, Role: role, Topic: string(c.Topic[:min(len(c.Topic), maxText)]),
		Event: string(c.Event[:min(len(c.Event), maxText)]), Outcome: string(protocol.CodeForbidden), Note: "outside the token's topics"})
}
