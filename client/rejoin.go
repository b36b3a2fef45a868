package client

import (
	"context"
	"maps"
	"slices"

	"gamed/game"
)

// resend sends the open calls on a new connection, in the order in which they were started.
//
// A resumed session knows the refs of these calls, so they keep them. In a new session the client first joins its topics again, because
// the calls that follow may need that. Calls that were sent in the lost session fail. All others get new refs. The caller holds the mutex.
func (c *Client) resend(resumed bool, missed map[string]bool) {
	open := c.openCalls()
	if !resumed {
		for _, k := range open {
			if k.sent && k.event != "join" { // a join may be repeated
				c.finish(k, answer{err: ErrSessionLost})
			}
		}
		open = slices.DeleteFunc(open, func(k *call) bool { return c.open[k.ref] != k })
		clear(c.open)
	}
	c.queue = nil
	for _, topic := range slices.Sorted(maps.Keys(c.rooms)) {
		if _, joined := missed[topic]; !joined {
			c.queue = append(c.queue, c.joinAgain(topic))
		}
	}
	for _, k := range open {
		if !resumed {
			c.number(k)
		} else if k.sent {
			c.stats.resent.Add(1)
		}
		c.queue = append(c.queue, k)
	}
	c.flush()
}

// joinAgain opens a join for a topic that the player was in. The answer goes to OnPush, as the event "state". While the join is open, the
// topic is not one of the player's rooms, so another lost session does not start a second one.
func (c *Client) joinAgain(topic string) *call {
	delete(c.rooms, topic)
	delete(c.seen, topic)
	k := &call{topic: topic, event: "join", payload: game.Encode(nil), rejoin: true, answer: make(chan answer, 1)}
	c.number(k)
	c.tasks.Go(func() {
		ctx, stop := context.WithTimeout(c.ctx, c.opts.CallTimeout)
		defer stop()
		if _, err := c.outcome(ctx, k); err != nil && c.ctx.Err() == nil {
			c.notes.tell(note{topic: &TopicLost{Topic: topic, Err: err}})
		}
	})
	return k
}
