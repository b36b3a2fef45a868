package tally

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"gamed/internal/part"
	"gamed/internal/testkit/tier"
)

func TestGate_LaterInputOpenOnlyForNextAttempt(t *testing.T) {
	g := NewGate()
	old := Origin{Partition: 1, Term: 3}
	moved := Origin{Partition: 2, Term: 6}
	incoming := Origin{Partition: 3, Term: 5}
	takes := func(want ...bool) {
		t.Helper()
		for i, p := range []Origin{old, moved, incoming} {
			if g.Accepts("t", "1", p) != want[i] {
				t.Fatalf("partition %d: Accepts = %v, want %v", p.Partition, !want[i], want[i])
			}
		}
	}

	g.Begin(start, "t", "1", 1)
	takes(true, true, true)
	if !g.Close(start, "t", "1", 1, 5, map[uint16]bool{3: true}) {
		t.Fatal("Close(attempt 1) = false, want true")
	}

	takes(false, false, false) // as far as the node knows, this attempt may be complete
	g.Begin(start, "t", "1", 1)
	takes(false, false, false)
	g.Begin(start, "t", "1", 2)
	takes(false, true, true)

	if g.Close(start, "t", "1", 1, 6, nil) {
		t.Fatal("Close(attempt 1) = true after attempt 2 began, want false")
	}

	takes(false, true, true)
	if !g.Close(start, "t", "1", 2, 6, nil) {
		t.Fatal("Close(attempt 2) = false, want true")
	}

	takes(false, false, false)
	g.Begin(start, "t", "1", 3)
	takes(false, false, false) // no partition has moved here since attempt 2
}

// An attempt reaches a node after the next one has begun there. It does not close the round.
func TestGate_LateAttemptDoesNotCloseNext(t *testing.T) {
	g := NewGate()
	g.Begin(start, "t", "1", 2)
	if g.Close(start, "t", "1", 1, 5, nil) || !g.Accepts("t", "1", here) {
		t.Fatal("a stale attempt closed the round")
	}
	if !g.Close(start, "t", "1", 2, 5, nil) || g.Accepts("t", "1", here) {
		t.Fatal("the current attempt did not close the round")
	}
}

func TestGate_ClosedRoundsExpire(t *testing.T) {
	g := NewGate()
	now := start
	for i := range 5000 {
		now = now.Add(time.Second)
		g.Close(now, "t", strconv.Itoa(i), 1, 5, nil)
	}
	if limit := int((RoundTTL + sweepEvery) / time.Second); len(g.rounds) > limit+1 {
		t.Fatalf("retained rounds = %d, want at most %d", len(g.rounds), limit+1)
	}
	if g.Accepts("t", strconv.Itoa(5000-int(RoundTTL/time.Second)), here) {
		t.Fatal("a closed round expired before RoundTTL")
	}
}

// member is a player in a partition of its own.
type member struct {
	name  string
	node  *clusterNode // nil: the partition is being moved
	to    *clusterNode
	place Origin
	gave  bool // whether the player's replicated state records a contribution
}

type clusterNode struct {
	gate  *Gate
	set   *Set
	alive bool
}

// A round is collected while partitions move and nodes crash. All players add once when they are told before each attempt; others also add
// at any time. The sum of the complete attempt is what was accepted. Nothing is accepted after it, and all players were asked.
func TestRound_CollectedOnce(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		var nodes []*clusterNode
		for range 4 {
			g := NewGate()
			nodes = append(nodes, &clusterNode{g, NewSet(g), true})
		}

		table := uint64(1)
		attempt := uint64(0)
		var members []*member
		for i := range 6 {
			members = append(members, &member{name: "p" + strconv.Itoa(i), node: nodes[i%4], place: Origin{Partition: uint16(i), Term: 1}})
		}

		living := func() (list []*clusterNode) {
			for _, n := range nodes {
				if n.alive {
					list = append(list, n)
				}
			}
			return list
		}

		one := func(label string) *clusterNode { return rapid.SampledFrom(living()).Draw(t, label) }
		given := func(m *member) Contribution { return Contribution{[]int64{1}, &part.Scored{Player: m.name}} }
		add := func(m *member) bool {
			if m.node == nil || m.gave || !m.node.set.Add(start, m.place, "t", "win", 0, 1) {
				return false
			}
			m.node.set.SetScore(start, m.place, "t", "win", *given(m).Score)
			m.gave = true
			return true
		}

		arrive := func(m *member, n *clusterNode) {
			m.node = n
			m.to = nil
			if m.gave {
				n.set.Restore(start, "t", "win", given(m))
			}
		}

		var done *part.Tally
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				if add(rapid.SampledFrom(members).Draw(t, "who")) && done != nil {
					t.Fatal("Add = true after the round was collected, want false")
				}
			},
			"move": func(t *rapid.T) {
				m := rapid.SampledFrom(members).Draw(t, "who")
				to := one("to")
				if m.node == nil || m.node == to {
					return
				}
				table++
				if m.gave {
					m.node.set.Remove(start, "t", "win", given(m))
				}
				m.node = nil
				m.to = to
				m.place.Term = table
			},
			"arrive": func(t *rapid.T) {
				if m := rapid.SampledFrom(members).Draw(t, "who"); m.node == nil {
					arrive(m, m.to)
				}
			},
			"crash": func(t *rapid.T) {
				dead := one("dead")
				if len(living()) == 1 {
					return
				}

				dead.alive = false
				table++
				for _, m := range members {
					switch heir := one("heir"); {
					case m.node == dead:
						m.place.Term = table
						arrive(m, heir)
					case m.to == dead:
						m.to = heir
						m.place.Term = table
					}
				}
			},
			"collect": func(t *rapid.T) {
				if done != nil {
					return
				}

				attempt++
				if attempt > 1 {
					for _, n := range living() {
						n.gate.Begin(start, "t", "win", attempt)
					}
				}

				for _, m := range members { // the notification before each attempt
					add(m)
				}

				var sum part.Tally
				complete := rapid.Bool().Draw(t, "heard")
				for _, n := range living() {
					incoming := map[uint16]bool{}
					for _, m := range members {
						if m.to == n {
							incoming[m.place.Partition] = true
							complete = false
						}
					}
					n.gate.Close(start, "t", "win", attempt, table, incoming)
					sum.Merge(n.set.Sum(start, "t", "win"))
				}

				if complete {
					done = &sum
				}
			},
			"": func(t *rapid.T) {
				if done == nil {
					return
				}

				var names []string
				for _, m := range members {
					if !m.gave {
						t.Fatalf("the round completed without a contribution from %s", m.name)
					}
					names = append(names, m.name)
				}

				var got []string
				for _, s := range done.Best {
					got = append(got, s.Player)
				}

				slices.Sort(names)
				if done.Slots[0] != int64(len(names)) || !slices.Equal(got, names) {
					t.Fatalf("sum = %d from players %v, want 1 from each of %v", done.Slots[0], got, names)
				}
			},
		})
	})
}
