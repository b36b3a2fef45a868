//go:build integration

package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

const (
	chaosRoom  = "chat:chaos"
	chaosShow  = "trivia:chaos"
	perLibrary = 2 // players
	words      = 5 // chat messages that each player sends, in sequence
	rightOne   = 1 // the correct answer to every question
)

// guest is one player of the chaos test, in any library. The test checks only what the app saw.
type guest struct {
	*Client
	name string

	mu       sync.Mutex // guards the fields below
	calls    int
	waiting  map[string]chan []any // pending calls by number
	heard    []string              // the room's messages, in the order in which the app received them
	show     []string              // events of the show, as JSON
	taken    map[string]int        // accepted answers, by question
	states   int                   // how often the app got the push "state"
	sessions int
	trouble  []string
	told     chan struct{} // closed when the winners are known
}

func newGuest(d *Driver, name string) *guest {
	g := &guest{Client: d.Client(name), name: name, waiting: map[string]chan []any{}, taken: map[string]int{}, told: make(chan struct{})}
	go func() {
		for r := range g.Reports() {
			g.report(r)
		}
	}()
	return g
}

func (g *guest) report(r []any) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch kind := r[0]; {
	case kind == "reply":
		g.waiting[fmt.Sprint(r[1])] <- r[2:]
	case kind == "lost":
		g.trouble = append(g.trouble, "lost: "+encode(r))
	case kind == "connected":
		if r[1].(map[string]any)["resumed"] == false {
			g.sessions++
		}
	case kind == "state" && r[1] == chaosRoom:
		g.states++
	case kind == "push" && r[1] == chaosRoom && r[2] == "said":
		g.heard = append(g.heard, r[3].(map[string]any)["text"].(string))
	case kind == "push" && r[1] == chaosShow:
		delete(r[3].(map[string]any), "closes_in_ms") // players who get the question later have less time
		g.show = append(g.show, encode(r[2:]))
		switch r[2] {
		case "question":
			go g.answer(r[3].(map[string]any)["q"])
		case "winners":
			close(g.told)
		}
	}
}

// call makes the app call the server and waits for the outcome: a status, and the payload if it is "ok".
func (g *guest) call(verb string, args ...any) []any {
	g.mu.Lock()
	g.calls++
	number := g.calls
	done := make(chan []any, 1)
	g.waiting[fmt.Sprint(number)] = done
	g.mu.Unlock()

	if err := g.Do(append([]any{verb, number}, args...)); err != nil {
		return []any{err.Error()}
	}

	select {
	case outcome := <-done:
		return outcome
	case <-time.After(40 * time.Second): // libraries time out after 30 s
		return []any{"the app did not reply"}
	}
}

func (g *guest) must(verb string, args ...any) any {
	outcome := g.call(verb, args...)
	if outcome[0] != "ok" {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.trouble = append(g.trouble, fmt.Sprintf("%s %s: %s", verb, encode(args), encode(outcome)))
		return nil
	}
	return outcome[1]
}

func (g *guest) answer(q any) {
	if g.call("call", chaosShow, "answer", map[string]any{"q": q, "choice": rightOne})[0] == "ok" {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.taken[fmt.Sprint(q)]++
	}
}

// talk sends numbered chat messages and deposits one coin for each.
func (g *guest) talk() {
	for i := range words {
		g.must("call", chaosRoom, "say", map[string]any{"text": fmt.Sprintf("%s %d", g.name, i)})
		g.must("call", "bank:", "deposit", map[string]any{"amount": 1})
		time.Sleep(600 * time.Millisecond) // a human pace; the server retains the last 64 messages for disconnected players
	}
}

// heardAtLeast waits up to 20 s until the player has received n messages.
func (g *guest) heardAtLeast(n int) {
	for deadline := time.Now().Add(20 * time.Second); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		g.mu.Lock()
		have := len(g.heard)
		g.mu.Unlock()
		if have >= n {
			return
		}
	}
}

// TestChaos lets all client libraries play together on three real nodes: one chat room, one bank, one show. Connections break all the
// time, often with a reply in flight, and one node is killed. Nothing may be lost, duplicated or reordered.
func TestChaos(t *testing.T) {
	tier.SkipUnderRace(t, "it starts three nodes")
	nodes := testkit.StartNodes(t, cluster.NodesOptions{Count: -1})
	var bad atomic.Bool
	var cuts atomic.Int64
	var addresses []string
	names := cluster.HostNames(3)
	for i, name := range names {
		r := newRelay(t, &bad, &cuts, func(ctx context.Context) (net.Conn, error) { return nodes.Dial(ctx, name) })
		addresses = append(addresses, r.Addr().String())
		// Players learn only the relays' addresses, so the test can cut every connection.
		if err := nodes.Start(t.Context(), name, cluster.StartOptions{Args: []string{"--advertise-players", addresses[i]}}); err != nil {
			t.Fatal(err)
		}
	}

	if err := nodes.AwaitHealthy(t.Context(), 30*time.Second); err != nil {
		t.Fatal(err)
	}

	var guests []*guest
	for i, lib := range libraries() {
		driver := lib.start(t)
		for n := range perLibrary {
			g := newGuest(driver, fmt.Sprintf("%s-%d", lib.name, n))
			guests = append(guests, g)
			var at []any
			for k := range addresses { // each player starts at another node
				at = append(at, lib.prefix+addresses[(i+n+k)%len(addresses)])
			}
			if err := g.Do([]any{"connect", map[string]any{"name": g.name, "addresses": at}}); err != nil {
				t.Fatal(err)
			}
			g.must("join", chaosRoom)
			g.must("join", chaosShow)
		}
	}

	host(t, addresses)
	bad.Store(true)
	var playing sync.WaitGroup
	for _, g := range guests {
		playing.Go(g.talk)
	}

	guests[0].heardAtLeast(len(guests) * words / 3)
	if _, err := nodes.Kill("b"); err != nil {
		t.Error(err)
	}

	playing.Wait()
	for _, g := range guests {
		select {
		case <-g.told:
		case <-time.After(testkit.Timeout):
			t.Errorf("%s: timed out waiting for the winners push", g.name)
		}
	}

	bad.Store(false)
	t.Logf("%d connections were cut", cuts.Load())
	if cuts.Load() == 0 {
		t.Error("no connection was cut, want at least one")
	}
	judge(t, guests)
}

// host opens a show of three questions and starts it. All players know the answers.
func host(t *testing.T, addresses []string) {
	t.Helper()
	c, err := client.Dial(t.Context(), addresses, client.Options{Name: "host"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	question := map[string]any{"text": "?", "choices": []string{"no", "yes"}, "answer": rightOne, "seconds": 2.5}
	show := map[string]any{"questions": []any{question, question, question}, "prize": 1000, "pause": 0.2}
	if _, err := c.Call(t.Context(), chaosShow, "open", part.PayloadOf(show)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Call(t.Context(), chaosShow, "start", nil); err != nil {
		t.Fatal(err)
	}
}

func judge(t *testing.T, guests []*guest) {
	t.Helper()
	// Each player sends one more message. Streams are ordered, so a player who receives it has received everything before it.
	for _, g := range guests {
		g.must("call", chaosRoom, "say", map[string]any{"text": g.name + " out"})
	}

	total := len(guests) * (words + 1)
	for _, g := range guests {
		g.heardAtLeast(total)
	}

	taken := map[string]int{}
	first := guests[0]
	var share int64
	for _, g := range guests {
		balance := g.must("call", "bank:", "balance", map[string]any{})
		g.mu.Lock()
		for _, what := range g.trouble {
			t.Errorf("%s: %s", g.name, what)
		}
		if g.states != 1 || g.sessions != 1 {
			t.Errorf("%s: %d sessions, %d state pushes; want 1 and 1", g.name, g.sessions, g.states)
		}
		if len(g.heard) != total || !slices.Equal(g.heard, first.heard) {
			t.Errorf("%s received %d of %d messages, want each once and in the same order as %s:\n%q\n%q", g.name, len(g.heard), total, first.name,
				g.heard, first.heard)
		}
		if !slices.Equal(g.show, first.show) {
			t.Errorf("show events of %s and %s differ:\n%s\n%s", g.name, first.name, strings.Join(g.show, "\n"), strings.Join(first.show, "\n"))
		}
		for q, n := range g.taken {
			taken[q] += n
		}
		if share == 0 {
			share = shareOf(t, g.show)
		}

		want := int64(words)
		if len(g.taken) == 3 {
			want += share
		}
		if !(names{}).match(map[string]any{"balance": json.Number(fmt.Sprint(want))}, balance) {
			t.Errorf("balance of %s = %s, want %d: a deposit or the prize was lost or duplicated", g.name, encode(balance), want)
		}
		g.mu.Unlock()
	}

	for _, g := range guests { // each sender's messages must be in order
		last := -1
		for i, text := range first.heard {
			if n, found := strings.CutPrefix(text, g.name+" "); found && n != "out" {
				if n != fmt.Sprint(last+1) {
					t.Errorf("message %d = %q after the sender's number %d, want consecutive numbers", i, text, last)
				}
				last++
			}
		}
	}

	for _, event := range first.show {
		var result []json.RawMessage
		var r struct {
			Q      json.Number
			Counts []int
		}
		if json.Unmarshal([]byte(event), &result) != nil || string(result[0]) != `"result"` || json.Unmarshal(result[1], &r) != nil {
			continue
		}
		if r.Counts[rightOne] != taken[r.Q.String()] || r.Counts[0] != 0 {
			t.Errorf("question %s: counts = %v, want [0 %d] to match the accepted answers", r.Q, r.Counts, taken[r.Q.String()])
		}
	}
	t.Logf("%d players of %d libraries got %d messages each; accepted answers: %v", len(guests), len(guests)/perLibrary, total, taken)
}

func shareOf(t *testing.T, show []string) int64 {
	t.Helper()
	var winners []json.RawMessage
	var w struct{ Share int64 }
	if len(show) == 0 || json.Unmarshal([]byte(show[len(show)-1]), &winners) != nil || json.Unmarshal(winners[1], &w) != nil {
		t.Errorf("show events = %q, want the winners last", show)
	}
	return w.Share
}
