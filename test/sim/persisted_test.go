package sim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/stoppage"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
	"gamed/internal/wire"
)

// checkPersisted checks that every change is persisted in the end, on each holder's disk. It compares the store with the states that the
// owners and the copies have in memory.
func (w *world) checkPersisted() {
	if w.cfg.Store == store.InMemory {
		return
	}

	w.awaitEach(10*time.Second, func() (unsaved []string) {
		table := w.slots[0].machine.Table()
		for _, n := range w.slots {
			for _, key := range n.keysInMemory() {
				committed := n.committedState(key)
				if committed == nil {
					continue
				}
				for name, s := range w.storesOf(key) {
					if w.hasRotted(s, key) {
						continue
					}
					for _, section := range differingSections(committed, s.Peek(key), table) {
						if *follow == key {
							w.logf("section %q: %s has %q, and %s has %q", section, n.id.Name, committed[section], name, s.Peek(key)[section])
						}
						unsaved = append(unsaved, fmt.Sprintf("persistence: section %q of %s differs between %s and %s", section, key, n.id.Name, name))
					}
				}
			}
		}
		return unsaved
	})
}

// hasRotted reports whether a block went bad under a running node. Nothing need find that before the next read or the daily scrub.
func (w *world) hasRotted(s *storetest.Memory, key string) bool {
	return slices.ContainsFunc(w.disks, func(d *disk) bool { return d.files == s && d.isSpoiled }) && s.Peek(key)[state.DamagedSection] != nil
}

// committedState returns nil if the node does not have the entity, or its worker is busy.
func (n *node) committedState(key string) state.Sections {
	sections, isAtRest := n.core.Partitions.Peek(key)
	if !isAtRest {
		n.core.Workers.WithCommittedState(key, func(whole *state.Change) {
			if whole != nil {
				sections = whole.Sections()
			}
		})
		n.w.scheduler.runUntilIdle()
	}
	return sections
}

func differingSections(a, b state.Sections, table *shard.Table) []string {
	names := slices.Concat(slices.Sorted(maps.Keys(a)), slices.Sorted(maps.Keys(b)))
	return slices.DeleteFunc(names, func(name string) bool {
		return bytes.Equal(a[name], b[name]) || essenceOf(a, name, table) == essenceOf(b, name, table)
	})
}

// essenceOf returns what the next owner needs of a section. It leaves out the counters and times that advance without a change, and what
// that owner derives. An empty section is like a missing one.
func essenceOf(sections state.Sections, name string, table *shard.Table) string {
	section := sections[name]
	c := wire.NewCursor(section)
	switch {
	case name == state.RefsSection:
		c.Uint() // the highest ref also counts calls that have changed nothing
		highestEvicted, _ := c.Uint()
		return fmt.Sprint(highestEvicted)
	case name == state.LastStandingSection, name == state.OffsetSection:
		number, _ := c.Uint()
		return fmt.Sprint(number)
	case name == state.RoundsSection:
		var rounds struct { // without the number of the last attempt
			Requests []byte `msgpack:"requests"`
			Closed   []byte `msgpack:"closed"`
		}
		_ = envelope.Unmarshal(section, &rounds) // a missing section has none
		return fmt.Sprint(rounds)
	case name == state.ClockSection:
		return fmt.Sprint(parseClock(section).countdowns())
	case strings.HasPrefix(name, state.TallyPrefix):
		c.Uint() // when it was last used
		return string(c.Rest())
	case strings.HasPrefix(name, state.MemberPrefix):
		return string(withoutLostSocket(sections, name, table))
	}
	return string(section)
}

// storedClock has the fields of a room's play clock that must not be lost.
type storedClock struct {
	Clock       stoppage.Record `msgpack:"clock"`
	LostSockets []byte          `msgpack:"lost_sockets"`
}

type storedCountdown struct {
	Key            stoppage.Key  `msgpack:"key"`
	Length         time.Duration `msgpack:"length"`
	HadClosingTime bool          `msgpack:"was_cut_off"`
}

func parseClock(section []byte) (clock storedClock) {
	_ = envelope.Unmarshal(section, &clock) // a missing section is a clock without countdowns
	return clock
}

func (c storedClock) countdowns() []storedCountdown {
	list, _ := envelope.Items[storedCountdown](c.Clock.Countdowns)
	return list
}

func (c storedClock) hasLost(gateway envelope.NodeID, socket uint64) bool {
	type socketRange struct {
		Gateway envelope.NodeID `msgpack:"gateway"`
		UpTo    uint64          `msgpack:"up_to"`
	}
	lost, _ := envelope.Items[socketRange](c.LostSockets)
	return slices.ContainsFunc(lost, func(r socketRange) bool { return r.Gateway == gateway && socket <= r.UpTo })
}

// withoutLostSocket returns a member's record as the room's next owner understands it. A room does not rewrite its members when a gateway
// leaves the table. So the next owner must be able to tell that the socket is lost: by the table, by the record of the play clock, or
// because the member is away.
func withoutLostSocket(room state.Sections, name string, table *shard.Table) []byte {
	record := room[name]
	c := wire.NewCursor(record)
	c.Text() // the session
	index, _ := c.Uint()
	head := record[:len(record)-len(c.Rest())]
	socket, _ := c.Uint()
	tail := c.Rest()
	for range 4 { // two offsets, the member's number and the ref of its join
		c.Uint()
	}
	flags, _ := c.Uint()
	isAway := flags&1 != 0

	var gateway envelope.NodeID
	gateways := wire.NewCursor(room[state.GatewaysSection])
	for range index + 1 {
		gatewayName, _ := gateways.Text()
		gateway.Name = string(gatewayName)
		gateway.Boot, _ = gateways.Uint()
	}

	if !isAway && table.Has(gateway) && !parseClock(room[state.ClockSection]).hasLost(gateway, socket) {
		return record
	}
	return slices.Concat(head, wire.AppendUint(nil, 0), tail)
}
