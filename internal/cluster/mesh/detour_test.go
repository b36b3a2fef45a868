package mesh

import (
	"errors"
	"slices"
	"testing"
	"time"

	"gamed/internal/testkit/simnet"
	"gamed/internal/testkit/tier"
)

// triangle runs a test with three linked nodes that use TLS. Each node believes that the others reach every node.
func triangle(t *testing.T, test func(t *testing.T, s *simnet.Network, a, b, c *node)) {
	tier.InFakeTime(t, func(t *testing.T) {
		s := simnet.New(tier.FirstSeed())
		ca := newAuthority(t)
		set := func(o *Options) {
			onNetwork(t, s)(o)
			o.TLS, o.HasDirectLink = ca.config(o.Self.Name), func([]byte, NodeID) bool { return true }
		}
		a := start(t, id("a", 1), set)
		b := start(t, id("b", 2), set)
		c := start(t, id("c", 3), set)
		know(a, b, c)
		time.Sleep(10 * time.Second)
		test(t, s, a, b, c)
	})
}

// checkRoute checks that two nodes are linked over the named third node, or directly.
func checkRoute(t *testing.T, a, b *node, via string) {
	t.Helper()
	for n, other := range map[*node]*node{a: b, b: a} {
		gauge, _ := n.metric("link_detour", other.self().Name)
		if (gauge == 1) != (via != "") ||
			!slices.ContainsFunc(n.Peers(), func(p PeerState) bool { return p.ID == other.self() && p.Up && p.Via == via }) {
			t.Fatalf("%s: want a link via %q; link_detour = %v, peers = %+v", n.self(), via, gauge, n.Peers())
		}
	}
}

func TestDetour_OpensAndRevertsToDirectLink(t *testing.T) {
	triangle(t, func(t *testing.T, s *simnet.Network, a, b, c *node) {
		s.Cut(hostOf("a"), hostOf("b"), simnet.All)
		time.Sleep(3 * time.Second)
		checkRoute(t, a, b, "c")
		link := a.Link(b.self())

		if err := a.Send(b.self(), text(1, "hi")); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Minute)
		if tunnels, _ := c.metric("tunnels"); tunnels != 2 || len(b.messages()) != 1 || len(c.messages()) != 0 || a.Link(b.self()) != link {
			t.Errorf("tunnels = %v, b got %v, c got %v, links = %v; want 2, 1 message, none, a stable link",
				tunnels, b.messages(), c.messages(), a.history())
		}

		s.Cut(hostOf("a"), hostOf("b"), 0)
		time.Sleep(6 * time.Second)
		checkRoute(t, a, b, "")
		if tunnels, _ := c.metric("tunnels"); tunnels != 0 || a.Link(b.self()) == link {
			t.Errorf("after the heal: tunnels = %v, link events = %v; want 0 and a new link", tunnels, a.history())
		}
	})
}

func TestDetour_LastsWhileLargePacketsAreLost(t *testing.T) {
	for _, paths := range [][]string{{"ab"}, {"ba"}, {"ab", "ba"}} {
		triangle(t, func(t *testing.T, s *simnet.Network, a, b, _ *node) {
			setMTU := func(size int) {
				for _, path := range paths {
					s.SetMTU(hostOf(path[:1]), hostOf(path[1:]), size)
				}
			}
			setMTU(4000) // the TLS handshake passes
			large := text(1, string(make([]byte, 32<<10)))
			if err := errors.Join(a.Send(b.self(), large), b.Send(a.self(), large)); err != nil {
				t.Fatal(err)
			}

			time.Sleep(10 * time.Second)
			checkRoute(t, a, b, "c")
			link := a.Link(b.self())
			time.Sleep(2 * time.Minute)
			if a.Link(b.self()) != link {
				t.Errorf("MTU on %v: the detour was closed: %v", paths, a.history())
			}

			setMTU(0)
			time.Sleep(10 * time.Second)
			checkRoute(t, a, b, "")
		})
	}
}

func TestDetour_KeptWhileLinkFlaps(t *testing.T) {
	triangle(t, func(t *testing.T, s *simnet.Network, a, b, _ *node) {
		for i := range 30 {
			s.Cut(hostOf("a"), hostOf("b"), []simnet.Traffic{simnet.All, 0}[i%2])
			time.Sleep(10 * time.Second)
		}
		checkRoute(t, a, b, "c")
		if a.counted("down b") > 5 {
			t.Error(a.history())
		}
	})
}

func TestTunnels_AreBoundedAndNeedDirectLinks(t *testing.T) {
	triangle(t, func(t *testing.T, _ *simnet.Network, a, b, c *node) {
		refused := func(what string, to NodeID) {
			_, err := a.openConn(t.Context(), to, route{c.addr, c.self(), time.Second})
			if no := new(RefusedError); !errors.As(err, &no) || no.Reason != RefusedNoRoute {
				t.Errorf("%s: openConn = %v, want RefusedNoRoute", what, err)
			}
		}
		refused("an unknown target", id("b", 9))
		c.tunnels.Add(maxTunnels)
		refused("too many tunnels", b.self())
		c.tunnels.Add(-maxTunnels)
		c.Cut("a", true)
		refused("a sender without a link", b.self())
	})
}
