package loadtest

import (
	"errors"
	"fmt"
	"sync"

	"gamed/client"
	"gamed/internal/loadtest/check"
)

// streamWatcher finds the numbered pushes that one client has missed. A scenario could hardly do that itself: the client drops a push that
// comes twice or out of order before OnPush gets it. It is safe for concurrent use.
type streamWatcher struct {
	mu         sync.Mutex
	gaps       map[string][]client.Gap // by topic
	hasResumed bool
}

func (w *streamWatcher) recordGap(gap client.Gap) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.gaps == nil {
		w.gaps = map[string][]client.Gap{}
	}
	w.gaps[gap.Topic] = append(w.gaps[gap.Topic], gap)
}

// recordPush forgets a gap that ends with the push "state", which replaces the missing pushes.
func (w *streamWatcher) recordPush(push client.Push) {
	if push.Event != "state" {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if gaps := w.gaps[push.Topic]; len(gaps) > 0 && gaps[len(gaps)-1].To+1 == push.Offset {
		w.gaps[push.Topic] = gaps[:len(gaps)-1]
	}
}

func (w *streamWatcher) recordConnect(c client.Connected) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hasResumed = w.hasResumed || c.Resumed
}

// recordTopicLost forgets the last gap of a room that may have closed while the client was disconnected. Such a room keeps only its last
// pushes.
func (w *streamWatcher) recordTopicLost(lost client.TopicLost) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if gaps := w.gaps[lost.Topic]; len(gaps) > 0 && w.hasResumed && errors.Is(lost.Err, client.ErrMembershipEnded) {
		w.gaps[lost.Topic] = gaps[:len(gaps)-1]
	}
}

// report adds the pushes that a player's client c has missed, or has got twice or out of order.
func (w *streamWatcher) report(c *client.Client, player string, found *check.Findings) {
	if n := c.Stats().Duplicates; n > 0 {
		found.Merge(check.Violation{Kind: check.StreamDoubled, Count: int64(n),
			Examples: []string{fmt.Sprintf("%s: pushes that came twice, or after a later one: %d", player, n)}})
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for topic, gaps := range w.gaps {
		for _, gap := range gaps {
			found.Merge(check.Violation{Kind: check.StreamGap, Count: int64(gap.To - gap.From + 1),
				Examples: []string{fmt.Sprintf("%s, topic %q: offsets %d to %d are missing, or came too late", player, topic, gap.From, gap.To)}})
		}
	}
}

// checkStreams reports the findings about the player's current client. Call it once for each client, when the player is done with it.
func (p *Player) checkStreams() {
	if w := p.streams.Swap(nil); w != nil {
		p.run.mu.Lock()
		defer p.run.mu.Unlock()
		w.report(p.Client(), p.Name, &p.run.streamFindings)
	}
}
