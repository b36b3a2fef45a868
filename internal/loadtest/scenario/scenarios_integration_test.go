//go:build integration

package scenario

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// holders returns the nodes of the show's room: "home" is its owner, "copy" has its copy, and "other" is neither.
func (s *showScenario) holders(ctx context.Context) (map[string]string, error) {
	owner, copyNode, err := s.Nodes.Locate(ctx, strings.Replace(s.topic, ":", "/", 1))
	others := slices.DeleteFunc(s.Nodes.Alive(), func(name string) bool { return name == owner || name == copyNode })
	return map[string]string{"home": owner, "copy": copyNode, "other": others[0]}, err
}

// killInShow kills one of the holders during the first question, or when the first player gets its result.
func killInShow(whom string, atResult bool) func(context.Context, *showScenario) error {
	return func(ctx context.Context, p *showScenario) error {
		nodes, err := p.holders(ctx)
		if atResult {
			err = errors.Join(err, p.awaitFirstPush(ctx, showEvent{"result", 1}))
		} else {
			wait.Sleep(ctx, time.Duration(0.4*p.show.Questions[0].Seconds*float64(time.Second)))
		}
		at, failed := p.Nodes.Kill(nodes[whom])
		p.startRecoveryProbes(ctx, check.Killed{Node: nodes[whom], Question: 1, At: at, Home: whom == "home"})
		return errors.Join(err, failed)
	}
}

// pauseInShow pauses holders for four seconds in the middle of the first question.
func pauseInShow(whom []string) func(context.Context, *showScenario) error {
	return func(ctx context.Context, p *showScenario) error {
		nodes, err := p.holders(ctx)
		wait.Sleep(ctx, 3600*time.Millisecond)
		for _, role := range whom {
			p.stopped = append(p.stopped, nodes[role])
			err = errors.Join(err, p.Nodes.Freeze(nodes[role]))
		}
		wait.Sleep(ctx, 4*time.Second)
		for _, name := range p.stopped {
			err = errors.Join(err, p.Nodes.Thaw(name))
		}
		return err
	}
}

func startNodes(t *testing.T, count int, args ...string) *cluster.Nodes {
	return testkit.StartNodes(t, cluster.NodesOptions{Count: count, Args: args})
}

// A node is killed during a show: in the middle of a question, or when the first player gets the last result. At
// that moment other players' verdicts are still in flight, and the winners have not been counted yet. Every count, verdict, winner and
// account must be exact.
func TestShow_ExactAfterNodeKill(t *testing.T) {
	for _, c := range []struct {
		whom     string
		atResult bool
		isBare   bool
		long     bool
		args     []string
	}{
		{whom: "home"}, {whom: "copy", atResult: true, isBare: true, args: []string{"--dispatch=per-player"}},
		{whom: "copy", long: true}, {whom: "other", long: true}, {whom: "home", atResult: true, long: true},
		{whom: "other", atResult: true, long: true},
	} {
		name := c.whom
		if c.atResult {
			name += " at the result"
		}

		t.Run(name, func(t *testing.T) {
			if c.long {
				tier.Require(t, tier.Full)
			}

			t.Parallel()
			site := Site{Seed: tier.Seed(t), Nodes: startNodes(t, 3, c.args...), Players: 200}
			o := ShowOptions{Questions: 2, Seconds: 3, IsBare: c.isBare, injectFaults: killInShow(c.whom, c.atResult)}
			if c.atResult {
				o.Questions = 1
				o.Seconds = 3
			}

			if tier.IsFull() {
				site.Players = 1000
				o.Questions = 8
				o.Seconds = 4
			}

			site.Seed = seedWithLateAnswers(site.Players, time.Duration(o.Seconds*float64(time.Second)))
			r, err := PlayShow(t.Context(), site, o)
			testkit.Exact(t, r, err)
			if hasExport := r.Show.Export != nil; hasExport == c.isBare {
				t.Errorf("the export was checked: %v, want %v", hasExport, !hasExport)
			}
			if len(r.Killed) != 1 || r.Killed[0].Home != (c.whom == "home") || len(site.Nodes.Alive()) != 2 ||
				r.Recovery.Count != int64(site.Players) {
				t.Errorf("killed = %+v, alive = %v, recovery = %v, want 1 killed, 2 alive and all players recovered",
					r.Killed, site.Nodes.Alive(), r.Recovery)
			}

			if r.Questions != o.Questions || r.Winners == 0 || r.Share != 1_000_000/r.Winners ||
				r.Codes["ok"] < int64(site.Players) || countLatePresses(r.Show) == 0 || r.Codes["invalid"] == 0 {
				t.Errorf("%d questions, %d winners with %d each, codes %v; want a complete show with winners, late answers and invalid answers",
					r.Questions, r.Winners, r.Share, r.Codes)
			}
		})
	}
}

// Nodes are paused for four seconds in the middle of a question: first one node of four, then two at once.
// Every answer that a running node received in time must count. No push may be duplicated, and no session may be lost.
func TestShow_ContinuesWhileNodesPause(t *testing.T) {
	tier.Require(t, tier.Full)
	for _, stop := range [][]string{{"home"}, {"home", "copy"}} {
		t.Run(strings.Join(stop, " and "), func(t *testing.T) {
			r, err := PlayShow(t.Context(), Site{Seed: tier.Seed(t), Nodes: startNodes(t, 4), Players: 4000},
				ShowOptions{Questions: 2, Seconds: 9, injectFaults: pauseInShow(stop)})
			testkit.Exact(t, r, err)
		})
	}

	t.Run("all the time", func(t *testing.T) {
		nodes := startNodes(t, 4)
		random := rand.New(rand.NewPCG(tier.Seed(t), 0))
		plan := ""
		for at := 1000; at < 45_000; {
			stop := 1000 + random.IntN(4000)
			plan += fmt.Sprintf("%dms:stop %c %dms; ", at, 'a'+random.IntN(4), stop)
			at += stop + 200 + random.IntN(1000)
		}
		t.Log(plan)
		f, err := cluster.ParseFaults(strings.TrimSuffix(plan, "; "))
		if err != nil {
			t.Fatal(err)
		}
		f.Nodes = nodes
		site := Site{Seed: tier.Seed(t), Nodes: nodes, Players: 4000, Faults: f}
		r, err := PlayShow(t.Context(), site, ShowOptions{Questions: 4, Seconds: 10})
		testkit.Exact(t, r, err)
	})
}

// A node is killed and restarted while players deposit, chat and switch nodes. Connections break,
// and players abandon their sessions. Each deposit must count once. Each chat message must arrive once and in order.
func TestAccounts_ExactAfterNodeKills(t *testing.T) {
	nodes := startNodes(t, 4)
	plan := "500ms:kill b; 1500ms:start b"
	length := time.Second
	if tier.IsFull() {
		plan = "1s:kill b; 6s:start b; 15s:drain a; 20s:start a; 30s:stop c 4s"
		length = 40 * time.Second
	}

	f, err := cluster.ParseFaults(plan)
	if err != nil {
		t.Fatal(err)
	}

	f.Nodes = nodes
	var fault sync.Once
	over := make(chan struct{})
	trouble := func(ctx context.Context) error { // the first scenario to be ready injects the faults, and all play until they end
		fault.Do(func() { err = f.Run(ctx, func(string, time.Time) {}); close(over) })
		<-over
		return errors.Join(err, ctx.Err())
	}

	t.Run("players", func(t *testing.T) {
		t.Run("bank", func(t *testing.T) {
			t.Parallel()
			site := Site{Seed: tier.Seed(t), Nodes: nodes, Players: 60, Duration: length, InjectFaults: trouble}
			r, err := PlayBank(t.Context(), site, 300*time.Millisecond)
			testkit.Exact(t, r, err)
			if d := r.Deposits; d.Acknowledged == 0 || tier.IsFull() && (d.Broken == 0 || d.Left == 0 || d.Repeated == 0) {
				t.Errorf("scenario did not exercise every case: deposits = %+v", *d)
			}
		})

		t.Run("chat", func(t *testing.T) {
			t.Parallel()
			r, err := PlayChat(t.Context(),
				Site{Seed: tier.Seed(t), Nodes: nodes, Players: 30, Duration: length, Pause: 200 * time.Millisecond, InjectFaults: trouble}, 5, 0)
			testkit.Exact(t, r, err)
			if r.Words.Said == 0 || r.Words.Heard < 3*r.Words.Said {
				t.Errorf("chat messages = %+v, want some sent, and at least 3 times as many received", *r.Words)
			}
			if !slices.ContainsFunc(r.Events, func(e report.Event) bool { return e.Name == "delivery" && e.Count >= 3*r.Words.Said }) {
				t.Errorf("events = %+v, want the delivery time of each received message", r.Events)
			}
		})

		for name, inAnswer := range map[string]bool{"roam, closed, reset, cut in a call": false, "roam, cut in an answer": true} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				r, err := PlayRoam(t.Context(), Site{Seed: tier.Seed(t), Nodes: nodes, Players: 30, Duration: length, InjectFaults: trouble},
					300*time.Millisecond, inAnswer)
				testkit.Exact(t, r, err)
				m := r.Roamed
				isLucky := m.Resent > 0 && m.Replayed > 0 && inAnswer == (m.InAnswer > 0) && inAnswer == (m.Closed == 0)
				if m.Elsewhere == 0 || r.Deposits.Acknowledged == 0 || tier.IsFull() && !isLucky {
					t.Errorf("scenario did not exercise every case: roaming = %+v, deposits = %+v", *m, *r.Deposits)
				}
			})
		}
	})

	if len(nodes.Alive()) != 4 || f.Stuck != "" {
		t.Errorf("live nodes = %v, Stuck = %q, want 4 nodes and nothing stuck", nodes.Alive(), f.Stuck)
	}
}

// TestScenario_ReportsNodeExit: the players may notice nothing, but the scenario must fail.
func TestScenario_ReportsNodeExit(t *testing.T) {
	t.Parallel()
	nodes := startNodes(t, 2)
	site := Site{Nodes: nodes, At: []string{"a"}, Players: 1, Duration: time.Millisecond}
	site.InjectFaults = func(context.Context) error { return nodes.Process("b").Kill() }
	r, err := Idle().Play(t.Context(), site)
	if err != nil || len(r.Violations) != 1 || r.Violations[0].Kind != check.NodeDied {
		t.Errorf("Play = %+v, %v, want one NodeDied violation", r, err)
	}
}

// countLatePresses counts the presses after the first question closed. Whether the server rejects or accepts them, they must not count.
func countLatePresses(r *check.ShowRecord) (n int) {
	for _, b := range r.Bots {
		if turn := b.Turns[0]; turn.IsPressed && turn.Took.Seconds() > r.Show.Questions[0].Seconds {
			n++
		}
	}
	return n
}

// seedWithLateAnswers returns a seed with which several bots answer the first question after its end. With any seed, one small show in
// seven would have no such answer.
func seedWithLateAnswers(bots int, open time.Duration) (seed uint64) {
	for late := 0; late < 4; {
		seed++
		late = 0
		for bot := range uint64(bots) {
			for _, a := range (botPlan{seed: seed, bot: bot}).attemptsForQuestion(1, 0, 4, open, false) {
				if a.ignoresCountdown {
					late++
				}
			}
		}
	}
	return seed
}
