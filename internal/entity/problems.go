package entity

import (
	"maps"
	"sync"

	"gamed/internal/entity/deliver"
)

// Problem is what an operator has to know about one entity.
type Problem struct {
	Unreadable    string // why this version of a game cannot read the entity's state; "": it can
	StuckMessages []deliver.StuckMessage
}

// ProblemRegistry collects the problems of a node's entities, so that `gamed check` need not ask a million of them. The zero value is
// empty, and nil ignores all reports. It is safe for concurrent use.
type ProblemRegistry struct {
	mu    sync.Mutex // guards byKey
	byKey map[string]Problem
}

// maxUnreadable limits the entities that are remembered only because they are unreadable. They stay in the list when they are evicted.
const maxUnreadable = 1000

func (t *ProblemRegistry) updateProblemOf(key string, change func(*Problem)) {
	if t == nil {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	problem := t.byKey[key]
	change(&problem)
	delete(t.byKey, key)

	if len(problem.StuckMessages) > 0 || problem.Unreadable != "" && len(t.byKey) < maxUnreadable {
		if t.byKey == nil {
			t.byKey = map[string]Problem{}
		}
		t.byKey[key] = problem
	}
}

// Current returns the problems by the key of their entity. It first forgets the entities that other nodes own now, unless they have stuck
// messages.
func (t *ProblemRegistry) Current(isMine func(key string) bool) map[string]Problem {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byKey, func(key string, problem Problem) bool { return len(problem.StuckMessages) == 0 && !isMine(key) })
	return maps.Clone(t.byKey)
}

// reportUnreadableState reports that this version of the game cannot read p's saved state. That makes `gamed check` fail, so that a rolling
// upgrade stops after the first node.
func (r *Runtime) reportUnreadableState(p *Part, errorText string) {
	r.deps.Log.Error("this version of the game cannot read a saved state", "key", r.Key, "topic", p.Topic, "err", errorText)
	r.deps.Problems.updateProblemOf(r.Key, func(t *Problem) { t.Unreadable = p.Topic + " " + errorText })
}
