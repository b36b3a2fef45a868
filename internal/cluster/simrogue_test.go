package cluster

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"gamed/internal/auth"
	"gamed/internal/cluster/mesh"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// authority issues the certificates of a test's nodes, in the same way as operators do it.
type authority struct {
	t     *testing.T
	dir   string
	ca    *auth.CA
	roots []*auth.Roots // the trusted roots of each node
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	ca, pair, err := auth.NewCA("sim", time.Hour*24*365)
	a := &authority{t: t, dir: t.TempDir(), ca: ca}
	if err == nil {
		err = pair.Write(filepath.Join(a.dir, "ca"))
	}
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// node returns the TLS configuration of a node with a certificate for its name.
func (a *authority) node(name string) func() *tls.Config {
	a.t.Helper()
	file := filepath.Join(a.dir, name)
	pair, err := a.ca.IssueNode(name, time.Hour*24*300)
	if err == nil {
		err = pair.Write(file)
	}
	if err != nil {
		a.t.Fatal(err)
	}

	cert, err := auth.LoadCertificate(file+".pem", file+".key", name)
	if err != nil {
		a.t.Fatal(err)
	}

	roots, err := auth.LoadRoots(filepath.Join(a.dir, "ca.pem"), cert)
	if err != nil {
		a.t.Fatal(err)
	}

	a.roots = append(a.roots, roots)
	return func() *tls.Config { return cert.MutualConfig(roots) }
}

var simGossipKey = []byte("0123456789abcdef")

// secured gives a node a gossip key and a certificate.
func (a *authority) secured(o *Options) { o.GossipKeys, o.TLS = [][]byte{simGossipKey}, a.node(o.Name) }

// liar is a memberlist of an attacker that has the gossip key but no certificate. It can claim anything.
type liar struct {
	*transport
	claims nodeMeta
	at     netip.AddrPort // the address that it claims to have
}

func (l *liar) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return l.at.Addr().AsSlice(), int(l.at.Port()), nil
}

func (l *liar) NodeMeta(int) []byte           { return l.claims.encode() }
func (*liar) NotifyMsg([]byte)                {}
func (*liar) GetBroadcasts(int, int) [][]byte { return nil }
func (*liar) LocalState(bool) []byte          { return nil }
func (*liar) MergeRemoteState([]byte, bool)   {}
func (w *world) host(i int) *simHost          { return &simHost{w.net, hostOf(i)} }
func (w *world) mesh(i int) string            { return netip.AddrPortFrom(hostOf(i), 7301).String() }
func (w *world) gossip(i int) netip.AddrPort  { return netip.AddrPortFrom(hostOf(i), 7302) }
func (w *world) claim(i int, at netip.AddrPort, claims nodeMeta, during func()) {
	w.t.Helper()
	ring, err := memberlist.NewKeyring([][]byte{simGossipKey}, simGossipKey)
	if err != nil {
		w.t.Fatal(err)
	}

	port, err := newTransport(w.host(i), hostOf(i).String(), 7302, gossipFilter{ring, "gamed/sim"}, nil)
	if err != nil {
		w.t.Fatal(err)
	}
	defer func() { _ = port.Shutdown() }()

	l := &liar{transport: port, claims: claims, at: at}
	c := memberlist.DefaultLANConfig()
	c.Name = gossipName(claims.Node)
	c.Label = "gamed/sim"
	c.EnableCompression = false
	c.Transport = l
	c.Delegate = l
	c.Keyring, c.Logger = ring, log.New(io.Discard, "", 0)

	list, err := memberlist.Create(c)
	if err != nil {
		w.t.Fatal(err)
	}
	defer func() { _ = list.Shutdown() }()

	for j := range w.live() {
		if _, err := list.Join([]string{gossipOf(j)}); err != nil {
			w.t.Fatal(err)
		}
	}

	during()
	for range 5 { // each time with a higher incarnation
		if err := list.UpdateNode(time.Second); err != nil {
			w.t.Log(err)
		}
		time.Sleep(time.Second)
	}
}

// TestSimGossipKeyAlone: an attacker with the gossip key can claim anything about a node. If the mesh uses certificates, no serving node
// exits because of that, no link breaks and no partition moves.
func TestSimGossipKeyAlone(t *testing.T) {
	simulate(t, func(w *world) {
		w.form(3, newAuthority(t).secured)
		time.Sleep(time.Minute)
		for name, lie := range map[string]func(m *nodeMeta) (at netip.AddrPort){
			"another life that has served, whose mesh port answers nobody": func(m *nodeMeta) netip.AddrPort {
				m.Node.Boot, m.Mesh, m.HasServed, m.Started = 0x1111, w.mesh(9), true, 1
				return w.gossip(8)
			},
			"another life behind the node's own mesh port": func(m *nodeMeta) netip.AddrPort {
				m.Node.Boot = 0x2222
				m.HasServed = true
				m.Started = 1
				return w.gossip(8)
			},
			"this very life elsewhere": func(*nodeMeta) netip.AddrPort { return w.gossip(8) },
			"another configuration of this life": func(m *nodeMeta) netip.AddrPort {
				m.Config++
				return w.gossip(1)
			},
		} {
			began := time.Now()
			victim := w.nodes[1]
			claims, err := parseMeta(*victim.gossip.meta.Load())
			if err != nil {
				t.Fatal(err)
			}

			at := lie(&claims)
			w.claim(8, at, claims, func() {})
			time.Sleep(10 * time.Second)

			for _, n := range w.nodes {
				if n.over() {
					t.Fatalf("%s: %s exited: %v", name, n.self, n.err)
				}
				if moved, _ := moves(n.tablesSince(began)); moved > 0 {
					t.Errorf("%s: %d partitions moved, want 0", name, moved)
				}
				if down := n.eventsOf(began, EventLinkDown); len(down) > 0 {
					t.Errorf("%s: %s lost links: %v", name, n.self, down)
				}
			}
		}
	})
}

// Players get only addresses that arrived over a link, whatever gossip claims about a forged node or a real one.
func TestPlayersAddrs_IgnoresGossip(t *testing.T) {
	simulate(t, func(w *world) {
		ca := newAuthority(t)
		w.form(1, func(o *Options) {
			ca.secured(o)
			o.Join = nil
		})
		claims, err := parseMeta(*w.nodes[0].gossip.meta.Load())
		if err != nil {
			t.Fatal(err)
		}

		claims.Node = shard.NodeID{Name: "stranger", Boot: 7}
		claims.Mesh = w.mesh(9)
		claims.Players = "stranger.example:443"
		w.claim(8, w.gossip(8), claims, func() {})
		w.within(5*time.Second, "forged node in Members", func() bool { return len(w.nodes[0].Members()) == 2 })
		if addrs := w.nodes[0].PlayersAddrs(); len(addrs) > 0 {
			t.Errorf("PlayersAddrs = %q, want none", addrs)
		}

		const overLink = "play.example.com:443"
		w.start(1, 2, ca.secured).playersAddr.Store(new(overLink)) // its gossip still advertises another address
		w.within(10*time.Second, "address from the link in PlayersAddrs", func() bool {
			return strings.Join(w.nodes[0].PlayersAddrs(), " ") == overLink
		})
	})
}

// An attacker that has only the gossip key cannot prevent a node from starting, however many nodes of the same name
// it forges.
func TestSimForgedDuplicates_DoNotBlockStart(t *testing.T) {
	simulate(t, func(w *world) {
		ca := newAuthority(t)
		w.form(2, ca.secured)
		claims, err := parseMeta(*w.nodes[1].gossip.meta.Load())
		if err != nil {
			t.Fatal(err)
		}

		for i := range 20 {
			claims.Node = shard.NodeID{Name: "gamed-3", Boot: uint64(100 + i)}
			claims.Mesh = fmt.Sprintf("10.0.9.%d:7301", i) // an unreachable host: dials time out
			w.net.Crash(netip.MustParseAddr(fmt.Sprintf("10.0.9.%d", i)))
			w.claim(8, w.gossip(8), claims, func() {
				if i == 19 {
					w.start(2, 3, ca.secured)
					t.Logf("joined after %v", w.within(15*time.Second, "table with the real node", func() bool { return len(w.live()) == 3 && w.whole() }))
				}
			})
		}
	})
}

// TestSimCertificateAlone: a certificate of the cluster's CA alone makes no process a member. Without the gossip key it gets no link, so it
// can send nothing, even if it knows all names and boot ids.
func TestSimCertificateAlone(t *testing.T) {
	simulate(t, func(w *world) {
		ca := newAuthority(t)
		w.form(2, ca.secured)
		host := w.host(8)
		listen, err := host.listen(w.mesh(8))
		if err != nil {
			t.Fatal(err)
		}

		refused := map[mesh.Refusal]int{}
		rogue, err := mesh.New(mesh.Options{Self: shard.NodeID{Name: "gamed-9", Boot: 9}, Cluster: "sim",
			ConfigHash: ConfigHash("sim", Available, ""), WireMin: WireMin,
			WireMax: WireMax, Listen: listen, Dial: host.dial, TLS: ca.node("gamed-9"), Receive: func(mesh.NodeID, mesh.Lane, *envelope.Envelope) {},
			OnLink:    func(id mesh.NodeID, _ bool, _ string) { t.Errorf("unexpected link to %s", id) },
			OnRefused: func(_ mesh.NodeID, _ bool, why mesh.Refusal) { refused[why]++ }})
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()

		go rogue.Run(ctx)
		rogue.SetPeers([]mesh.Peer{{ID: w.nodes[0].self, Addr: w.mesh(0)}, {ID: w.nodes[1].self, Addr: w.mesh(1)}})
		time.Sleep(time.Minute)
		synctest.Wait()

		if len(refused) != 1 || refused[mesh.RefusedNotMember] < 10 {
			t.Errorf("rejections = %v, want only RefusedNotMember, at least 10 times", refused)
		}
		cancel()
	})
}

// TestSimRevoked: a node whose certificate is revoked loses its links within moments, without a restart of any node. It gets new links only
// with a new certificate.
func TestSimRevoked(t *testing.T) {
	simulate(t, func(w *world) {
		ca := newAuthority(t)
		w.form(3, ca.secured)
		cert, err := ca.ca.ReadIssued(filepath.Join(ca.dir, "gamed-3.pem"))
		if err == nil {
			err = ca.ca.Revoke(filepath.Join(ca.dir, "ca.pem"), cert.SerialNumber)
		}
		if err != nil {
			t.Fatal(err)
		}

		for i, roots := range ca.roots {
			if err := roots.Reload(); (err != nil) != (i == 2) { // gamed-3 keeps the old list, in which its certificate is still valid
				t.Fatalf("gamed-%d: Reload = %v, want an error only on the revoked gamed-3", i+1, err)
			}
			w.nodes[i].RecheckCertificates()
		}

		rest := w.nodes[:2]
		w.within(5*time.Second, "table without the revoked node", func() bool { return oneTable(rest...) })
		began := time.Now()
		time.Sleep(time.Minute)

		for _, n := range rest {
			if up := n.eventsOf(began, EventLinkUp); len(up) > 0 {
				t.Errorf("%s: new links after the revocation = %v, want none", n.self, up)
			}
		}

		w.kill(2)
		w.start(2, 3, ca.secured)
		w.within(10*time.Second, "table with the recertified node", w.whole)
	})
}

// An attacker with the gossip key announces a newer process of both ends of a broken link. Each node must still be
// listed once, because two series of one name break /metrics. The link must come back when the network does.
func TestSimForgedDuplicates_LinkHeals(t *testing.T) {
	simulate(t, func(w *world) {
		w.form(2, newAuthority(t).secured)
		twin := func(i int) nodeMeta {
			m, err := parseMeta(*w.nodes[i].gossip.meta.Load())
			if err != nil {
				t.Fatal(err)
			}
			m.Node.Boot, m.Mesh, m.Started = 0x1111, w.mesh(9), m.Started+1000
			return m
		}

		cut := func(on bool) {
			w.nodes[0].mesh.Cut("gamed-2", on)
			w.nodes[1].mesh.Cut("gamed-1", on)
		}
		w.claim(7, w.gossip(7), twin(0), func() {
			w.claim(8, w.gossip(8), twin(1), func() {
				cut(true)
				time.Sleep(5 * time.Second)
				if all := w.nodes[0].Members(); len(all) != 2 {
					t.Errorf("Members = %v, want 2", all)
				}
				cut(false)
				w.within(15*time.Second, "link after the heal", w.whole)
			})
		})
	})
}
