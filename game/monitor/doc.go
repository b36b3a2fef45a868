// Package monitor tells a game's parts when another player, room, node or worker has ended, and where one runs. It builds on package game.
//
//   - Learn of an end, once: [Watch], [WatchNode] or [WatchWorker], with the hook [OnDown]. [Unwatch] cancels.
//   - Ask whether a player is online now: [Find], with the hook [OnFound].
//   - Find out which node runs a part: [Locate].
//
// A room needs no monitor for its own members: it has [game.OnLeave] and [game.OnConnection].
//
// Both kinds of parts can set monitors, which survive crashes and moves. A function that takes a context may be called only during the
// handler that got it. As with the context's own methods, its effect is rolled back if the handler fails.
package monitor
