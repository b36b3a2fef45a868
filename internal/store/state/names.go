package state

// This file lists the names of all sections. A name that ends with a slash is the prefix of many sections. Data directories and backups
// contain the names, so never change or reuse one.

// Sections of players and rooms.
const (
	DurableSection       = "d"     // present if the entity has durable state
	ExpirySection        = "z"     // when the entity expires, in Unix seconds
	TimersSection        = "t"     // the timers of the game's parts
	CallsSection         = "q"     // the awaited replies that are lost if the entity gets another owner
	TasksSection         = "gt"    // the tasks that the next owner restarts
	RequestPrefix        = "q/"    // + sequence number: a request that is retried until it has a reply
	OutcomePrefix        = "done/" // + ref/session/caller's key: the cached reply to another entity's call
	OffsetSection        = "o"     // the position of the stream
	PushPrefix           = "o/"    // + offset: a PUSH frame
	DeliveryPrefix       = "d/"    // + number: a message of Deliver that has no outcome yet
	ParkedDeliveryPrefix = "dl/"   // + id: a parked message of Deliver
	ExecutedPrefix       = "e/"    // + sender's key, NUL, number: the outcomes of received messages
	ExpiredNumberSection = "e"     // the highest number among the outcomes that have expired
	WatchPrefix          = "u/"    // + ref: a monitor of another entity, node or worker
	IncarnationSection   = "ul"    // the incarnation that monitors of this entity see
)

// Sections of players.
const (
	PlayerPartPrefix     = "p/" // + topic: the snapshot of a player part
	SessionSection       = "s"  // the session
	RefsSection          = "k"  // the highest ref, the highest evicted one, and the refs that may be retried
	ReplyPrefix          = "a/" // + ref: sequence number, fingerprint of the call, and REPLY frame
	DeferredCallsSection = "w"  // the refs of the calls whose replies are deferred
	SeenStandingPrefix   = "n/" // written by 0.1, and deleted on restore
	TallyPrefix          = "y/" // + topic, NUL, round: the player's contribution
	AccountSection       = "ac" // the link, the erasure and the ban
	LoggedInSection      = "li" // present if the player has logged in, other than as a guest, since its last erasure
	RoomOfPartPrefix     = "i/" // + topic: the incarnation of the room that a player part belongs to; then a digest if it has settled
	FinalPushesPrefix    = "f/" // + topic: the final pushes of a room that has closed
	ViewsSection         = "v"  // the topics whose player part is synchronized, separated by spaces
)

// Sections of rooms.
const (
	RoomPartSection        = "g"   // the snapshot of the room part
	EntryPrefix            = "k/"  // + table, NUL, key: an entry of a table or board
	MemberPrefix           = "m/"  // + player: a member
	GatewaysSection        = "n"   // the nodes of members' sockets, to which members refer by index; then the HistoryTerm
	RemovalPrefix          = "rm/" // + player: an unconfirmed removal
	StandingPrefix         = "x/"  // written by 0.1, and deleted on restore
	LastStandingSection    = "x"   // the version of the standing that the room last published
	RoomIncarnationSection = "i"   // distinguishes successive rooms with the same topic
	RoundsSection          = "c"   // the rounds that are being collected
	ClockSection           = "ck"  // the play clock
)

// Sections that exist only while an entity is replaced on its worker after a panic. The copies do not get them.
const (
	QuarantineSection = "qq" // the quarantines of the entity's senders, and then its own
	WatchersSection   = "uh" // the entities that monitor this one
)

// Sections that replicas and stores write.
const (
	// RetiredPoisonSection is ignored. Version 0.1.0 listed commands in it whose handlers never returned.
	RetiredPoisonSection = "!"

	// DamagedSection is the only section of an entity that could not be read when its files were rewritten, or when a node got its
	// partition. Without it, that node would mistake the entity for a new one, and serve an empty account. See store.DamageMark.
	DamagedSection = "!damaged"
)
