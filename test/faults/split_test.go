//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/cluster/netlab"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// slow is the pause between a player's deposits in tests that mostly wait.
const slow = 300 * time.Millisecond

// TestNetworkPartition_Long cuts one of three nodes off while 300 players make ten deposits a second each. Afterwards every account must
// be exact. The network partition lasts two minutes in the full tier, or as long as GAMED_MINUTES says.
func TestNetworkPartition_Long(t *testing.T) {
	lasting := max(size(30*time.Second, 2*time.Minute), tier.SoakTime())
	w := build(t, 3, 0, cluster.NodesOptions{Args: []string{"--policy", "available"}})
	w.under(workload{savers: size(60, 300), pause: 100 * time.Millisecond, calm: true}, func(ctx context.Context) error {
		err := w.split("silence", []string{"a", "b"}, []string{"c"})
		wait.Sleep(ctx, lasting)
		return errors.Join(err, w.heal(ctx))
	})
}

// TestNetworkPartition cuts three or five nodes into sides, by silence or by resets. The leader is on the first side. A majority
// continues. With policy quorum the others stop, and accounts are linearizable. With policy available they keep playing and report that
// they are degraded, and every durable command counts once.
func TestNetworkPartition(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		policy, how string
		sizes       []int
	}{
		{policy: "quorum", how: "silence", sizes: []int{2, 3}},
		{policy: "quorum", how: "reset", sizes: []int{2, 2, 1}},
		{policy: "available", how: "reset", sizes: []int{1, 2}},
		{policy: "available", how: "silence", sizes: []int{3, 2}},
	} {
		name := fmt.Sprint(c.policy, " ", c.how, " ", c.sizes)
		t.Run(name, func(t *testing.T) {
			alwaysOnly(t, name, "quorum silence [2 3]", "available reset [1 2]")
			splitOnce(t, c.policy, c.how, c.sizes)
		})
	}
}

func splitOnce(t *testing.T, policy, how string, sizes []int) {
	count := 0
	for _, side := range sizes {
		count += side
	}

	w := build(t, count, 0, cluster.NodesOptions{Args: []string{"--policy", policy, "--expect", fmt.Sprint(count)}, AtOnce: true})
	leader, others := w.leader()
	names := append([]string{leader}, others...)
	var groups [][]string
	for _, side := range sizes {
		groups = append(groups, names[:side])
		names = names[side:]
	}

	w.under(workload{savers: 40, pause: slow}, func(ctx context.Context) error {
		err := w.split(how, groups...)
		at := time.Now()
		for _, g := range groups {
			err = errors.Join(err, w.side(ctx, g, len(g) > count/2))
		}
		wait.Sleep(ctx, size(6*time.Second, 15*time.Second)-time.Since(at))
		return errors.Join(err, w.heal(ctx))
	})
	w.undegraded()
}

// side checks one side of a network partition, after the time that the nodes may need to detect it.
func (w *world) side(ctx context.Context, names []string, isMajority bool) error {
	serves := isMajority || w.isAvailable
	isCutOff := !isMajority && w.isAvailable
	took, err := w.nodes.Await(ctx, testkit.Timeout, func(sights []cluster.NodeView) error {
		for _, s := range sights {
			switch {
			case s.Err != nil:
				return s.Err
			case serves && s.Ready != "":
				return fmt.Errorf("node %s does not serve: %s", s.Node, s.Ready)
			case !serves && s.Ready == "":
				return fmt.Errorf("node %s is still ready without a majority", s.Node)
			case len(s.Linked) > len(names):
				return fmt.Errorf("node %s has not detected the network partition", s.Node)
			case isMajority && !slices.Contains(names, s.Leader):
				return fmt.Errorf("node %s: Leader = %q, want a node of the majority", s.Node, s.Leader)
			case isMajority && s.Hash != sights[0].Hash:
				return fmt.Errorf("nodes %s and %s have different tables", sights[0].Node, s.Node)
			case isCutOff && !s.Degraded:
				return fmt.Errorf("node %s: Degraded = false, want true", s.Node)
			}
		}
		return nil
	}, names...)

	w.note("side %v: serves %v, detected after %v", names, serves, took)
	tier.CheckTime(w.t, "a side notices the split", took, 8*time.Second)
	return err
}

// TestCutOff cuts one of three nodes off under policy available. Its players keep chatting, and their durable calls get unavailable.
// The majority continues with everything. After the heal the room is merged, and only the majority's deposit counts.
func TestCutOff(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"reset", "silence"} {
		t.Run(how, func(t *testing.T) {
			alwaysOnly(t, how, "reset")
			w := build(t, 3, 0, cluster.NodesOptions{Args: []string{"--policy", "available", "--expect", "3"}, AtOnce: true})
			room := "chat:" + w.named("hall", "c", "", func(name string) string { return "chat/" + name })
			ann := w.member(w.named("ann", "c", "", playerKey), "c", room)
			bob := w.member(w.named("bob", "c", "", playerKey), "c", room)
			eve := w.member(w.named("eve", "c", "", playerKey), "a", room)
			five := part.NewMap().Int("amount", 5).Payload()
			ann.call("bank:", "deposit", five)

			w.must(w.split(how, []string{"a", "b"}, []string{"c"}))
			w.must(errors.Join(w.side(t.Context(), []string{"c"}, false), w.side(t.Context(), []string{"a", "b"}, true)))
			ann.says(room, "cut off", bob)
			eve.call("bank:", "deposit", five)
			carl, err := client.Dial(t.Context(), []string{"c"},
				client.Options{Name: w.named("carl", "c", "", playerKey), Dialer: w.nodes.Dial, NoRetry: true})
			w.must(err)

			_, err = carl.Call(t.Context(), "bank:", "deposit", five)
			if code, _ := client.CodeOf(err); code != protocol.CodeUnavailable {
				t.Errorf("a deposit on the node that is cut off: %v, want unavailable", err)
			}
			carl.Abort()

			w.must(w.heal(t.Context()))
			w.undegraded()
			ann.says(room, "healed", bob, eve)
			eve.says(room, "healed too", ann, bob)

			for name, want := range map[string]int64{ann.Player(): 5, eve.Player(): 5, carl.Player(): 0} {
				if has, err := w.once(t.Context(), name, "balance", nil); has != want || err != nil {
					t.Errorf("balance of %s = %d, want %d; error: %v", name, has, want, err)
				}
			}
		})
	}
}

// member logs a player in at one node and lets it join a room.
func (w *world) member(name, at, room string) *watcher {
	w.t.Helper()
	p := w.watcher(name, at)
	_, err := p.Join(w.t.Context(), room)
	w.must(err)
	return p
}

// says repeats a text in a room until the listeners have received it.
func (p *watcher) says(room, text string, listeners ...*watcher) {
	p.t.Helper()
	for _, listener := range listeners {
		testkit.Await(p.t, fmt.Sprintf("%s receives %q", listener.Player(), text), func() bool {
			_, err := p.Call(p.t.Context(), room, "say", part.NewMap().Text("text", text))
			return err == nil && testkit.Within(time.Second, func() bool { return slices.Contains(listener.all(), text) })
		})
	}
}

// undegraded waits until no node reports that it is degraded.
func (w *world) undegraded() {
	_, err := w.nodes.Await(w.t.Context(), testkit.Deadline(fullLimit), checkNotDegraded, w.nodes.Alive()...)
	if err != nil {
		w.t.Error(err)
	}
}

func checkNotDegraded(views []cluster.NodeView) error {
	for _, view := range views {
		if view.Err != nil || view.Degraded {
			return errors.Join(view.Err, fmt.Errorf("node %s still reports that it is degraded", view.Node))
		}
	}
	return nil
}

// TestCuts breaks one link, whose ends a third node reaches. Nothing may be lost, no partition moves, all players are served, and gamed
// check names the detour. TestSimLinkFails and TestSimNodeCutOff in internal/cluster have the cuts of one direction or one protocol.
func TestCuts(t *testing.T) {
	w := build(t, size(3, 5), 0, cluster.NodesOptions{})
	var changes []change
	w.under(workload{savers: 40, pause: slow}, func(ctx context.Context) error {
		stop := w.watch(ctx, "a")
		err := w.lab.Cut(netlab.Link("b", "c", netlab.All)...)
		w.note("cut the link between b and c")
		err = errors.Join(err, w.servedOverDetour(ctx), w.lab.Cut(), w.awaitDetour(ctx, false))
		changes = stop()
		return errors.Join(err, w.heal(ctx))
	})

	often := most(changes, 10*time.Second)
	w.note("%d changes of owners; those of one partition in 10 s: %v", len(changes), often)
	mayMove := !tier.IsFull()                           // a busy machine may find the detour too late
	if len(often) > 2 || !mayMove && len(changes) > 0 { // one move to the copy, and one to restore the balance
		t.Errorf("too many owner changes in 10 s: %v", often)
	}
}

// TestFlap breaks and repairs a link repeatedly. A partition may move at most once in ten seconds.
func TestFlap(t *testing.T) {
	w := build(t, size(3, 5), 0, cluster.NodesOptions{})
	var changes []change
	w.under(workload{savers: 40, pause: slow}, func(ctx context.Context) error {
		stop := w.watch(ctx, "a")
		var errs []error
		r := random(t, 0)
		for end := time.Now().Add(size(25*time.Second, 40*time.Second)); time.Now().Before(end) && ctx.Err() == nil; {
			errs = append(errs, w.lab.Cut(netlab.Link("b", "c", netlab.All)...))
			wait.Sleep(ctx, 500*time.Millisecond+time.Duration(r.Int64N(int64(3*time.Second))))
			errs = append(errs, w.lab.Cut())
			wait.Sleep(ctx, 500*time.Millisecond+time.Duration(r.Int64N(int64(2*time.Second))))
		}
		changes = stop()
		return errors.Join(append(errs, w.heal(ctx))...)
	})

	often := most(changes, 10*time.Second)
	w.note("%d changes of owners; those of one partition in 10 s: %v", len(changes), often)
	if len(often) > 1 {
		t.Errorf("too many owner changes in 10 s: %v", often)
	}
}
