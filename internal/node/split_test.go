package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/entity/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// cut cuts all links between two sides, or restores them.
func cut(on bool, one, other []*running) {
	for _, a := range one {
		for _, b := range other {
			a.Cluster().Cut(b.name, on)
			b.Cluster().Cut(a.name, on)
		}
	}
}

// filled waits until all nodes know that all copies are complete.
func filled(t *testing.T, nodes []*running) {
	t.Helper()
	eventually(t, 20*time.Second, "copies that have everything", func() bool {
		for _, n := range nodes {
			if !n.router.Table().Settled {
				return false
			}
		}
		return agreed(nodes, len(nodes))
	})
}

// apart waits until each side has a table of its own.
func apart(t *testing.T, sides ...[]*running) {
	t.Helper()
	defer dumpIfFailed(t, slices.Concat(sides...))
	for _, side := range sides {
		eventually(t, 30*time.Second, "a table of one side alone", func() bool { return agreed(side, len(side)) })
	}
}

func dumpIfFailed(t *testing.T, nodes []*running) {
	if t.Failed() {
		for _, n := range nodes {
			t.Log(n.dump())
		}
	}
}

// whole waits until all nodes have the same table, none is degraded, and nothing moves or is merged any more.
func whole(t *testing.T, nodes []*running) {
	t.Helper()
	defer dumpIfFailed(t, nodes)
	eventually(t, 30*time.Second, "one table of all, not degraded", func() bool {
		if !agreed(nodes, len(nodes)) || nodes[0].router.Table().Degraded() {
			return false
		}
		for _, n := range nodes {
			if n.core.Degraded() {
				return false
			}
		}
		return true
	})
}

// deposits is a player who deposits money at one node.
type deposits struct {
	r    *raw
	t    *testing.T
	ref  uint64
	done int64
}

func depositor(t *testing.T, name string, n *running) *deposits {
	t.Helper()
	return &deposits{r: rawDial(t, n, protocol.Hello{Name: name}), t: t}
}

// more deposits 1 again and again until n more deposits are acknowledged.
func (d *deposits) more(n int) {
	d.t.Helper()
	for range n {
		d.do("deposit", part.NewMap().Int("amount", 1))
		d.done++
	}
}

// do calls the bank and repeats the call until the answer is ok.
func (d *deposits) do(event string, payload *part.Map) {
	d.t.Helper()
	d.ref++
	for until := time.Now().Add(30 * time.Second); ; <-time.After(20 * time.Millisecond) {
		r, _ := d.r.call(d.ref, "bank:", event, payload.Payload())
		if r.Status == protocol.CodeOK {
			return
		}
		if time.Now().After(until) || r.Status.Class() != protocol.ClassRetry {
			d.t.Fatalf("%s %d: %s %s", event, d.ref, r.Status, r.Payload)
		}
	}
}

func balance(t *testing.T, name string, n *running) int64 {
	t.Helper()
	r, _ := rawDial(t, n, protocol.Hello{Name: name}).call(1, "bank:", "balance", nil)
	if r.Status != protocol.CodeOK {
		t.Fatalf("balance: %s %s", r.Status, r.Payload)
	}
	f := part.Payload(r.Payload).Fields()
	return f.Int("balance")
}

// TestBothSidesOfASplitKeepWhatTheyAcknowledged cuts one node off. The same players deposit on both sides, then the split heals.
func TestBothSidesOfASplitKeepWhatTheyAcknowledged(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 3, nil)
	one, rest := nodes[:1], nodes[1:]
	var players []string
	sum := map[string]int64{}
	for _, ends := range [][2]*running{{nodes[0], nodes[1]}, {nodes[2], nodes[0]}} { // owner and copy, which are on different sides
		for i := range 3 {
			name := named(t, func(s string) string { return playerKey(fmt.Sprint(s, "x", i)) }, ends[0], ends[1]) + fmt.Sprint("x", i)
			players = append(players, name)
			d := depositor(t, name, nodes[0])
			d.more(2)
			sum[name] += d.done
			_ = d.r.c.Close()
		}
	}
	filled(t, nodes)
	cut(true, one, rest)
	apart(t, one, rest)
	for _, name := range players {
		for i, at := range []*running{nodes[0], nodes[1]} {
			d := depositor(t, name, at)
			d.more(3 + i)
			sum[name] += d.done
			_ = d.r.c.Close()
		}
	}
	if !nodes[0].core.Degraded() || !nodes[2].core.Degraded() {
		t.Fatal("not degraded")
	}
	cut(false, one, rest)
	whole(t, nodes)
	for _, name := range players {
		for _, n := range nodes {
			if got := balance(t, name, n); got != sum[name] {
				t.Errorf("%s has %d at %s, deposited were %d", name, got, n.name, sum[name])
			}
		}
	}
}

// TestOneSidesCommandsAreExecutedAgain: Ann has 10. Whatever the two sides of a split acknowledge counts once. That includes a transfer,
// and calls that were under way when the link broke. The conflict log lists what does not count.
func TestOneSidesCommandsAreExecutedAgain(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 3, nil)
	one, rest := nodes[:1], nodes[1:]
	amount := func(n int64) *part.Map { return part.NewMap().Int("amount", n) }
	player := func(tag string) (name string) {
		return named(t, func(s string) string { return playerKey(s + tag) }, nodes[0], nodes[1]) + tag
	}
	ann, bob, cat, dan := player("ann"), player("bob"), player("cat"), player("dan")
	for _, name := range []string{ann, bob, cat, dan} {
		depositor(t, name, nodes[0]).do("deposit", amount(10))
	}
	filled(t, nodes)
	flying := depositor(t, cat, nodes[2])
	var calls []byte
	for ref := uint64(1); ref <= 60; ref++ {
		calls = protocol.AppendCall(calls, ref, "bank:", "deposit", amount(1).Payload())
	}
	flying.r.write(calls)
	cut(true, one, rest)
	for range 60 {
		if r, ok := protocol.ParseReply(flying.r.until(protocol.KindReply)); !ok || r.Status != protocol.CodeOK {
			t.Fatalf("a call under way: %+v", r)
		}
	}
	apart(t, one, rest)
	at := func(name string, n *running, event string, payload *part.Map) {
		depositor(t, name, n).do(event, payload)
	}
	at(ann, nodes[0], "deposit", amount(5))
	at(ann, nodes[1], "withdraw", amount(8))
	at(bob, nodes[0], "withdraw", amount(8))
	at(bob, nodes[1], "withdraw", amount(8))
	at(cat, nodes[0], "deposit", amount(1))
	at(dan, nodes[0], "transfer", amount(3).Text("to", cat))
	at(dan, nodes[1], "transfer", amount(4).Text("to", cat))
	cut(false, one, rest)
	whole(t, nodes)
	for name, want := range map[string]int64{ann: 7, bob: 2, cat: 10 + 60 + 1 + 3 + 4, dan: 3} {
		eventually(t, 10*time.Second, fmt.Sprintf("%s to have %d", name, want), func() bool { return balance(t, name, nodes[2]) == want })
	}
	page, err := nodes[0].ops.Conflicts(t.Context(), "", 10)
	if err != nil || len(page.Conflicts) != 1 || len(page.Errors) > 0 {
		t.Fatalf("%+v, %v", page, err)
	}
	if c := page.Conflicts[0]; c.Key != playerKey(bob) || c.Event != "withdraw" || c.Payload != `{"amount":8}` || c.First != `ok {"balance":2}` || c.Now != "invalid amount: the account holds 2" {
		t.Errorf("%+v", c)
	}
}

// TestOnlyOneSideHasAPartition: if one side has no copy of a partition, the partition is unavailable there. After the split has healed it
// is unchanged.
func TestOnlyOneSideHasAPartition(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 3, nil)
	one, rest := nodes[:1], nodes[1:]
	name := named(t, playerKey, nodes[1], nodes[2])
	d := depositor(t, name, nodes[0])
	d.more(5)
	filled(t, nodes)
	cut(true, one, rest)
	apart(t, one, rest)
	if r, _ := d.r.call(99, "bank:", "balance", nil); r.Status != protocol.CodeUnavailable {
		t.Fatalf("from nothing: %s %s", r.Status, r.Payload)
	}
	e := depositor(t, name, nodes[1])
	e.more(4)
	cut(false, one, rest)
	whole(t, nodes)
	if got := balance(t, name, nodes[0]); got != 9 {
		t.Fatalf("balance %d", got)
	}
}

// TestANodeDiesWhileASplitHeals: on one side, a node has taken over the players. It is killed as soon as there is one table again. Its
// copy on that side has what it acknowledged. What the other side acknowledged follows within seconds.
func TestANodeDiesWhileASplitHeals(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 3, nil)
	one, rest := nodes[:1], nodes[1:]
	var players []string
	sum := map[string]int64{}
	for i := range 5 {
		name := named(t, func(s string) string { return playerKey(fmt.Sprint(s, "y", i)) }, nodes[0], nodes[1]) + fmt.Sprint("y", i)
		players = append(players, name)
		d := depositor(t, name, nodes[2])
		d.more(1)
		sum[name] += d.done
		_ = d.r.c.Close()
	}
	filled(t, nodes)
	cut(true, one, rest)
	apart(t, one, rest)
	defer func() {
		if t.Failed() {
			t.Log(dumpKey(playerKey(players[0]), nodes))
		}
	}()
	eventually(t, 20*time.Second, "copies on the larger side", func() bool {
		table := nodes[2].router.Table()
		for _, name := range players {
			p := shard.PartitionOf(playerKey(name))
			if _, ok := firstCopy(table, p); !ok {
				return false
			}
		}
		return true
	})
	for _, name := range players {
		for i, at := range []*running{nodes[0], nodes[2]} {
			d := depositor(t, name, at)
			d.more(2 + i)
			sum[name] += d.done
			_ = d.r.c.Close()
		}
	}
	term := max(nodes[0].router.Table().Term, nodes[2].router.Table().Term)
	cut(false, one, rest)
	eventually(t, 20*time.Second, "a table that heals", func() bool { return nodes[0].router.Table().Term > term && len(nodes[0].router.Table().Nodes) == 3 })
	nodes[1].Kill()
	left := []*running{nodes[0], nodes[2]}
	leftWith(t, left)
	for _, name := range players {
		d := depositor(t, name, nodes[2])
		d.more(1)
		sum[name]++
		if got := balance(t, name, nodes[0]); got > sum[name] {
			t.Errorf("%s has %d, deposited were %d\n%s", name, got, sum[name], dumpKey(playerKey(name), left))
		}
		eventually(t, 20*time.Second, "all deposits of "+name, func() bool { return balance(t, name, nodes[0]) == sum[name] })
	}
}
