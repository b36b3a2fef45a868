// Package game is the API for writing games. Here is a complete game, in which everybody in a room presses one button
// and sees the count:
//
//	type button struct{ Presses int }
//
//	func (b *button) press(c *game.RoomContext, _ game.None) (button, error) {
//		b.Presses++
//		c.Broadcast("pressed", *b)
//		return *b, nil
//	}
//
//	var buttons = game.Game{Name: "button", Room: game.RoomOf(game.On("press", (*button).press))}
//
//	func main() { gamed.Main(buttons) }
//
// A client calls "join" and "press" on the topic "button:red".
// docs/tutorials/write-a-game.md teaches the rest, and package gametest tests a game.
//
// # A first game
//
// Most games need only these:
//
//   - Declare the game: [Game], [RoomOf], [PlayerOf].
//   - Handle a client's call: [On], or [Read] if it changes nothing. [Context.Player] is the caller, and [Refuse] rejects the call.
//   - Admit players: [Seats], [OnJoin], [OnLeave], [RoomContext.Members].
//   - Show state to clients: [Sync]. Push an event: [RoomContext.Broadcast], [RoomContext.Send].
//   - Use time and randomness: [Context.After] with [OnTimer], [Context.Now], [Context.Rand].
//   - End a room: [Context.Close], [Context.ExpireAfter].
//
// # Hooks by purpose
//
// A hook turns one of your functions into a [Handler], for RoomOf or PlayerOf.
//
//   - Client calls: [On], [Read], [OnOther].
//   - Life cycle: [OnCreate], [OnClose], [OnSession], [Upgrade].
//   - Members: [Seats], [OnJoin], [OnSpectate], [OnLeave], [OnConnection].
//   - What clients see: [Sync], [SyncEvery], [View], [OnView], [OnReplay].
//   - Time: [OnTimer], [OnTick], [InPlay].
//   - Matchmaking: [Lobby], [PrivateRooms], [Matchmaker], [OnQueue].
//   - Exactly-once messages ([Context.Deliver]): [OnDeliver], [OnDelivered].
//   - Requests to other parts ([Context.Ask]): [OnAsk], [OnReply].
//   - Slow work ([Task]): [OnResult].
//   - Reports for operators: [Waits].
//
// A room can also keep leaderboards ([Board]) and large maps ([Table]) beside its state.
//
// # What few games need
//
//   - Package [gamed/game/crowd] counts the answers of thousands or millions of players in one room.
//   - Package [gamed/game/monitor] tells a part when another player, room or node has ended.
//
// # Parts
//
// The room part ([RoomOf]) exists once for each topic, and handles one message at a time. The player part ([PlayerOf])
// exists once for each player and topic. Player parts run on all nodes in parallel, so use them for everything that
// belongs to one player.
//
// # Handlers
//
// A handler receives the part's state and a context. When it returns, the server saves the state and then applies the
// handler's effects, such as pushes and timers. If the handler returns an error or panics, everything is rolled back. A
// handler must not block or retain its context. Use a [Task] for slow work.
//
// Five panics in ten seconds put the player or room into quarantine, where its calls fail with unavailable. The
// quarantine lasts 1 s, and doubles up to 5 min if the panics continue. If a player's messages cause a room's panics,
// the room rejects only that player.
//
// A stack overflow or an infinite loop takes down one node. That handler is then quarantined in that player or room
// until a new build runs.
//
// # Payloads
//
// A struct is encoded as a map with its fields in snake case: RetryMS becomes retry_ms. Times and durations are
// milliseconds. A client's payload that is missing a key or exceeds a limit is rejected as invalid. Unexported fields
// that a client would receive are an error, as is any tag other than these:
//
//	Bid  int    `limit:"1..100"`          // a number's value, a string's bytes or a list's length
//	Seat int    `msgpack:"place,optional"` // custom key; may be missing, as for a pointer field
//	Gift *item  `msgpack:",omitempty"`    // not sent when nil, zero or empty
//	Hand []card `json:"-"`                // hidden from clients; saved, and sent to other parts
//	Gold int    `was:"coins"`             // renamed; never remove the tag
//
// # State
//
// The server saves every field of a state, including unexported ones. A type that implements [encoding.BinaryMarshaler]
// or [encoding.TextMarshaler], and the matching unmarshaler, is saved with those methods, even as a map key. So a state,
// a table or a message to another part can hold a library's types, such as netip.Addr or big.Int. Equal values must
// marshal to equal bytes, and an error rolls back the handler. Numbers, strings and bytes are saved as they are, and
// payloads for clients never use marshalers.
package game
