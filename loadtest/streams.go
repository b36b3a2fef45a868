package loadtest

import (
	"errors"
	"fmt"
	"sync"

	"gamed/client"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report"
)

// streamWatcher finds the numbered pushes that one client has missed. A scenario could hardly do that itself: the client drops a push that
// comes twice or out of order before OnPush gets it. It is safe for concurrent use.
type streamWatcher struct {
	mu         sync.Mutex
	gaps       map[string][]client.Gap // by topic
	hasResumed bool
	unreplayed int64 // topics whose pushes a resume could not replay. The client reports no gap for those

	// A join of a topic that the client has joined before resets its offsets, while pushes of the earlier membership are still on their way.
	// The client then counts duplicates that are not the server's fault.
	joins                  map[string]int // by topic
	hasRejoined            bool
	duplicatesBeforeRejoin uint64
}

func newStreamWatcher() *streamWatcher {
	return &streamWatcher{gaps: map[string][]client.Gap{}, joins: map[string]int{}}
}

// recordJoin is called before c sends a join.
func (w *streamWatcher) recordJoin(c *client.Client, topic string) {
	duplicates := c.Stats().Duplicates
	w.mu.Lock()
	defer w.mu.Unlock()

	w.joins[topic]++
	if w.joins[topic] > 1 && !w.hasRejoined {
		w.hasRejoined = true
		w.duplicatesBeforeRejoin = duplicates
	}
}

func (w *streamWatcher) recordGap(gap client.Gap) {
	w.mu.Lock()
	defer w.mu.Unlock()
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
	for _, isMissed := range c.Missed {
		if isMissed {
			w.unreplayed++
		}
	}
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

// report adds the pushes that a player's client c has missed, or has got twice or out of order. It returns how many more duplicates a
// repeated join can explain, and how often a resume could not replay a topic.
func (w *streamWatcher) report(c *client.Client, player string, found *check.Findings) (doubtful, unreplayed int64) {
	duplicates := c.Stats().Duplicates
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.hasRejoined {
		doubtful = int64(duplicates - w.duplicatesBeforeRejoin)
		duplicates = w.duplicatesBeforeRejoin
	}
	if duplicates > 0 {
		found.Merge(check.Violation{Kind: check.StreamDoubled, Count: int64(duplicates),
			Examples: []string{fmt.Sprintf("%s: pushes that came twice, or after a later one: %d", player, duplicates)}})
	}

	for topic, gaps := range w.gaps {
		for _, gap := range gaps {
			found.Merge(check.Violation{Kind: check.StreamGap, Count: int64(gap.To - gap.From + 1),
				Examples: []string{fmt.Sprintf("%s, topic %q: offsets %d to %d are missing, or came too late", player, topic, gap.From, gap.To)}})
		}
	}
	return doubtful, w.unreplayed
}

// checkStreams reports the findings about the player's current client. Call it once for each client, when the player is done with it.
func (p *Player) checkStreams() {
	if w := p.streams.Swap(nil); w != nil {
		p.run.mu.Lock()
		defer p.run.mu.Unlock()
		doubtful, unreplayed := w.report(p.Client(), p.Name, &p.run.streamFindings)
		p.run.doubtfulPushes += doubtful
		p.run.unreplayed += unreplayed
	}
}

// judgeStreams adds the findings about pushes to the report. The caller holds the mutex.
func (r *run) judgeStreams(result *report.Report) {
	if r.scenario.MayLoseSessions && len(r.checks) == 0 { // it checks its pushes elsewhere, or its verdict claims nothing
		return
	}

	found := r.streamFindings.List()
	result.Unreplayed = r.unreplayed
	result.DoubtfulPushes = r.doubtfulPushes
	mayUndoPushes := len(result.Lossy) > 0 || r.crowd.HasPowerCut()
	if mayUndoPushes || r.scenario.MayLoseSessions {
		result.DoubtfulPushes += check.Sum(found, check.Lost) + check.Sum(found, check.Doubled)
	} else {
		result.AddViolations(found...)
	}
}
