// Package game is the package that you write a game with: you write a struct and functions, and the server does everything else. It runs your
// functions on many nodes, keeps the state when a node dies, and sends every answer to the right player.
//
// This is a complete game. Everybody in a room presses one button, and everybody sees how often it was pressed:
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
// A client plays it by calling the events "join" and "press" on the topic "button:red". The topic "button:blue" is another room.
//
// The server decodes the payload for the function, and refuses one that does not fit. It saves the struct whenever a function has changed it.
// If the function returns an error or panics, everything that it did is undone.
//
// docs/games.md teaches the rest step by step: ticks, teams, leaderboards, money and matchmaking.
//
// # Player part and room part
//
// A game has a player part, a room part, or both. The choice decides how many players the game can have:
//
//   - The player part ([Player]) exists once for each player. Player parts run on all nodes at the same time. Put everything here that
//     belongs to one player: answers, balance, inventory.
//   - The room part ([Room]) exists once for each topic. It runs on one node and handles one message at a time. Put only those things
//     here that players share.
//
// A client's call goes to the player part if the game has one, otherwise to the room part. The player part can pass a call on to the room
// with [Context.Forward].
//
// Example: in a quiz the player part checks its player's answers, and the room only asks the questions. So a million answers are a
// million small messages on all nodes, and the room gets one sum.
//
// # Two ways to write a part
//
// [RoomOf] and [PlayerOf] make a part from a struct and functions, as above. Begin with them. [On] tells how the functions look, and
// [RoomContext] and [PlayerContext] have what they can do.
//
// Or implement [Room] or [Player] yourself. You then read payloads and encode the state by hand. That allocates less memory, so echo and
// trivia do it. It is also the only way to tasks, monitors and tallies. The rest of this page is about these parts. Most of it holds for both.
//
// # Rules for handlers
//
// A handler acts only through its [Context]. The server carries out all its actions in order, after the handler has returned. If the
// handler panics, none of them happens. The caller then gets the code "internal", and the part continues from its last committed state.
//
//   - A handler must not block: no sleeping, no I/O, no locks. Start slow work with [Context.Go]. Its result comes back as a message.
//   - Use [Context.Now] for the time and [Context.After] for a timer.
//   - After a change of the state call [Context.Changed], or the change is lost. With [Context.Durable] the player gets the answer only
//     when the change is in the database.
//   - The server keeps state for ever, unless the part calls [Context.ExpireAfter].
//
// A handler answers with [Context.Reply] or refuses with [Context.Fail]. If it does neither, the answer is an empty map. The code of a
// refusal tells the client what to do next. After busy or unavailable the client sends the same call again; the server therefore undoes
// everything that the handler did. After invalid, forbidden or conflict the client does not send it again, and changes stay.
//
// # Messages
//
// To clients:
//
//	Broadcast        to all members of the room, in order; members who reconnect get what they missed
//	  with options   to a group, to all but one, or only the newest to slow clients; not repeated after a reconnect
//	Send             to one member
//	Push             from a player part to its own player, in order
//
// Between parts, of the same game or of different games:
//
//	Deliver          executed exactly once, even if nodes crash or entities move: money, prizes, items
//	Call             at most once; Answered gets the answer, or an error when there is none
//	Cast             at most once, without an answer
//	Notify           from a room to the player parts of all its members
//	Share            from a room to each node, where the player parts of its members read it
//	Tally, Collect   from player parts to the room: exact sums, for any number of players
//
// Use [Context.Deliver] for everything that must not be lost or doubled. Example: a shop sells a sword for 10 coins. One handler takes
// the coins and delivers the sword. If the player's bag is full, it refuses the sword, and the shop gives the coins back:
//
//	func (p *shop) buy(c *game.Context) {
//		p.coins -= 10
//		c.Changed()
//		c.Deliver(game.Address{Player: c.Self().Player, Topic: "bag:"}, "put", game.NewMap().Text("item", "sword"))
//	}
//
//	func (p *shop) Delivered(c *game.Context, d *game.Delivery) {
//		if d.Code != protocol.CodeOK {
//			p.coins += 10
//			c.Changed()
//		}
//	}
//
// # Who is online
//
//   - [Context.Find] asks whether a player is connected.
//   - [Context.Where] returns the node that an entity is on.
//   - [Context.Monitor] tells a part once when a player's session or a room has ended.
//   - A part that is a [Leaver], [Dropper] or [Resumer] is told when a member leaves, loses its connection, or reconnects.
//
// # Test and run
//
// Package game/gametest runs a game without sockets and without waiting. It loses and repeats messages if a test asks for it. It also
// finds the usual mistakes: a forgotten Changed, a field missing in Snapshot, bytes that were kept too long.
//
//	func TestButton(t *testing.T) {
//		w := gametest.New(t, buttons)
//		ann := w.Player("ann")
//		ann.OK("button:red", "join", nil)
//		ann.OK("button:red", "press", nil)
//		if p := ann.Push("pressed"); p.Int("presses") != 1 {
//			t.Errorf("ann saw %s", p)
//		}
//	}
//
// A server with your game needs a main function of one line. examples/button is a complete program. README.md explains how to make it a
// module of its own:
//
//	func main() { gamed.Main(buttons) }
package game
