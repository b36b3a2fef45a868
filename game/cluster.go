package game

import (
	"gamed/internal/part"
	"gamed/internal/part/codec"
)

// Cluster is a handle for querying the cluster that runs a part. It is valid only during the handler.
type Cluster struct{ ctx *Context }

// Cluster returns the handle for the part's cluster.
func (c *Context) Cluster() Cluster { return Cluster{ctx: c} }

// IsIsland reports whether the server runs with --island, as one of several clusters that play the same show. Each cluster has its own
// players, so a name may then refer to a player who exists only in another cluster.
func (c Cluster) IsIsland() bool { return c.ctx.raw.Cluster.IsIsland() }

// Locate returns the name of the node that runs a part now, or "" during a failover.
func (c Cluster) Locate(a Address) string {
	node, _ := c.ctx.raw.Cluster.Where(part.Address(a))
	return node
}

// Find asks whether a player is online, without creating the player's state. [OnFound] gets the result. Find panics if the part has no
// OnFound.
func (c Cluster) Find(player string) {
	c.ctx.requireHandler("OnFound", "")
	c.ctx.raw.Find(player, encodeTag(handlerID{kind: "OnFound"}, Encode(player)))
}

// OnFound gets the result of [Cluster.Find]. err is not_found without a session, or unavailable after 5 s.
func OnFound[S any, C AnyContext](f func(s *S, c C, player string, isConnected bool, err error)) Handler[S, C] {
	return answerHandler(handlerID{kind: "OnFound"}, codec.Unchecked, func(s *S, c C, player string, found struct{ Socket bool }, err error) {
		f(s, c, player, found.Socket, err)
	})
}
