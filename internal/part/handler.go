package part

import "log/slog"

// Handler names a piece of a game's code in quarantines, logs, metrics and traces.
type Handler struct {
	Kind HandlerKind
	Name string // the event, timer or task, if the kind has one
}

// HandlerKind says what makes a handler run.
type HandlerKind uint8

// The kinds of handlers.
const (
	OnCall HandlerKind = iota // a call or cast
	OnDeliver
	OnDelivered
	OnResult // the result of a task or call
	OnTimer
	OnTick
	OnStanding
	OnTally
	OnStoppage
	OnDown
	OnSession
	OnConnection
	OnCreate
	OnLeave
	OnClose
	OnUpgrade
	OnView
	OnReplay
	Standing
	DerivedPushes // derives pushes from a room's standing
	OnQuery
	OnRestore // the decoding of a saved state
	OnStatus  // the game's function behind Player.InPlay or Room.Status
	OnTask

	HandlerKinds = iota // the number of kinds
)

var handlerKindNames = [HandlerKinds]string{
	OnCall: "call", OnDeliver: "deliver", OnDelivered: "delivered", OnResult: "result", OnTimer: "timer", OnTick: "tick",
	OnStanding: "notice", OnTally: "tally", OnStoppage: "stoppage", OnDown: "down", OnSession: "session", OnConnection: "connection",
	OnCreate: "create", OnLeave: "leave", OnClose: "close", OnUpgrade: "upgrade", OnView: "view", OnReplay: "replay",
	Standing: "standing", DerivedPushes: "pushes", OnQuery: "query", OnRestore: "restore", OnStatus: "status", OnTask: "task",
}

func (k HandlerKind) String() string { return handlerKindNames[k] }

// Declares reports whether the part's code declares an event, timer or task with this name. Any other name may be arbitrary client input.
func (c *Capabilities) Declares(name string) bool {
	if c.Names[name] || name == JoinEvent || name == "leave" {
		return true
	}
	_, isCall := c.API.Calls[name]
	return isCall
}

// Supervisor provides the running handler with the runtime's services for crash isolation and logging.
type Supervisor interface {
	// EnterShared must be called before a function that many handlers run, such as a migration. If the function crashes the node, it is
	// quarantined on its own. Otherwise it would kill one node for each of those handlers. EnterShared aborts the handler if the function is
	// quarantined. Calls must not nest.
	EnterShared(kind HandlerKind)
	// LeaveShared must be called after that function, unless it panics.
	LeaveShared()
	// Logger returns a logger that names the handler. player may be "".
	Logger(player string) *slog.Logger
}
