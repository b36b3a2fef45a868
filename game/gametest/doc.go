// Package gametest tests games without sockets, nodes or real delays. A test acts as several players in one [World],
// whose clock moves only when the test advances it or waits for a reply:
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
// The World runs the server's own player and room code, so sessions, limits, quarantine and rollback behave as in
// production. Only sockets, the store and the clock are faked.
//
// # Bugs that it detects
//
// A real server moves parts between nodes and restores them after crashes. To simulate that, the World rebuilds the part
// from its last committed state after every message. Data kept outside the state is lost, so any test that relies on it
// fails.
//
// The test fails immediately if a read-only function modifies the state, or a push or reply is too large for clients. It
// also fails if a handler blocks, a Deliver event has no receiver, or a rejection is not handled. The World overwrites
// each payload when its handler returns, which exposes handlers that retain the bytes. If a handler panics, the caller
// gets "internal", and all changes are rolled back.
//
// # Guarantees
//
// Messages are handled one at a time, in the order sent. A World is not safe for concurrent use. Faults happen only when
// the test injects them: [World.Faults], [World.StoreDown], [World.LoseStandings], [World.Crash], [World.Restart],
// [World.Stall], [World.LoseSockets].
package gametest
