// Package part is the contract between the runtime and a game's code. A part is one game's code and state inside a player or a room. The
// runtime gives a part a [Context] and a [Message]. The part records its effects in the context's [Outcome], and the runtime applies them
// after the handler has returned.
//
// The contract is two interfaces, [Player] and [Room], and the struct [Capabilities]. Every method is required, so a wrapper that omits
// a hook does not compile. What the runtime must know without running a hook is declared in the Capabilities of the part's [Kind].
//
// Game authors do not see this package, and it is not an API for writing games. Package game builds parts from their typed functions, and
// records the effects. Hooks and effects have the names that they have there. Write a test's game with package game too, unless it must do
// what no game can.
//
// Nothing here blocks, and nothing is safe for concurrent use: a worker owns its Context.
package part
