package player

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/game"
	"gamed/internal/cli/catalog"
	"gamed/internal/entity"
	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// runStored is run with a database that has a state of ann.
func runStored(t *testing.T, stored state.Sections, f func(t *testing.T, r *rig, db store.Database)) {
	t.Helper()
	tier.InFakeTime(t, func(t *testing.T) {
		db := storetest.NewDatabase()
		r := newRigWith(t, store.InDatabase)
		defer r.Close()
		_, claimErr := db.SwapClaim(t.Context(), store.Claim{}, store.Claim{Cluster: 1})
		write := store.Write{Key: ann, IsWhole: true, Edits: stored.Change().Edits()}
		_, err := db.Save(t.Context(), 1, []store.Batch{{Partition: shard.PartitionOf(ann), Serial: 1, Writes: []store.Write{write}}})
		if err := errors.Join(claimErr, err); err != nil {
			t.Fatal(err)
		}
		go replica.NewStoreWriter(r.Pair.Owner, replica.StoreWriterOptions{Store: db,
			AlarmOf:  entity.AlarmOf,
			IsNeeded: func(string, state.Sections) bool { return false },
			Log:      r.deps.Log, Registerer: prometheus.NewRegistry()}).Run(t.Context())
		time.Sleep(time.Second)
		f(t, r, db)
	})
}

// evicted waits until ann is evicted from the owner and the copy. It returns her stored state.
func (r *rig) evicted(db store.Database) state.Sections {
	r.t.Helper()
	time.Sleep(20 * time.Minute)
	if r.Copy() != nil || len(r.Pair.Owner.Keys(shard.PartitionOf(ann), func(string) bool { return true })) > 0 {
		r.t.Fatal("ann is still in memory")
	}
	found, err := db.Load(r.t.Context(), shard.PartitionOf(ann), ann, 0)
	if err != nil {
		r.t.Fatal(err)
	}
	return found.Sections
}

// playOnce lets ann log in, make one call, and lose the connection.
func (r *rig) playOnce(topic, event string, payload part.Payload) protocol.Code {
	r.hello(1, "")
	code := r.call(1, 1, topic, event, payload).Status
	r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
	return code
}

func (r *rig) mayLeave() (idle bool) {
	r.entity(func(w *shard.Worker, p *Entity) { idle = p.CanEvict(w) })
	return idle
}

func TestPlayer_EvictedDespiteOldTallies(t *testing.T) {
	runStored(t, nil, func(t *testing.T, r *rig, db store.Database) {
		r.playOnce("solo:", "tally", part.NewMap().Text("round", "r").Int("slot", 1).Payload())
		time.Sleep(5 * time.Minute)
		if r.mayLeave() {
			t.Error("CanEvict = true while the round can be collected, want false")
		}
		if s := r.evicted(db); s[state.PlayerPartPrefix+"solo:"] == nil {
			t.Errorf("stored sections = %q, want the solo: part among them", s)
		}
	})
}

// After a rollback, a game may be missing on a node. The player's state for that game must survive until the next upgrade.
func TestStore_PreservesUnknownGameState(t *testing.T) {
	gold := []byte("gold")
	runStored(t, state.Sections{state.PlayerPartPrefix + "newer:": gold}, func(t *testing.T, r *rig, db store.Database) {
		if r.playOnce("newer:", "add", nil) == protocol.CodeOK {
			t.Error("a call to the unknown game was executed")
		}
		if s := r.evicted(db); !bytes.Equal(s[state.PlayerPartPrefix+"newer:"], gold) {
			t.Errorf("stored sections = %q, want the unknown game's state unchanged", s)
		}
	})
}

type outbox func(*envelope.Envelope)

func (o outbox) Route(e *envelope.Envelope) { o(e) }

// The receiver forgets an outcome that the sender confirms. If a power cut then brought the message back, it would be executed again.
func TestDurableMessage_OutcomePersistedBeforeAck(t *testing.T) {
	runStored(t, state.Sections{}, func(t *testing.T, r *rig, db store.Database) {
		r.deps.Games["gift"] = &catalog.Of(game.Game{Name: "gift", Player: game.PlayerOf(
			game.On("give", func(_ *game.None, c *game.PlayerContext, _ game.None) (game.None, error) {
				c.Deliver(game.Address{Player: "bob", Topic: "gift:"}, "take", nil)
				c.Durable()
				return game.None{}, nil
			}))})[0]

		nextBatch := func() deliver.Batch {
			for range 1000 {
				for _, s := range r.Drain() {
					if s.Kind == envelope.Deliver {
						return envelopetest.As[deliver.Batch](&s.Envelope)
					}
				}
				time.Sleep(time.Millisecond)
			}
			t.Fatal("ann sent no Deliver batch within 1 s")
			return deliver.Batch{}
		}

		isPending := func() bool {
			found, err := db.Load(t.Context(), shard.PartitionOf(ann), ann, 0)
			return err != nil || deliver.HasPending(found.Sections)
		}
		r.hello(1, "")
		r.Post(envelope.Envelope{Kind: envelope.Frames, Conn: 1, Node: far, Payload: frames{}.call(1, "gift:", "give", nil)})
		message := nextBatch()

		if !isPending() {
			t.Fatal("the message was sent before it was persisted")
		}

		new(deliver.Endpoint).Receive(new(state.Change), time.Now(), envelope.PlayerPrefix+"bob", &message,
			outbox(func(e *envelope.Envelope) { r.Post(*e) }), func(*deliver.Incoming) part.Reply { return part.Reply{Code: protocol.CodeOK} })
		if confirmation := nextBatch(); confirmation.First() != nil || isPending() {
			t.Errorf("confirmation = %v, pending in the store = %t, want an empty batch and false", confirmation, isPending())
		}
	})
}

// Ann waves before the node knows that its store is down. The flush that her message waits for is then abandoned.
func TestDeliver_LeavesWhenItsFlushIsAbandoned(t *testing.T) {
	for _, isDurable := range []bool{false, true} {
		runStored(t, state.Sections{}, func(t *testing.T, r *rig, db store.Database) {
			r.deps.Games["wave"] = &catalog.Of(game.Game{Name: "wave", Player: game.PlayerOf(
				game.On("wave", func(_ *game.None, c *game.PlayerContext, _ game.None) (game.None, error) {
					c.Deliver(game.Address{Player: "bob", Topic: "wave:"}, "waved", nil)
					if isDurable {
						c.Durable()
					}
					return game.None{}, nil
				}))})[0]
			r.hello(1, "")
			db.(*storetest.Memory).SetDown(true)
			r.send(1, frames{}.call(1, "wave:", "wave", nil))
			time.Sleep(5 * time.Second)
			r.Pair.Owner.Tick(time.Now())

			batches := r.Take(func(s sent) bool { return s.Kind == envelope.Deliver })
			switch {
			case isDurable && len(batches) > 0:
				t.Error("a durable message has left before it was persisted")
			case !isDurable && (len(batches) == 0 || !batches[0].Flags.Has(envelope.FlagUnsaved)):
				t.Errorf("batches sent while the store is down = %+v, want one with FlagUnsaved", batches)
			}
		})
	}
}
