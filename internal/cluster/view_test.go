package cluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/shard"
)

// Operators see each name once, and a dead node only if it really failed.
func TestListedMembers(t *testing.T) {
	crashed := peerProcess{state: stateDead, isVerified: true}
	alive := peerProcess{state: stateAlive, isVerified: true, isLinked: true}
	left := peerProcess{state: stateDead, isVerified: true, hasLeft: true}
	suspect := peerProcess{state: stateSuspect, isAliveInGossip: true}
	for _, tc := range []struct {
		name  string
		lives []peerProcess // the processes of one node, oldest first
		want  string
	}{
		{"crashed twice", []peerProcess{crashed, crashed}, "2 dead"},
		{"crashed and restarted", []peerProcess{crashed, alive}, "2 alive"},
		{"crashed, restarted and left in order", []peerProcess{crashed, left}, ""},
		{"left, restarted and crashed", []peerProcess{left, crashed}, "2 dead"},
		{"restarts faster than gossip notices", []peerProcess{suspect, suspect}, "2 suspect"},
		{"invented by gossip", []peerProcess{{state: stateDead}}, ""},
		{"an invented later life", []peerProcess{alive, suspect}, "1 alive"},
	} {
		l := &eventLoop{self: shard.NodeID{Name: "a"}, cluster: &Cluster{addrs: &advertisedAddrs{}}, members: map[shard.NodeID]*peerProcess{}}
		l.machine, _ = consensus.New(consensus.Config{}) // New fails only for an invalid log
		for i, m := range tc.lives {
			m.id = shard.NodeID{Name: "b", Boot: uint64(i + 1)}
			m.meta.Started = uint64(i)
			l.members[m.id] = &m
		}
		got := ""
		for _, m := range l.buildMemberList()[1:] {
			got += fmt.Sprint(m.Node.Boot, " ", m.State)
		}
		if got != tc.want {
			t.Errorf("%s: listed members = %q, want %q", tc.name, got, tc.want)
		}
	}
}

// A node leaves gracefully while gossip considers its peers dead. It must not stop before they have received its goodbye.
func TestSimGoodbyeWithoutGossip(t *testing.T) {
	simulate(t, func(w *world) {
		w.form(2, nil)
		for i, other := range []string{"gamed-2", "gamed-1"} {
			w.nodes[i].gossip.transport.cut.Store(&cutSet{names: map[string]bool{other: true}})
		}
		w.within(time.Minute, "gossip timeout", func() bool { return w.nodes[1].gossip.list.NumMembers() == 1 })
		began := time.Now()
		if err := w.nodes[1].Leave(context.Background()); err != nil || len(w.nodes[0].eventsOf(began, EventLeft)) == 0 {
			t.Errorf("Leave = %v, want nil and an EventLeft on the peer before it returns", err)
		}
	})
}
