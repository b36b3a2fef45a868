package part

import "gamed/protocol"

// Part has the methods that player parts and room parts share.
type Part interface {
	// Snapshot appends the state to dst and returns the result. It must not retain dst. The runtime replicates and stores the state,
	// and restores it after a panic.
	Snapshot(dst []byte) []byte
	// Restore replaces the state with one that Snapshot returned. It must not retain b.
	Restore(b []byte) error
	// Upgrade creates the state, or migrates the state of an older version. Other hooks do so by themselves, but those that compute a view for
	// clients must not change the state, so the runtime calls Upgrade before them.
	Upgrade(c *Context)

	// OnCall handles a call or cast from a client (m.Client), or a message of Ask or Deliver from another part. If it does not reply, fail,
	// forward or defer, the caller gets an empty map.
	OnCall(c *Context, m *Message)
	// OnReply handles the reply to Context.Ask, or the result of a task. Unless status is CodeOK, p is the failure. A request that
	// times out gets CodeUnavailable.
	OnReply(c *Context, tag string, status protocol.Code, p Payload)
	// OnDelivered handles the outcome of Context.Deliver: once per message, and for one receiver in the order of sending. It runs only for
	// the messages that Capabilities.CheckOutcome accepts. After a panic it is retried.
	OnDelivered(c *Context, d *Delivery)
	// OnTimer handles a timer of EffectTimer or EffectPlayTimer.
	OnTimer(c *Context, name string)
	// OnDown runs once for each monitor whose target is down. During a network partition it may also have run on the other side, whose state
	// is later discarded.
	OnDown(c *Context, d Down)
	// OnLeave runs when a membership has ended. In a room it does not run after the room's own EffectLeft, only when the player's
	// session ends or an operator closes the room.
	OnLeave(c *Context, player string)
	// OnClose can send last messages before Context.Close or Context.ExpireAfter deletes the part. If it fails, the deletion waits.
	OnClose(c *Context)

	// AppendSync appends a player's synchronized state to dst. It runs only with Capabilities.IsSynced. It must not change the state,
	// and its effects are dropped.
	AppendSync(dst []byte, c *Context, player string) ([]byte, Scope)
}

// Player is a game's part in one player's entity, for one topic.
type Player interface {
	Part

	// OnSession runs when a session begins or ends, in the topic without an id. It runs only with Capabilities.WatchesSession.
	OnSession(c *Context, isOnline bool)
	// OnView sees the room's reply to the client's join. With Capabilities.AmendsView it may reply in the room's place.
	OnView(c *Context, view Payload)
	// OnStanding runs when the part has received its room's standing; see Membership.Standing.
	OnStanding(c *Context)

	// The methods below must not change the state.

	// DerivedPushes computes pushes for the client from the room's standing. since is the standing of the last run whose pushes the client
	// is known to get, or nil. DerivedPushes runs only with Capabilities.DerivesPushes, and its other effects are dropped.
	DerivedPushes(c *Context, since *SharedValue)
	// OnQuery adds the player to the result of a query. Its effects are dropped.
	OnQuery(c *Context, event string, arg *SharedValue, result *Accumulator)
	// InPlay reports whether the client must detect an unresponsive node within seconds.
	InPlay() bool
}

// Room is the part of a game that all players of one topic share. It runs on one node, one message at a time.
type Room interface {
	Part

	// OnTick handles a tick of EffectTickInterval. It need not call Context.Changed.
	OnTick(c *Context)
	// OnConnection runs when a member's connection breaks while the session continues, and when the client is back. It runs only with
	// Capabilities.WatchesConnections. A crash may delay it, and it is left out if the client reconnects first.
	OnConnection(c *Context, player string, isConnected bool)
	// OnTally handles the result of Context.Collect: the exact sum over the players of all partitions. After a panic it is retried.
	OnTally(c *Context, request TallyRequest, t Tally, missing Uncounted)
	// OnStoppage runs when the play clock stops for long enough that players notice, and when it resumes. It runs only with
	// Capabilities.WatchesStoppages.
	OnStoppage(c *Context, s Stoppage)

	// The methods below must not change the state, and their effects are dropped.

	// View returns the reply to join, for a member who may have missed a push. It returns nil if the room has no view.
	View(c *Context, player string) Payload
	// OnReplay updates a push that a reconnecting member gets late, such as the seconds left for a question. It may return p itself.
	OnReplay(c *Context, offset uint64, event string, p Payload) Payload
	// Standing returns all that the player parts must know now. It runs only with Capabilities.HasStanding.
	Standing(c *Context) Payload
	// HoldsClock reports whether the part stops the play clock. The runtime calls it after each message.
	HoldsClock() bool
	// HasBranchMembers reports whether players take part through the room's branches. The play clock treats them as members.
	HasBranchMembers() bool
	// Status returns what the part adds to the status that operators see.
	Status() Status
	// Prize returns the maximum payout for the current state.
	Prize() int64
	// LastPayout returns the latest payout that the current state has approved.
	LastPayout() Payout
}
