//go:build integration

package hostile

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/part"
	"gamed/internal/testkit"
)

// TestCA_Rotation replaces the mesh's certificate authority step by step, while the nodes run and a player deposits. A node that
// missed the steps loses its links at the last step, however long it has been linked. It can join again when it has the new files. So can
// a new node.
func TestCA_Rotation(t *testing.T) {
	t.Parallel()
	v := newVault(t, "a", "b", "late")
	next := filepath.Join(v.dir, "next")
	v.gamed("certs", "ca", next)
	v.gamed("certs", "node", next, "a", "b", "c", "late")

	give := func(file, text string) { // replaces the file atomically, so that no node reads half of it
		v.write(".new", text)
		if err := os.Rename(v.file(".new"), v.file(file)); err != nil {
			t.Fatal(err)
		}
	}

	trusts := func(name string) []string { return append(v.cluster(name), "--mesh-ca", v.file(name+".ca")) }
	first := v.read("ca.pem")
	second := v.read("next/ca.pem")
	for _, name := range []string{"a", "b", "late"} {
		give(name+".ca", first)
	}

	a := start(t, trusts("a")...)
	b := start(t, append(trusts("b"), "--join", a.Gossip)...)
	late := start(t, append(trusts("late"), "--join", a.Gossip)...)

	table := func(count int, nodes ...*node) {
		t.Helper()
		testkit.Await(t, fmt.Sprintf("the table has %d nodes", count), func() bool {
			for _, n := range nodes {
				if n.metric("gamed_cluster_table_nodes") != float64(count) {
					return false
				}
			}
			return true
		})
	}

	table(3, a, b, late)
	read := func(what string, nodes ...*node) {
		t.Helper()
		for _, n := range nodes {
			name := `gamed_node_secret_reads_total{result="good",what="` + what + `"}`
			before := n.metric(name)
			if err := n.Signal(syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
			testkit.Await(t, what+" is reloaded", func() bool { return n.metric(name) > before })
		}
	}

	c, err := client.Dial(t.Context(), []string{a.Players, b.Players}, client.Options{Name: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	deposits := int64(0)
	pace := time.NewTicker(25 * time.Millisecond) // the rate of a player
	defer pace.Stop()

	deposit := func() { // deposits for a second; meanwhile copies catch up
		t.Helper()
		for range 40 {
			<-pace.C
			deposits++
			p, err := c.Call(t.Context(), "bank:", "deposit", part.NewMap().Int("amount", 1))
			f := p.Fields()
			if got := f.Int("balance"); err != nil || got != deposits {
				t.Fatalf("want balance %d after the deposit, got %d, %v", deposits, got, err)
			}
		}
	}

	certificates := func(names ...string) {
		for _, name := range names {
			give(name+".key", v.read("next/"+name+".key"))
			give(name+".pem", v.read("next/"+name+".pem"))
		}
	}

	deposit()
	give("a.ca", second) // too early: a would shut itself out
	before := a.metric(`gamed_node_secret_reads_total{result="bad",what="mesh_ca"}`)
	_ = a.Signal(syscall.SIGHUP) // if the process has exited, the wait below reports it
	testkit.Await(t, "node a rejects the new CA", func() bool {
		return a.metric(`gamed_node_secret_reads_total{result="bad",what="mesh_ca"}`) > before
	})
	a.forgiven = true

	links := func() float64 {
		return a.metric("gamed_mesh_links_opened_total") + b.metric("gamed_mesh_links_opened_total")
	}
	opened := links()
	for _, name := range []string{"a", "b"} {
		give(name+".ca", first+second)
	}

	read("mesh_ca", a, b)
	deposit()
	certificates("a", "b")
	read("mesh_certificate", a, b)
	deposit()
	table(3, a, b, late)

	if now := links(); now != opened {
		t.Errorf("links opened before the old CA was removed = %v, want 0", now-opened)
	}
	for _, name := range []string{"a", "b"} {
		give(name+".ca", second)
	}

	read("mesh_ca", a, b)
	table(2, a, b)
	deposit()
	const closed = `gamed_mesh_links_closed_total{reason="certificate"}`
	if a.metric(closed)+b.metric(closed) == 0 {
		t.Error("links closed with reason certificate = 0, want at least 1")
	}

	give("c.ca", second)
	certificates("c")
	started := start(t, append(trusts("c"), "--join", a.Gossip)...)
	table(3, a, b, started)
	deposit()
	late.forgiven = true // the node may read one of the two files before the other
	certificates("late")
	give("late.ca", second)
	read("mesh_ca", late)
	table(4, a, b, started, late)
	deposit()
}
