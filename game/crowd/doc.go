// Package crowd lets one room count the answers of thousands or millions of players, as in a live quiz. It builds on package game. A game
// whose rooms have a few hundred players does not need it.
//
// A room handles one message at a time, so a crowd must not call it. Each player calls a player part instead, and those run on all nodes in
// parallel. The room publishes the question as a standing, the parts add the answers to a round, and the room gets one exact tally:
//
//	type poll struct{ Round string }
//	type voter struct{ Round string } // the last round in which the player has voted
//
//	func (p *poll) open(c *game.RoomContext, _ game.None) (game.None, error) {
//		round := crowd.NewRound(c)
//		round.Open(10 * time.Second)
//		p.Round = round.Name()
//		crowd.PublishStanding(c)
//		return game.None{}, nil
//	}
//
//	type choice struct {
//		Choice int `limit:"0..1"`
//	}
//
//	func (v *voter) vote(c *game.PlayerContext, in choice) (game.None, error) {
//		round := crowd.ReadStanding[poll](c).Round
//		if round == v.Round || !crowd.Add(c, round, in.Choice, 1) {
//			return game.None{}, game.Refuse(protocol.CodeTooLate, "you have voted, or the poll has closed")
//		}
//		v.Round = round
//		return game.None{}, nil
//	}
//
//	var polls = game.Game{
//		Name:        "poll",
//		PlayerParts: game.EndWithRoom,
//		Player:      game.PlayerOf(game.On("vote", (*voter).vote, game.Members)),
//		Room: game.RoomOf(
//			game.On("open", (*poll).open, game.Role("host")),
//			crowd.Standing(func(p poll, _ *game.RoomContext) poll { return p }),
//			crowd.OnTally(func(_ *poll, c *game.RoomContext, t crowd.Tally) { c.Broadcast("result", t.Slots[:2]) }),
//		),
//	}
//
// docs/guides/crowd-quiz.md explains a whole quiz, and package gametest tests one.
//
// # By purpose
//
//   - Tell the player parts the room's state: [Standing], [PublishStanding], [ReadStanding], [CatchUp].
//   - React to it in each part: [DerivedPushes], [OnStanding], [Settle]. Save writes to sockets: [BroadcastCorked].
//   - Count answers: [NewRound], [Round.Open], [Add], [SetScore], [OnTally]. Time them: [CountedTime].
//   - Ask all parts, such as for a leaderboard or an export: [Query], [Scan], [OnQuery], [OnQueryResult].
//   - Tell players that a server fault has stopped the clock: [OnStoppage], [CountDisplaced].
//   - Spread one room over all nodes: [Branched], [Mirror], [BranchMembers].
//   - Spread it over several clusters: [Islands], [SetCounted], [AskIsland], [Prize], [LastPayout].
//
// A function that takes a context may be called only during the handler that got it. As with the context's own methods, its effect is
// rolled back if the handler fails.
package crowd
