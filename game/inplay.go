package game

// InPlay declares when a player needs fast failure detection, such as in a show or at a table with a turn timer. The client then detects an
// unresponsive node within 6 s, and resumes on another one. Otherwise an idle client takes 30 s. The cost is one small heartbeat for every
// 4 s without other traffic, so exclude players who only watch.
//
// f is called after each message to the player's entity. It must be fast and read-only, and it sees the zero state before [OnCreate]. Its
// result applies while the player is a member of the topic. In the topic without an id, such as "cards:", it also applies whenever the part
// has state.
//
// A player whose token expires during play may go on calling the topic until five minutes after the play, and for an hour at most.
func InPlay[S any](f func(S) bool) Handler[S, *PlayerContext] {
	return newHandler(handlerID{Kind: "game.InPlay"}, func(l *handlers[S, *PlayerContext]) { l.isInPlay = f })
}

// InPlay implements part.Player.
func (p *typedPlayer[S]) InPlay() bool {
	if p.isInPlay == nil {
		return false
	}
	needsUpgrade := p.foreign != nil && p.foreign.convert != nil
	return !needsUpgrade && p.isInPlay(p.state)
}
