package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
)

// sink is a store that accepts every record.
type sink struct{ Saver }

func (sink) Put(store.Record, func()) bool { return true }

// The state is large, or the process got no CPU while it encoded a small one.
func TestASlowSaveDoesNotPutOffTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, owner, _ := copied()
		w.send(owner, 1)
		o, p := &owner.entities[simKeys[0]].o, owner.pol
		router := shard.NewRouter(owner.id, nil, nil)
		defer router.Close()
		p.Router, p.Store = router, sink{}
		saved := o.Save(p, simKeys[0], func(*state.Change) { time.Sleep(100 * time.Millisecond) }, nil)
		o.schedule(p, time.Now(), true)
		if due, _ := o.Deadline(); !saved || time.Until(due) > time.Second/2 {
			t.Errorf("saved: %t; the next change is saved after %v", saved, time.Until(due))
		}
	})
}
