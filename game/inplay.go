package game

// InPlay says when seconds count for the player: in a show, or at a table with a turn timer. The client then notices within 6 s that its
// node has fallen silent, and resumes on another one. Otherwise an idle client needs 30 s. It costs one small write for each 4 s in which
// the player gets nothing else, so leave out those who only watch.
//
// f is asked after each message of the player's entity. It must be fast and change nothing, and it sees the zero state before [OnCreate].
// Its answer counts while the player is a member of the topic. In the topic without an id, such as "cards:", it also counts whenever the
// part has state.
func InPlay[S any](f func(S) bool) Handler[S, *PlayerContext] {
	return Handler[S, *PlayerContext]{handlerID{kind: "InPlay"}, func(l *handlers[S, *PlayerContext]) { l.isInPlay = f }}
}

// IsInPlay implements part.Player.
func (p *typedPlayer[S]) IsInPlay() bool {
	if p.isInPlay == nil {
		return false
	}
	needsUpgrade := p.foreign != nil && p.foreign.convert != nil
	return !needsUpgrade && p.isInPlay(p.state)
}
