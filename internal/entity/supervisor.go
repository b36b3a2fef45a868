package entity

import (
	"cmp"
	"log/slog"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/handlers"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/poison"
	"gamed/protocol"
)

// Replies for a handler that poison.Guard does not admit.
var (
	handlerQuarantined = part.Failed(protocol.CodeInternal, HandlerFailed.Retry, "the handler is quarantined; nothing was changed")
	handlerPaused      = part.Failed(protocol.CodeBusy, time.Second, "the handler is paused until the cluster is complete")
)

// notAdmitted is the panic that aborts a handler from inside.
type notAdmitted struct{ reply *part.Reply }

// supervisor guards, times and traces the handler that a worker is running. It implements part.Supervisor.
type supervisor struct {
	runtime *Runtime // nil between two handlers
	part    *Part
	handler part.Handler
	info    *handlers.Info // nil outside a node

	stopwatch handlers.Stopwatch
	isTraced  bool

	pass, sharedPass poison.Pass
}

// begin and end surround each attempt to run a handler, even if that is rejected.
func (s *supervisor) begin(r *Runtime, p *Part, h part.Handler) {
	s.runtime = r
	s.part = p
	s.handler = h
	s.info = r.describe(p, h)
	r.local.Context.Supervisor = s
	if s.info != nil {
		s.isTraced = r.deps.Handlers.Traces.IsOn() && r.deps.Handlers.Traces.Wants(s.subject())
		s.stopwatch.Start(s.info, s.isTraced)
	}
}

func (s *supervisor) end(code protocol.Code, text string) {
	if s.info != nil {
		took := s.stopwatch.Stop(s.info, code)
		if s.isTraced {
			record := handlers.Record{Handler: s.info.Name, Topic: s.part.Topic, Took: took, Code: code, Text: text}
			if m := s.runtime.local.Context.Message; m != nil && m.IsDeliver {
				record.From = strings.TrimSpace(m.From.Player + " " + m.From.Topic)
			}
			s.runtime.deps.Handlers.Traces.Add(s.subject(), record)
		}
	}
	s.runtime.local.Context.Supervisor = nil
	s.runtime = nil
	s.part = nil
}

func (s *supervisor) subject() handlers.Subject {
	if player, ok := envelope.PlayerOf(s.runtime.Key); ok {
		return handlers.Subject{Player: player}
	}
	return handlers.Subject{Room: s.part.Topic, Player: s.runtime.sendingPlayer()}
}

// enter returns the reply if the handler must not run. Otherwise call leave after it, also after a panic.
func (s *supervisor) enter() (refusal *part.Reply) {
	if s.runtime.isPaused(s.handler.Kind) {
		return &handlerPaused
	}
	s.pass, refusal = s.runtime.admit(s.info)
	return refusal
}

func (s *supervisor) leave() {
	if s.sharedPass.IsEntered() {
		s.LeaveShared()
	}
	s.pass.Leave()
}

// EnterShared implements part.Supervisor.
func (s *supervisor) EnterShared(kind part.HandlerKind) {
	if kind == s.handler.Kind {
		return
	}

	var refusal *part.Reply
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

// describe returns the registry entry of a handler. It returns nil if there is no registry, which is the case outside a node.
func (r *Runtime) describe(p *Part, h part.Handler) *handlers.Info {
	if r.deps.Handlers == nil {
		return nil
	}

	recent := &r.local.recentHandlers[h.Kind]
	if recent.kind == (partKind{game: p.game, caps: p.Caps, isRoom: p.isRoom}) && recent.info.ID.Name == h.Name {
		return recent.info
	}

	if h.Name != "" && !p.Caps.Declares(h.Name) {
		h.Name = handlers.Undeclared
	}
	if id := (handlers.ID{Handler: h, Game: p.game.Name, IsRoom: p.isRoom}); recent.info == nil || recent.info.ID != id {
		recent.info = r.deps.Handlers.Get(id)
	}
	recent.kind = partKind{game: p.game, caps: p.Caps, isRoom: p.isRoom}
	return recent.info
}

// recentHandler caches a result of describe.
type recentHandler struct {
	kind partKind
	info *handlers.Info
}

type partKind struct {
	game   *part.Game
	caps   *part.Capabilities
	isRoom bool
}

func (r *Runtime) admit(handler *handlers.Info) (_ poison.Pass, refusal *part.Reply) {
	if handler == nil {
		return poison.Pass{}, nil
	}

	pass, isAdmitted := r.deps.Guard.Enter(r.local.Thread, poison.Site{Handler: handler.Name, Entity: r.Key})
	if !isAdmitted {
		return pass, &handlerQuarantined
	}
	return pass, nil
}

// IsHeld reports whether a failure of Run means that the handler did not run because it is quarantined or paused. It may run later.
func IsHeld(failure *part.Reply) bool {
	return failure == &handlerQuarantined || failure == &handlerPaused
}

// isPaused reports whether a tick, timer or room view must wait until the cluster has all its nodes again. That is the case if another of
// this entity's handlers of these kinds has killed a node. Such handlers take no message, so the cause is in the entity's state. Without
// the pause, a tick, a timer and a view that share a helper would kill one node each.
func (r *Runtime) isPaused(kind part.HandlerKind) bool {
	isRoomView := kind == part.OnView && r.isRoom
	if kind != part.OnTick && kind != part.OnTimer && !isRoomView {
		return false
	}

	hasFatalState := slices.ContainsFunc(r.deps.Guard.QuarantinedIn(r.Key), func(name string) bool {
		return handlers.HasKind(name, part.OnTick) || handlers.HasKind(name, part.OnTimer) || handlers.HasKind(name, part.OnView)
	})
	return hasFatalState && !r.deps.Replica.Router.Table().IsComplete()
}

// restartIfReleased rebuilds the entity once the code that decodes its state has been released from quarantine.
func (r *Runtime) restartIfReleased(w *shard.Worker) {
	if r.deniedRestore != nil && !r.deps.Guard.Denies(poison.Site{Handler: r.deniedRestore.Name, Entity: r.Key}) {
		w.RestartLater()
	}
}

// ReadStatus calls read, which asks a part about its state outside a handler. It does nothing if the part's status hook is quarantined.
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
