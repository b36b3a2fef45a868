package logging

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// AuditLogger returns a logger whose lines have audit=true, and are written whatever the level of log is.
func AuditLogger(log *slog.Logger) *slog.Logger {
	return slog.New(unfilteredHandler{log.Handler()}).With("audit", true)
}

type unfilteredHandler struct{ slog.Handler }

func (unfilteredHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h unfilteredHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return unfilteredHandler{h.Handler.WithAttrs(attrs)}
}

// RoleCall is a client's call that needs a role. It omits the call's payload, which may be a secret, such as the correct answers of a show.
type RoleCall struct {
	Player, Role string
	Topic, Event string
	Outcome      string // ok, deferred, or the code of the rejection
	Note         string // what the game has added
}

// Audit writes the calls that need a role to a log. It is safe for concurrent use.
type Audit struct {
	log       *slog.Logger
	strangers Throttle

	mu       sync.Mutex // guards loggedAt
	loggedAt map[RoleCall]time.Time
}

const (
	routineInterval = time.Minute
	maxRoutineCalls = 4096 // the most routine calls that are tracked for deduplication
	maxNoteBytes    = 200
	auditMessage    = "call with a role"
)

// NewAudit returns an Audit that writes to an [AuditLogger] of log.
func NewAudit(log *slog.Logger) *Audit {
	log = AuditLogger(log)
	return &Audit{log: log, strangers: Throttle{To: log}, loggedAt: map[RoleCall]time.Time{}}
}

// RecordLogin writes a line for the login of a player with a role.
func (a *Audit) RecordLogin(player, role, remote string) {
	a.log.Info("login with a role", "by", player, "role", role, "remote", remote)
}

// Record writes a line for a call.
func (a *Audit) Record(c RoleCall) { a.log.Info(auditMessage, c.logArgs()...) }

// RecordRoutine is Record for a call that programs repeat all the time. Identical calls get one line a minute.
func (a *Audit) RecordRoutine(c RoleCall) {
	if a.markLogged(c) {
		a.Record(c)
	}
}

// RecordStranger is Record for a player without a role. Anybody can create thousands of such players, so their lines are throttled.
func (a *Audit) RecordStranger(c RoleCall) {
	a.strangers.Log(slog.LevelInfo, c.Player+" "+c.Event, auditMessage, c.logArgs()...)
}

func (a *Audit) markLogged(c RoleCall) (isDue bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if at, ok := a.loggedAt[c]; ok && time.Since(at) < routineInterval {
		return false
	}
	if len(a.loggedAt) == maxRoutineCalls { // when full, forget all: a flood may cause duplicate lines, but must not suppress any
		clear(a.loggedAt)
	}
	a.loggedAt[c] = time.Now()
	return true
}

func (c RoleCall) logArgs() []any {
	args := []any{"by", c.Player, "role", c.Role, "topic", c.Topic, "event", c.Event, "outcome", c.Outcome}
	if c.Note != "" {
		args = append(args, "note", c.Note[:min(len(c.Note), maxNoteBytes)])
	}
	return args
}
