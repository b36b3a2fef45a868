// Package part is the contract between the runtime and a game's code. A part is one game's code and state inside a player or a room. The
// runtime gives a part a [Context] and a [Message]. The part records its effects in the context's [Outcome], and the runtime applies them
// after the handler has returned.
//
// The contract is two interfaces, [Player] and [Room], and the struct [Capabilities]. Every method is required, so a wrapper that omits
// a hook does not compile. What the runtime must know without running a hook is declared in the Capabilities of the part's [Kind].
//
// Game authors do not see this package. Package game builds parts from their typed functions. Tests of the runtime
// implement [Player] and [Room] by hand.
//
// Nothing here blocks, and nothing is safe for concurrent use: a worker owns its Context.
package part
