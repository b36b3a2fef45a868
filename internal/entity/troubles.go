package entity

import (
	"maps"
	"sync"

	"gamed/internal/entity/deliver"
)

// Trouble is what an operator has to know about one entity.
type Trouble struct {
	Unreadable string // why this version of a game cannot read the entity's state; "": it can
	Letters    []deliver.Letter
}

// Troubles has the troubles of a node's entities, so that `gamed check` need not ask a million of them. The zero value is empty, and nil
// ignores all reports. Any goroutine may use it.
type Troubles struct {
	mu    sync.Mutex // guards byKey
	byKey map[string]Trouble
}

// maxUnreadable limits the entities that are remembered only because they are unreadable. They stay in the list when they leave memory.
const maxUnreadable = 1000

func (t *Troubles) update(key string, change func(*Trouble)) {
	if t == nil {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	trouble := t.byKey[key]
	change(&trouble)
	delete(t.byKey, key)

	if len(trouble.Letters) > 0 || trouble.Unreadable != "" && len(t.byKey) < maxUnreadable {
		if t.byKey == nil {
			t.byKey = map[string]Trouble{}
		}
		t.byKey[key] = trouble
	}
}

// Of returns the troubles by the key of their entity. It first forgets those of entities that other nodes own now.
func (t *Troubles) Of(isMine func(key string) bool) map[string]Trouble {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byKey, func(key string, trouble Trouble) bool { return len(trouble.Letters) == 0 && !isMine(key) })
	return maps.Clone(t.byKey)
}

// reportUnreadable turns `gamed check` red, so that an upgrade stops at its first node.
func (r *Runtime) reportUnreadable(p *Part, cause string) {
	r.deps.Log.Error("this version of the game cannot read a saved state", "key", r.Key, "topic", p.Topic, "err", cause)
	r.deps.Troubles.update(r.Key, func(t *Trouble) { t.Unreadable = p.Topic + " " + cause })
}
