package entity

import (
	"cmp"
	"log/slog"
	"strings"
	"time"

	"gamed/internal/entity/handlers"
	"gamed/internal/part"
	"gamed/internal/poison"
	"gamed/protocol"
)

// Replies for a handler that poison.Guard does not admit.
var (
	handlerQuarantined = part.Failed(protocol.CodeInternal, HandlerFailed.Retry, "the handler is quarantined; nothing was changed")
	handlerStuck       = part.Failed(protocol.CodeBusy, time.Second, "the handler is still running on the former owner")
)

// notAdmitted is the panic that aborts a handler from inside.
type notAdmitted struct{ reply *part.Answer }

// supervisor accompanies the handler that a worker is running. It implements part.Supervisor.
type supervisor struct {
	runtime *Runtime // nil between two handlers
	part    *Part
	handler part.Handler

	pass, sharedPass poison.Pass
}

// enter returns the reply if the handler must not run. Otherwise call leave after it.
func (s *supervisor) enter(r *Runtime, p *Part, h part.Handler) (refusal *part.Answer) {
	if s.pass, refusal = r.admit(r.describe(p, h)); refusal != nil {
		return refusal
	}

	s.runtime = r
	s.part = p
	s.handler = h
	r.local.Context.Supervisor = s
	return nil
}

func (s *supervisor) leave() {
	s.LeaveShared()
	s.pass.Leave()
	s.runtime.local.Context.Supervisor = nil
	s.runtime = nil
	s.part = nil
}

// EnterShared implements part.Supervisor.
func (s *supervisor) EnterShared(kind part.HandlerKind) {
	if kind == s.handler.Kind {
		return
	}

	var refusal *part.Answer
	if s.sharedPass, refusal = s.runtime.admit(s.runtime.describe(s.part, part.Handler{Kind: kind})); refusal != nil {
		panic(notAdmitted{reply: refusal})
	}
}

// LeaveShared implements part.Supervisor.
func (s *supervisor) LeaveShared() {
	s.sharedPass.Leave()
	s.sharedPass = poison.Pass{}
}

// Logger implements part.Supervisor. It copies the names, because a game may keep the logger beyond the message.
func (s *supervisor) Logger(player string) *slog.Logger {
	attributes := []any{"game", s.part.game.Name, "topic", s.part.Topic}
	if player != "" {
		attributes = append(attributes, "player", strings.Clone(player))
	}
	attributes = append(attributes, "event", cmp.Or(strings.Clone(s.handler.Name), s.handler.Kind.String()))
	return cmp.Or(s.runtime.deps.GameLog, s.runtime.deps.Log).With(attributes...)
}

// describe returns nil outside a node.
func (r *Runtime) describe(p *Part, h part.Handler) *handlers.Info {
	if r.deps.Handlers == nil {
		return nil
	}
	if h.Name != "" && !p.Caps.Declares(h.Name) {
		h.Name = handlers.Undeclared
	}

	recent := &r.local.recentHandlers[h.Kind]
	if id := (handlers.ID{Handler: h, Game: p.game.Name, IsRoom: p.isRoom}); *recent == nil || (*recent).ID != id {
		*recent = r.deps.Handlers.Get(id)
	}
	return *recent
}

func (r *Runtime) admit(handler *handlers.Info) (_ poison.Pass, refusal *part.Answer) {
	if handler == nil {
		return poison.Pass{}, nil
	}

	switch pass, admission := r.deps.Guard.Enter(r.local.Thread, poison.Site{Handler: handler.Name, Entity: r.Key}); admission {
	case poison.Denied:
		return pass, &handlerQuarantined
	case poison.Postponed:
		return pass, &handlerStuck
	default:
		return pass, nil
	}
}

// ReadStatus calls read, which asks a part about its state outside a handler. It does nothing if that is quarantined.
func (r *Runtime) ReadStatus(p *Part, read func()) {
	if !p.Caps.HasStatus {
		read()
		return
	}
	if pass, refusal := r.admit(r.describe(p, part.Handler{Kind: part.OnStatus})); refusal == nil {
		defer pass.Leave()
		read()
	}
}
