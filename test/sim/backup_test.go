package sim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// Backups follow each other while players transfer money, first in a healthy cluster and then through faults.
func TestSimBackup_IsConsistentCut(t *testing.T) {
	seeds(t, 2, 2, func(w *world) {
		w.build(2+w.rnd.IntN(3), w.rnd.IntN(2), w.rnd.IntN(3) > 0, pick(w.rnd, kinds[1:]...))
		inTransit := 0
		w.isFaulty = true
		w.startScript(func(s *script) {
			for w.isFaulty && !s.isStopped {
				if accounts, isComplete := w.takeBackup(s); isComplete {
					inTransit += w.checkBackup(accounts)
				}
				s.sleep(step + w.randomDuration(300*time.Millisecond))
			}
		})

		if !w.run(time.Minute, func() bool { return inTransit >= 20 }) {
			w.fail("the backups of a minute have only %d transfers in transit, which proves too little", inTransit)
		}
		w.makeFaults([]string{"kill A", "kill A dark", "stop A", "move A", "pause", "lose A B", "clog A", "split", "cut-power", "store-down A",
			"slow-disk A", "mend", "mend"}, 4)
		w.isFaulty = false
		w.finishScripts()
	})
}

// localBackup is one owner's part of a backup.
type localBackup struct {
	owner    *node
	release  func()
	snapshot store.Scanner // nil if it has failed
	isDone   bool
}

// takeBackup models the steps of ops.Service.Backup, with a random delay before each request to an owner. The hold and the snapshot are the
// real ones. It returns the clients' accounts by key.
func (w *world) takeBackup(s *script) (accounts map[string]state.Sections, isComplete bool) {
	table := pick(w.rnd, w.slots...).core.Router.Table()
	var parts []*localBackup
	total := 0
	for _, n := range w.slots {
		owned := table.OwnedBy(n.id)
		for range owned.All {
			total++
		}
		if !owned.Empty() {
			parts = append(parts, &localBackup{owner: n})
		}
	}
	if total < shard.Partitions {
		return nil, false
	}

	const maxHoldTime = 5 * time.Second
	ctx, cancel := context.WithTimeout(context.Background(), maxHoldTime)
	defer cancel()
	maxDelay := pick(w.rnd, 20*time.Millisecond, 400*time.Millisecond)
	askEach := func(request func(*localBackup)) bool {
		for _, i := range w.rnd.Perm(len(parts)) {
			s.sleep(w.randomDuration(maxDelay))
			if !parts[i].owner.runs() || s.isStopped {
				return false
			}
			request(parts[i])
		}
		return true
	}

	isComplete = askEach(func(b *localBackup) { b.release = b.owner.core.HoldDelivers() }) &&
		askEach(func(b *localBackup) { b.start(ctx, table) })
	for _, b := range parts {
		if b.release != nil { // it was not started
			b.owner.afterInput = append(b.owner.afterInput, b.release)
			b.isDone = true
		}
	}
	if !isComplete {
		return nil, false
	}

	s.await("the snapshots", func() bool { return !slices.ContainsFunc(parts, func(b *localBackup) bool { return !b.isDone }) })
	if slices.ContainsFunc(parts, func(b *localBackup) bool { return b.snapshot == nil }) {
		return nil, false
	}
	return w.readAccounts(table, parts), true
}

// start takes the snapshot in the owner's process, and then ends the hold. It fails if the owners are no longer those of the table.
func (b *localBackup) start(ctx context.Context, table *shard.Table) {
	n := b.owner
	release := b.release
	b.release = nil
	hasSameOwners := func(t *shard.Table) bool {
		return t.Cluster == table.Cluster && t.OwnerTerm == table.OwnerTerm && t.IsCutOff == table.IsCutOff
	}

	defer n.w.scheduler.enter(n)()
	sched.Go(func() {
		hadSameOwners := hasSameOwners(n.core.Router.Table())
		snapshot, err := n.core.StoreWriter.Snapshot(ctx, table.OwnedBy(n.id))
		b.isDone = true
		if n.dead {
			return
		}

		release()
		if err == nil && hadSameOwners && hasSameOwners(n.core.Partitions.Table()) {
			b.snapshot = snapshot
		}
	})
}

func (w *world) readAccounts(table *shard.Table, parts []*localBackup) map[string]state.Sections {
	accounts := map[string]state.Sections{}
	for _, c := range w.clients {
		key := envelope.PlayerPrefix + c.name
		owner, _ := table.OwnerOf(shard.PartitionOf(key))
		snapshot := parts[slices.IndexFunc(parts, func(b *localBackup) bool { return b.owner.id == owner })].snapshot
		err := snapshot.Scan(context.Background(), shard.PartitionOf(key), func(r store.Record, damage error) error {
			if r.Key == key {
				accounts[key] = r.Sections
			}
			return damage
		})
		if err != nil {
			w.fail("backup: reading %s: %v", key, err)
		}
	}
	return accounts
}

// checkBackup checks that a backup is a consistent cut: a cluster that starts from it has all money exactly once. It returns the number of
// transfers that are in transit.
func (w *world) checkBackup(accounts map[string]state.Sections) (inTransit int) {
	var total int64
	for key, sections := range sched.Range(accounts) {
		account := part.Payload(sections[state.PlayerPartPrefix+"bank:"]).Fields()
		total += account.Int("balance") / transferred

		for name, section := range sched.Range(sections) {
			var message storedDelivery
			if strings.HasPrefix(name, state.DeliveryPrefix) && envelope.Unmarshal(section, &message) == nil && message.Event == "credit" {
				isExecuted, err := hasExecuted(accounts[envelope.PlayerPrefix+message.Player], key, message.ID)
				if err != nil {
					w.fail("backup: decoding the outcomes of %s: %v", message.Player, err)
				}
				if !isExecuted {
					inTransit++
				}
			}
		}
	}

	w.logf("a backup has %d transfers in transit", inTransit)
	if want := int64(1000 * len(w.clients)); total+int64(inTransit) != want {
		w.fail("backup: the accounts have %d times the amount of a transfer, and %d are in transit; want %d in all", total, inTransit, want)
	}
	return inTransit
}

// storedDelivery has the fields of a stored message of Deliver, or of its outcome.
type storedDelivery struct {
	ID     uint64 `msgpack:"id"`
	Player string `msgpack:"player"`
	Event  string `msgpack:"event"`
}

func hasExecuted(receiver state.Sections, senderKey string, id uint64) (isExecuted bool, err error) {
	for name, section := range receiver {
		if strings.HasPrefix(name, state.ExecutedPrefix+senderKey+"\x00") {
			var outcomes []storedDelivery
			err = errors.Join(err, envelope.Unmarshal(section, &outcomes))
			isExecuted = isExecuted || slices.ContainsFunc(outcomes, func(o storedDelivery) bool { return o.ID == id })
		}
	}
	return isExecuted, err
}
