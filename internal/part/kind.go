package part

import (
	"reflect"
	"time"
)

// Capabilities declares what all parts of one [Kind] can do. It is read-only, and all workers share it.
type Capabilities struct {
	// StateType is the type of the saved state, or nil if it is unknown.
	StateType reflect.Type

	// API lists the events that the part handles for clients.
	API API
	// Names has the events, timers and tasks for which the part has a handler. See Declares.
	Names map[string]bool
	// HasStatus means that Player.InPlay or Room.Status runs a function of the game's author.
	HasStatus bool
	// Tasks are the tasks that EffectStartTask can start, by name.
	Tasks map[string]*Task
	// CheckDelivery reports whether this version of the part can read a message of Context.Deliver. ignored counts the payload's keys whose
	// values would be lost in decoding. The error is ErrNoEvent, or names a wrong value or a missing key. If CheckDelivery is nil, Part.OnCall
	// gets every message.
	CheckDelivery func(event string, p Payload, origin Origin) (ignored int, err error)
	// CheckOutcome reports whether Part.OnDelivered handles the outcome of a message that the part sent. ignored counts the keys of the sent
	// payload that this version of the part cannot decode. If CheckOutcome is nil or reports false, a rejected message becomes a dead letter.
	CheckOutcome func(event string, sent Payload) (ignored int, ok bool)
	// IsHeartbeat reports whether a call only shows that its sender is alive. Such a call does not reset Context.ExpireAfter. It may be nil.
	IsHeartbeat func(*Message) bool
	// HasOnClose means that Part.OnClose may pay out money, so it runs only after the messages sent earlier have their outcomes.
	HasOnClose bool
	// IsSynced enables Part.AppendSync.
	IsSynced bool

	// Player parts only.

	// AmendsView means that Player.OnView may replace the room's reply to join, so the room cannot send that reply to the client directly.
	AmendsView bool
	// FollowsRoom means that a part with a timer still gets its room's standing and queries after its membership has ended.
	FollowsRoom bool
	// DerivesPushes enables Player.DerivedPushes.
	DerivesPushes bool
	// NeedsStanding means that the part has hooks that run only in a room with HasStanding.
	NeedsStanding bool
	// WatchesSession enables Player.OnSession. The runtime then creates the part at each login.
	WatchesSession bool

	// Room parts only.

	// OpensRooms marks a lobby or matchmaker.
	OpensRooms bool
	// OpenedByLobby means that a room exists only when a lobby or matchmaker has opened it.
	OpenedByLobby bool
	// IsBranched marks one of the rooms over which a large show is spread: the lead, a head or a branch.
	IsBranched bool
	// WatchesConnections enables Room.OnConnection. Each broken connection then costs a message to the room.
	WatchesConnections bool
	// WatchesStoppages enables Room.OnStoppage. The room then probes its members' nodes for faults even while no countdown is running.
	WatchesStoppages bool
	// HasView means that Room.View returns more than the offset of the room's stream.
	HasView bool
	// HasStanding enables Room.Standing.
	HasStanding bool
	// SyncInterval is the shortest time between two ticks after which the room sends its synchronized state to the members.
	SyncInterval time.Duration
	// TallyTimeout is how long a room that collects a tally waits for partitions without an owner. With 0 it waits forever.
	TallyTimeout time.Duration
}

// NoCapabilities stands in for the capabilities of a part that does not exist or cannot run.
var NoCapabilities = &Capabilities{}

// AllOutcomes is the Capabilities.CheckOutcome of a part that handles the outcome of every message.
func AllOutcomes(string, Payload) (ignored int, ok bool) { return 0, true }

// Kind is a factory for parts that have the same handlers. Its methods are safe for concurrent use.
type Kind[P Part] interface {
	// Capabilities returns what the parts can do.
	Capabilities() *Capabilities
	// New returns a part without state. It must be cheap: a player part that never calls Context.Changed may be dropped after a message.
	New() P
}

// PlayerKind is a kind of player part.
type PlayerKind = Kind[Player]

// RoomKind is a kind of room part.
type RoomKind = Kind[Room]

// NewKind returns a kind whose parts come from create.
func NewKind[P Part](caps Capabilities, create func() P) Kind[P] {
	return &kind[P]{caps: caps, create: create}
}

// SingleKind returns the Game.Player or Game.Room of a game that has the same kind of part in all topics.
func SingleKind[P Part](caps Capabilities, create func() P) func(id string) Kind[P] {
	only := NewKind(caps, create)
	return func(string) Kind[P] { return only }
}

type kind[P Part] struct {
	caps   Capabilities
	create func() P
}

func (k *kind[P]) Capabilities() *Capabilities { return &k.caps }

func (k *kind[P]) New() P { return k.create() }
