package player

import (
	"bytes"
	"testing"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
	"gamed/protocol"
)

// disk is a store that has each record at once. It keeps the last one.
type disk struct{ last store.Record }

func (d *disk) Put(r store.Record, _ func()) bool { d.last = r; return true }
func (*disk) Has(uint16, string) bool             { return false }
func (*disk) Ready(uint16) error                  { return nil }

func (r *rig) withDisk() *disk {
	d := &disk{}
	r.deps.Replica.Store = d
	return d
}

// playOnce lets ann log in, make one call, and lose the connection.
func (r *rig) playOnce(topic, event string, payload part.Payload) protocol.Code {
	r.hello(1, "")
	code := r.call(1, 1, topic, event, payload).Status
	r.post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
	return code
}

func (r *rig) mayLeave() (idle bool) {
	r.entity(func(w *shard.Worker, p *Entity) { idle = p.Idle(w) })
	return idle
}

// evicted waits until ann has left memory, here and on the copy. It returns her stored state.
func (r *rig) evicted(d *disk) state.Sections {
	r.t.Helper()
	time.Sleep(30 * time.Minute)
	if r.copy() != nil || r.pair.Owner.Knows(ann, shard.PartitionOf(ann)) {
		r.t.Fatal("ann is still in memory")
	}
	s, err := replica.Stored(&d.last)
	if err != nil {
		r.t.Fatalf("the store has %+v: %v", d.last, err)
	}
	return s
}

func TestOldTalliesKeepNoPlayerInMemory(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		d := r.withDisk()
		r.playOnce("solo:", "tally", part.NewMap().Text("round", "r").Int("slot", 1).Payload())
		time.Sleep(5 * time.Minute)
		if r.mayLeave() {
			t.Error("ann may leave memory while her round can be collected")
		}
		if s := r.evicted(d); s[entity.PlayerSection+"solo:"] == nil {
			t.Errorf("the store has %q", s)
		}
	})
}

// After a rollback a node may lack a game. The player's state of that game must be there after the next upgrade.
func TestStateOfAnUnknownGameStaysInTheStore(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		d, gold := r.withDisk(), []byte("gold")
		if err := r.workers.Restore(ann, state.Sections{entity.PlayerSection + "newer:": gold}); err != nil {
			t.Fatal(err)
		}
		if r.playOnce("newer:", "add", nil) == protocol.CodeOK {
			t.Error("a call to the unknown game was executed")
		}
		if s := r.evicted(d); !bytes.Equal(s[entity.PlayerSection+"newer:"], gold) {
			t.Errorf("the store has %q", s)
		}
	})
}

// The store may have refused the state in the old term. The worker can look for idle players before it has told them of the new table.
func TestAPlayerStaysUntilSavedInTheNewTerm(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.withDisk()
		r.playOnce("solo:", "add", nil)
		time.Sleep(5 * time.Minute)
		if !r.mayLeave() {
			t.Fatal("ann is not idle")
		}
		next := &shard.Table{Term: 2, Nodes: []shard.NodeID{{Name: "owner", Boot: 1}}}
		next.PartTerm[shard.PartitionOf(ann)] = 2
		r.pair.Owner.Install(next.Seal())
		if r.mayLeave() {
			t.Error("ann may leave memory, although she was saved in the old term only")
		}
	})
}
