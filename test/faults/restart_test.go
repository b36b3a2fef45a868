//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

// TestRestart_OneNode kills one node of a cluster of 1, 2, 3 or 5 and starts it again: Raft's leader or another, with or without its disk,
// with or without --join. Nothing may be lost, as long as another node, a disk or the database has it.
func TestRestart_OneNode(t *testing.T) {
	t.Parallel()
	for _, count := range []int{1, 2, 3, 5} {
		for _, kind := range []string{"memory", "files", "lost files", "postgres", "both"} {
			for _, who := range []string{"leader", "leader without --join", "another"} {
				isLastHolder := kind == "memory" || kind == "lost files"
				if count == 1 && (isLastHolder || who != "leader") {
					continue
				}
				name := fmt.Sprint(count, " ", kind, " ", who)
				t.Run(name, func(t *testing.T) {
					alwaysOnly(t, name, "2 files leader without --join", "2 memory leader", "3 lost files leader")
					restartOne(t, count, kind, who)
				})
			}
		}
	}
}

func restartOne(t *testing.T, count int, kind, who string) {
	kind, isDiskLost := strings.CutPrefix(kind, "lost ")
	s := withStore(t, kind, count, 0)
	s.must(s.wake())
	victim, others := s.leader()
	if who == "another" {
		victim = others[0]
	}

	s.must(s.cutPower(victim))
	if isDiskLost {
		s.must(s.loseDisks(victim))
	}
	if count > 2 {
		s.must(s.wake()) // the others continue, so the node comes back with old files
	}
	if isOnlyVoter := count == 2 && who != "another"; isOnlyVoter && isDiskLost {
		s.must(s.recover(others[0]))
	}

	var with cluster.StartOptions
	with.NoJoin = strings.HasSuffix(who, "--join")
	if with.NoJoin {
		with.Args = []string{"--expect", "0"}
	}

	s.must(s.nodes.Start(t.Context(), victim, with))
	if with.NoJoin && isDiskLost { // it has founded a cluster of its own, and written that to its new disk
		s.must(s.await(func() error { return s.joinedOrEnded(victim) }))
	}

	s.must(s.whole(t.Context(), time.Now()))
	s.must(s.wake())
}

// joinedOrEnded returns nil when a node is linked to others, or has exited because it belongs to another cluster.
func (w *world) joinedOrEnded(name string) error {
	if p := w.nodes.Process(name); !p.IsAlive() && strings.Contains(p.Log(), "another cluster") {
		return nil
	}
	return cluster.CheckMeshed(w.nodes.FetchViews(w.t.Context(), w.nodes.Names()...))
}

// TestPowerCut kills two of three nodes or all of them, while players deposit, withdraw and transfer. With all nodes the database dies
// too, or one of the disks is lost permanently. What the nodes have not synced is gone. The short form keeps all disks.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"files", "postgres", "both"} {
		for _, whom := range []string{"all", "two"} {
			t.Run(kind+" "+whom, func(t *testing.T) {
				alwaysOnly(t, kind+" "+whom, "files all", "postgres two")
				powerCut(t, kind, whom)
			})
		}
	}
}

func powerCut(t *testing.T, kind, whom string) {
	s := withDisks(t, kind, 3, 0)
	leader, others := s.leader()
	victims := append([]string{leader}, others...)
	if whom == "two" {
		victims = victims[:2]
	}

	guest := s.logIn(1)[0] // its session is a change that is not durable
	session := guest.Session()
	s.under(workload{savers: 40, calm: true}, func(ctx context.Context) error {
		err := s.wake()
		s.mayLose()
		err = errors.Join(err, s.cutPower(victims...))
		if whom == "all" && tier.IsFull() { // a lost disk costs 30 s of waiting
			err = errors.Join(err, s.loseDisks(leader))
		}
		if s.db != nil && whom == "all" {
			s.db.Kill(t)
			s.db.Start(t)
		}
		err = errors.Join(err, s.powerOn(victims...), s.wake())
		if _, failed := guest.Call(ctx, "echo:", "echo", nil); failed != nil || guest.Session() != session {
			t.Errorf("a session older than 1 s did not survive the power cut; echo error: %v", failed)
		}
		return err
	})
}

// awaitSaved waits until each node has written the changes that it has now, also those that are not durable. No durable call may run
// meanwhile. A node with a ticking room always has unsaved changes, so its writes are counted: one may be under way, one may be left over
// from a durable call, and the third takes all changes.
func (s *stored) awaitSaved() (err error) {
	for _, name := range s.nodes.Alive() {
		totals := map[float64]bool{}
		err = errors.Join(err, s.await(func() error {
			unsaved, err := s.nodes.SumMetric(s.t.Context(), name, "gamed_store_unsaved", "")
			if err != nil || unsaved == 0 {
				return err
			}
			written, err := s.nodes.SumMetric(s.t.Context(), name, "gamed_store_written_total", "")
			if err != nil {
				return err
			}
			totals[written] = true
			if writes := len(totals) - 1; writes < 3 {
				return fmt.Errorf("node %s has %v unsaved entities after %d writes", name, unsaved, writes)
			}
			return nil
		}))
	}
	return err
}

// TestPowerCut_AbandonedSessionsExpire cuts the power of all nodes, and one machine stays silent. The players of a chat and of a match
// never return. Their sessions must expire, and the rooms must be notified.
func TestPowerCut_AbandonedSessionsExpire(t *testing.T) {
	tier.Require(t, tier.Full)
	bothStores(t, func(t *testing.T, kind string) {
		s := withStore(t, strings.Replace(kind, "postgres", "both", 1), 3, 0, "--session-ttl", "2s")
		call := func(c *client.Client, topic, event string) string {
			answer, err := c.Call(t.Context(), topic, event, nil)
			s.must(err)
			text, err := wire.AppendJSON(nil, answer)
			s.must(err)
			return string(text)
		}

		ghosts := s.logIn(15)
		for _, c := range ghosts {
			call(c, regexp.MustCompile(`duel:\w+`).FindString(call(c, "duel:", "find")), "join")
			call(c, "chat:lobby", "join")
		}

		// A power cut may lose the last second of each entity. If it lost a whole match, no room would be left to notify.
		s.must(errors.Join(s.wake(), s.awaitSaved()))
		s.must(errors.Join(s.cutPower("a", "b", "c"), s.split("silence", []string{"a", "b"}, []string{"c"})))
		for _, c := range ghosts {
			c.Abort()
		}

		s.must(errors.Join(s.nodes.StartAll(t.Context(), "a", "b"), s.wake()))
		ann, err := client.Dial(t.Context(), s.nodes.Alive(), client.Options{Name: "ann", Dialer: s.nodes.Dial})
		s.must(err)
		defer ann.Abort()

		call(ann, "chat:lobby", "join")
		checkExpired := func() error {
			who := call(ann, "chat:lobby", "who")
			matches := call(ann, "duel:", "list")
			if strings.Contains(who, `"p`) || strings.Contains(matches, "duel:") {
				return fmt.Errorf("chat members = %s, matches = %s, want no expired players and no matches", who, matches)
			}
			return nil
		}
		const displacedGrace = 2 * time.Minute // sessions that an outage has displaced live this much longer
		s.must(wait.Poll(t.Context(), displacedGrace+time.Minute, checkExpired))
	})
}

// TestRestart_MajorityOnly cuts the power of three nodes. One alone serves nobody. Two serve everybody, without an operator. The third
// comes much later, and its files undo nothing.
func TestRestart_MajorityOnly(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"files", "both"} {
		t.Run(kind, func(t *testing.T) {
			alwaysOnly(t, kind, "files")
			s := withStore(t, kind, 3, 0)
			s.must(s.wake())
			leader, others := s.leader()
			s.must(s.cutPower("a", "b", "c"))
			s.must(s.nodes.StartAll(t.Context(), others[0]))
			s.must(s.servesNobody(others[0]))
			s.must(s.powerOn(others[1]))
			s.must(s.wake())
			s.must(s.powerOn(leader))
			s.must(s.wake())
		})
	}
}

// TestRestart_StaleNode leaves Raft's leader behind: it is paused, cut off, or switched off. The other two continue, and then lose their
// power. The old leader is back first. Neither its memory nor its files may undo anything.
func TestRestart_StaleNode(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"files", "postgres", "both"} {
		for _, how := range []string{"paused", "cut off", "off"} {
			t.Run(kind+" "+how, func(t *testing.T) {
				alwaysOnly(t, kind+" "+how, "files paused", "postgres paused")
				s := withStore(t, kind, 3, 0, "--idle", "10m") // the node must still have the old accounts in memory
				s.must(s.wake())

				behind, others := s.leader()
				var comeBack func() error
				switch how {
				case "paused":
					s.must(s.nodes.Freeze(behind))
					comeBack = func() error { return s.nodes.Thaw(behind) }
				case "cut off":
					s.must(s.split("silence", []string{behind}, others))
					comeBack = func() error { return s.lab.Cut() }
				default:
					s.must(s.cutPower(behind))
					comeBack = func() error { return s.nodes.StartAll(t.Context(), behind) }
				}

				_, err := s.nodes.Await(t.Context(), testkit.Deadline(fullLimit), cluster.CheckHealthy, others...)
				s.must(err)
				s.must(s.wake())
				s.must(s.cutPower(others...))
				s.must(comeBack())
				s.must(s.servesNobody(behind))
				s.must(s.powerOn(others...))
				s.must(s.wake())
			})
		}
	}
}

// recover runs gamed cluster recover on a node, as soon as the node has noticed that it has no majority.
func (w *world) recover(node string) error {
	return w.await(func() error {
		out, err := w.nodes.Command(node, "recover", "--yes").CombinedOutput()
		if err != nil {
			return fmt.Errorf("gamed cluster recover: %w: %s", err, out)
		}
		w.note("gamed cluster recover: %s", out)
		return nil
	})
}

// TestRecover loses two of three machines permanently. The third serves nobody until an operator recovers it. Then it has every account,
// because it held a copy of each. The old cluster no longer exists: its disks are rejected, and empty nodes join.
func TestRecover(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"files", "both"} {
		t.Run(kind, func(t *testing.T) {
			alwaysOnly(t, kind, "files")
			s := withStore(t, kind, 3, 0, "--copies", "2")
			s.must(s.wake())
			if out, err := s.nodes.Command("a", "recover", "--yes").CombinedOutput(); err == nil {
				t.Fatalf("gamed cluster recover succeeded on a cluster with a majority, want an error: %s", out)
			}

			s.must(s.cutPower("b", "c"))
			s.must(s.side(t.Context(), []string{"a"}, false))
			if out, err := s.nodes.Command("a", "recover").CombinedOutput(); err == nil {
				t.Errorf("gamed cluster recover succeeded without --yes, want an error: %s", out)
			}

			s.must(s.servesNobody("a"))
			s.must(s.recover("a"))
			s.must(s.wake())
			s.refused(s.nodes, "b", cluster.StartOptions{}, "another cluster", 0)
			s.must(s.loseDisks("b", "c"))
			s.must(s.powerOn("b", "c"))
			s.must(s.wake())
		})
	}
}
