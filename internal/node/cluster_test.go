//go:build integration

package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"gamed/client"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// gambler is a player's client that records the pushes it receives.
type gambler struct {
	*client.Client
	t testing.TB

	mu     sync.Mutex // guards the fields below
	pushes []client.Push
	faults []string // gaps in streams, lost sessions, missed pushes
}

// dial connects a player to one of the nodes. It tries them in this order.
func dial(t testing.TB, name string, nodes ...*running) *gambler {
	t.Helper()
	p := &gambler{t: t}
	note := func(format string, args ...any) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.faults = append(p.faults, name+": "+fmt.Sprintf(format, args...))
	}

	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.Addrs().Players)
	}

	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()

	first := true
	c, err := client.Dial(ctx, addrs, client.Options{Name: name,
		OnPush: func(x client.Push) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.pushes = append(p.pushes, x)
		},
		OnGap: func(g client.Gap) { note("gap %+v", g) },
		OnConnect: func(c client.Connected) {
			if !c.Resumed && !first {
				note("a new session")
			}
			first = false
			for topic, missed := range c.Missed {
				if missed {
					note("missed pushes of %q", topic)
				}
			}
		}})
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}

	p.Client = c
	t.Cleanup(func() { _ = c.Close() })
	return p
}

// said returns the texts of all chat pushes so far.
func (p *gambler) said() (texts []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.pushes {
		if x.Event == "said" {
			f := x.Payload.Fields()
			texts = append(texts, f.Text("text"))
		}
	}
	return texts
}

// hears waits until the player has received exactly these chat messages.
func (p *gambler) hears(want []string) {
	p.t.Helper()
	defer func() {
		if p.t.Failed() {
			p.t.Logf("%s received %d messages; %+v", p.Player(), len(p.said()), p.Stats())
			p.wellTreated()
		}
	}()

	testkit.Await(p.t, fmt.Sprintf("%s to receive %d messages", p.Player(), len(want)), func() bool {
		return len(p.said()) >= len(want)
	})
	if got := p.said(); !slices.Equal(got, want) {
		p.t.Fatalf("%s received %q, want %q", p.Player(), got, want)
	}
	p.wellTreated()
}

func (p *gambler) wellTreated() {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.faults) > 0 {
		p.t.Fatalf("stream and session faults = %q, want none", p.faults)
	}
}

// try makes a call, and retries it after retryable errors.
func (p *gambler) try(topic, event string, payload any) (part.Fields, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), testkit.Timeout)
	defer cancel()
	b, err := p.Call(ctx, topic, event, payload)
	return b.Fields(), err
}

// call makes a call and fails the test if it is rejected.
func (p *gambler) call(topic, event string, payload any) part.Fields {
	p.t.Helper()
	f, err := p.try(topic, event, payload)
	if err != nil {
		p.t.Fatalf("%s: %s %s: %v", p.Player(), topic, event, err)
	}
	return f
}

func (p *gambler) deposit(n int64) int64 {
	p.t.Helper()
	f := p.call("bank:", "deposit", part.NewMap().Int("amount", n))
	return f.Int("balance")
}

// named returns a name whose key belongs to owner. If copyNode is not nil, that node has the copy.
func named(t *testing.T, key func(name string) string, owner, copyNode *running) string {
	t.Helper()
	table := owner.router.Table()
	for i := range 10_000 {
		name := fmt.Sprintf("p%d", i)
		partition := shard.PartitionOf(key(name))
		o, _ := table.OwnerOf(partition)
		b, _ := firstCopy(table, partition)
		if o.Name == owner.name && (copyNode == nil || b.Name == copyNode.name) {
			return name
		}
	}

	t.Fatal("found no name with the requested owner and copy")
	return ""
}

func playerKey(name string) string { return envelope.PlayerPrefix + name }
func chatKey(name string) string   { return "chat/" + name }

func TestLogin_OnOtherNodeReplacesFirst(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	one := rawDial(t, nodes[0], wire.Hello{Name: "ann"})
	two := rawDial(t, nodes[1], wire.Hello{Name: "ann", Session: one.welcome.Session})
	if !two.welcome.Resumed {
		t.Fatal("Resumed = false, want true")
	}

	for {
		body, err := one.read()
		if err != nil {
			t.Fatalf("waiting for GOAWAY: %v", err)
		}
		if g, ok := wire.ParseGoaway(body); ok {
			if g.Code != protocol.CodeReplaced || g.RetryMS != -1 {
				t.Fatalf("GOAWAY = %+v, want replaced with RetryMS -1", g)
			}
			break
		}
	}

	if r, _ := two.call(1, "bank:", "deposit", part.NewMap().Int("amount", 1).Payload()); r.Status != protocol.CodeOK {
		t.Fatalf("deposit status = %s, want ok", r.Status)
	}
}
