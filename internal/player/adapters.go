package player

// Each package that works on a player sees it through an adapter, which has only the methods that the package declares and documents. An
// adapter is one pointer, so converting it to an interface does not allocate.
type (
	host         struct{ player *Entity } // implements entity.Host
	accountOwner struct{ player *Entity } // implements accounts.Player
	contributor  struct{ player *Entity } // implements tallies.Player
	follower     struct{ player *Entity } // implements standings.Player
	roomVisitor  struct{ follower }       // implements roomchecks.Player
)
