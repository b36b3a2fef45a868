package room

import (
	"slices"
	"time"

	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
)

// closedRounds lists the rounds that a room has closed recently, for nodes that have started since. Such a node would accept answers that
// no sum includes, for example while a branch waits for the result from the lead.
type closedRounds []closedRound

type closedRound struct {
	Attempt tally.Attempt `msgpack:"attempt"`
	At      int64         `msgpack:"at"` // Unix seconds of the cluster's clock
}

const maxClosedRounds = 4

func (l *closedRounds) add(now time.Time, attempt tally.Attempt) {
	*l = append(*l, closedRound{Attempt: attempt, At: now.Unix()})
	*l = slices.Delete(*l, 0, max(len(*l)-maxClosedRounds, 0))
}

// announce sends the list to all nodes, whose players then drop their contributions to these rounds. A new node gets the list in time,
// because it is in several partition tables before it owns a partition.
func (l closedRounds) announce(now time.Time, r *Entity) {
	for _, round := range l {
		if now.Sub(time.Unix(round.At, 0)) >= tally.RoundTTL {
			continue
		}
		for _, node := range r.deps.Replica.Router.Table().Nodes {
			r.Outbox.ToNode(node, envelope.Pack("", (*tally.Closed)(&round.Attempt)))
		}
	}
}
