package sim

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit/tier"
)

// The profiles with aimed faults are in this file, and in hunt_integration_test.go. Each is narrow, because a run with a little of
// everything reaches no rare state. Command hunt runs them, and the other random scenarios.

var huntTime = flag.Duration("hunt", 0, "try seeds for this long, and print a line of JSON for each instead of failing; see test/hunt")

// hunt is seeds for command hunt. It prints each seed before it runs, so that a crash or a hang names its seed too.
func hunt(t *testing.T, scenario func(w *world)) {
	report := func(line map[string]any) {
		text, _ := json.Marshal(line) // it has only numbers and strings
		fmt.Printf("%s\n", text)
	}

	for seed, began := tier.FirstSeed(), time.Now(); time.Since(began) < *huntTime; seed++ {
		report(map[string]any{"Seed": seed})
		w := simulate(t, seed, scenario)
		_, failure, _ := strings.Cut(w.failure(), "FAILED: ")
		report(map[string]any{"Seed": seed, "IsDone": true, "Failure": failure, "Faults": w.faults})
	}
}

// beginning is how a cluster comes to be.
type beginning uint8

const (
	founded  beginning = iota // all nodes start at once
	grown                     // one node serves, and the others join it
	restored                  // from a backup in one node's directory. Only with files
)

// layout is the cluster of a profile.
type layout struct {
	beginning         beginning
	nodes, copies     int
	kind              string
	isAvailable       bool // the policy
	members, visitors int  // players
}

// buildAimed starts a cluster for aimed faults. Unlike a founded cluster, the others meet their first faults before they have settled.
func (w *world) buildAimed(l layout) {
	r := w.rnd
	w.aims = true
	w.slow = step << r.IntN(4)
	w.readTime = pick(r, 0, step, 4*step)
	w.callOdds = pick(r, 24, 60, 150)
	w.clockSkew = pick(r, 0, 0, 50*time.Millisecond)
	w.hasAudit = r.IntN(2) == 0
	w.shrinkBoundsOfCopies()
	if l.beginning == restored && l.kind != "files" {
		l.beginning = founded
	}

	w.logf("beginning: %s", [...]string{founded: "founded", grown: "grown", restored: "restored"}[l.beginning])
	w.configure(map[bool]int{false: l.nodes, true: 1}[l.beginning == grown], l.copies, !l.isAvailable, l.kind)
	w.addPlayers(l.members, l.visitors)
	w.slots = make([]*node, 1)
	w.disks = []*disk{w.newDisk()}
	if l.beginning == restored {
		w.restoreBackup(w.disks[0])
	}
	w.start(0)
	if l.beginning == grown {
		w.awaitReplies()
		w.quiet = false
		w.cfg.Expect = l.nodes // otherwise the others could found a second cluster
	}

	for len(w.slots) < l.nodes {
		w.addNode()
	}
	w.exposure.isGeneral = true
	w.addOperator()
	if l.beginning == founded {
		w.settle()
	} else {
		w.awaitReplies()
	}
	w.mayMakeNodeOld()
	w.quiet = false
}

func (w *world) awaitReplies() {
	since := w.now()
	w.awaitNone(repairLimit+w.extraCatchUpTime(), func() string { return w.findOpenCall(since) })
}

// shrinkBoundsOfCopies shrinks some of the bounds that clients cannot notice, so that states and listings travel in several pieces.
func (w *world) shrinkBoundsOfCopies() {
	share := pick(w.rnd, 0, 0.2, 0.6)
	for _, b := range knob.All() {
		isHidden := strings.HasPrefix(b.Name, "replica: ") || strings.HasPrefix(b.Name, "store: ")
		if isHidden && w.rnd.Float64() < share {
			w.setBound(b, min(b.Min<<w.rnd.IntN(3), b.Default))
			w.logf("bound %q = %d", b.Name, b.Value())
		}
	}
}

// restoreBackup writes an account for each client into a data directory, and some of players who never return.
func (w *world) restoreBackup(d *disk) {
	const balance = 10 * transferred
	accounts := map[string]*client{}
	for i := range 20 {
		accounts[fmt.Sprint("absent", i)] = &client{}
	}
	for _, c := range w.clients {
		accounts[c.name] = c
	}

	w.cfg.ImportedTerm++
	w.backup = storetest.NewFiles()
	for i, name := range slices.Sorted(maps.Keys(accounts)) {
		key := envelope.PlayerPrefix + name
		account := state.Sections{state.PlayerPartPrefix + "bank:": part.NewMap().Int("balance", balance).Payload()}
		write := store.Write{Key: key, Version: store.Version{Term: w.cfg.ImportedTerm, Count: uint64(i)}, IsWhole: true,
			Edits: account.Change().Edits()}
		w.backup.Put(shard.PartitionOf(key), write)
		d.files.Put(shard.PartitionOf(key), write)
		accounts[name].want += balance
	}
	d.isImported = true
}

var (
	processFaults = []string{"kill A", "kill A dark", "kill-holders A", "kill-holders A dark", "cut-power", "drain A", "stop A", "stop-all",
		"move A", "pause"}
	networkFaults = []string{"lose A B", "clog A", "cut A B", "mute A B", "split", "reset"}
	storeFaults   = []string{"store-down A", "slow-disk A TIME", "slow-reads A TIME", "gray A disk"}
)

// TestSimAimed_Life has the whole life of a cluster with data directories. It grows or is restored, loses machines, and gets other flags.
// This profile also has a seed in the quick tier.
func TestSimAimed_Life(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		r := w.rnd
		w.zones = pick(r, 0, 0, 3)
		w.buildAimed(layout{beginning: pick(r, founded, grown, restored), nodes: pick(r, 3, 3, 3, 4, 5), copies: pick(r, 0, 0, 0, 2),
			kind: pick(r, "files", "files", "files", "database+dirs"), members: 2, visitors: 2})

		events := subset(r, "wipe A", "burn A", "burn-majority A", "decommission A", "copies 0", "copies 1", "copies 2", "add", "kill-zone A")
		others := subset(r, slices.Concat(processFaults, networkFaults, storeFaults)...)
		w.makeFaults(slices.Concat(events, events, others[:min(len(others), 2*len(events))], []string{"kill A"}), 6)
	})
}
