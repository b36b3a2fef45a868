package part

import (
	"errors"
	"fmt"

	"gamed/protocol"
)

// sampleIDs has one topic id of each shape: none, an ordinary one, and one of a room with branches. A game maps ids to kinds of parts with
// a function, so the kinds cannot be listed. Validate misses a kind that only other ids have, so the runtime must stay safe with an
// unvalidated kind.
var sampleIDs = []string{"", "1", "1..1"}

// Validate returns an error if the game is malformed, or combines hooks that cannot work together.
func (g *Game) Validate() error {
	switch {
	case !protocol.ValidGame(g.Name) || g.Name == "player":
		return fmt.Errorf("game %q: the name must be 1–32 of a-z, 0-9 and -, and not player", g.Name)
	case g.Player == nil && g.Room == nil:
		return fmt.Errorf("game %q has neither a player part nor a room part, so it has no code to run: set Game.Player or Game.Room", g.Name)
	}

	for _, id := range sampleIDs {
		if err := g.validateTopic(id); err != nil {
			return fmt.Errorf("game %q: %w", g.Name, err)
		}
	}

	hasBothParts := g.Player != nil && g.Room != nil
	switch {
	case hasBothParts && g.PlayerParts != EndWithRoom && g.PlayerParts != OutliveRoom:
		return fmt.Errorf("game %q has rooms and player parts, so set Game.PlayerParts: game.EndWithRoom deletes "+
			"a player's part after its room has closed, and game.OutliveRoom keeps it until it closes or expires itself", g.Name)
	case g.Room == nil && g.PlayerParts == EndWithRoom:
		return fmt.Errorf("game %q has no rooms, so game.EndWithRoom cannot apply to its player parts: remove Game.PlayerParts", g.Name)
	}
	return nil
}

func (g *Game) validateTopic(id string) error {
	if !g.TopicExists(id) {
		return nil
	}

	room := g.RoomCapabilities(id)
	player := g.PlayerCapabilities(id)
	hasRoot := g.TopicExists("")
	needsRoom := player.AmendsView || player.FollowsRoom

	switch {
	case room.OpenedByLobby && room.IsBranched:
		return errors.New("a Lobby or Matchmaker cannot open rooms with branches (as in the id friday..8): " +
			"remove Branched, or let HasTopic allow ids with branches only for other kinds of rooms")
	case room.OpenedByLobby && (!hasRoot || !g.RoomCapabilities("").OpensRooms):
		return errors.New(`a Lobby or Matchmaker runs in the topic without an id: allow the id "" in HasTopic, and use the same RoomOf for it`)
	case player.WatchesSession && (!hasRoot || !g.PlayerCapabilities("").WatchesSession):
		return errors.New(`OnSession runs only in the topic without an id: allow the id "" in HasTopic, and give OnSession to its player part`)
	case player.IsSynced && g.Room != nil && !hasRoot:
		return errors.New(`in a game with rooms, a player part's Sync runs only in the topic without an id: allow the id "" in HasTopic`)
	case needsRoom && g.Room == nil:
		return errors.New("OnView, OnStanding and OnQuery need a room part, but the game has no rooms: set Game.Room, or remove them")
	case player.NeedsStanding && !room.HasStanding && !room.OpensRooms:
		return errors.New("OnStanding and DerivedPushes need a room part that publishes state to its player parts: " +
			"add crowd.Standing to its RoomOf")
	}
	return nil
}
