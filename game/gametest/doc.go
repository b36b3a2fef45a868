// Package gametest tests games without sockets, nodes or waiting. A test plays as several players in one [World], whose clock moves only
// when the test advances it or waits for an answer:
//
//	func TestGreet(t *testing.T) {
//		w := gametest.New(t, greet.Game())
//		ann, bob := w.Player("ann"), w.Player("bob")
//		ann.OK("greet:hall", "join", nil)
//		bob.OK("greet:hall", "join", nil)
//		ann.OK("greet:hall", "wave", wave{Times: 2})
//		if p := bob.Push("waved"); p.Int("times") != 2 {
//			t.Errorf("bob saw %s", p)
//		}
//		w.Advance(time.Minute) // timers fire in their order
//	}
//
// The World runs the server's own players and rooms. So sessions, limits, quarantine and undoing are the real ones. Only sockets, the store
// and the clock are replaced.
//
// # Mistakes that it finds
//
// A real server moves parts between nodes and restores them after crashes. So after every message the World drops the part and creates it
// again from its last committed state. The first test that looks then finds data that is kept outside the state.
//
// The test fails at once when a function that must not change the state does, and when a push or answer is too large for clients. It
// also fails when a handler blocks, when nobody receives the event of a Deliver, and when no handler takes a refusal.
// The World overwrites a payload when its handler returns, so a test also finds bytes that were kept too long. When a handler panics, the
// caller gets "internal", and all its changes are undone.
//
// # Promises
//
// Messages are handled one at a time, in the order of sending. A World belongs to one test goroutine.
// Faults happen only when the test asks for them: [World.Faults], [World.StoreDown], [World.LoseStandings], [World.Crash],
// [World.Restart], [World.Stall], [World.LoseSockets].
package gametest
