//go:build integration

package gamed_test

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"gamed"
	"gamed/client"
	"gamed/game"
	"gamed/internal/admin"
	"gamed/internal/testkit"
)

// pair is a cluster of two nodes, a and b, which may run different versions of the game "shop".
type pair struct {
	*admin.Client // admin client of node a
	t             *testing.T
	addrs         gamed.Addrs
}

func startPair(t *testing.T, onA, onB game.Game) *pair {
	t.Helper()
	p := &pair{t: t, addrs: start(t, gamed.Options{Games: []game.Game{onA}}, "--node=a", "--rate-limit=off")}
	p.Client = &admin.Client{URL: "http://" + p.addrs.Admin, HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	if onB.Name != "" {
		p.join(onB)
	}
	return p
}

func (p *pair) join(g game.Game) {
	start(p.t, gamed.Options{Games: []game.Game{g}}, "--node=b", "--join="+p.addrs.Gossip)
	testkit.Await(p.t, "node b to own partitions", func() bool {
		table, err := admin.GetTable.Call(p.t.Context(), p.Client, admin.None{})
		isAlone := func(line admin.Partition) bool { return len(line.Copies) != 1 || len(line.Filling) > 0 }
		isOfB := func(line admin.Partition) bool { return line.Owner == "b" }
		return err == nil && table.Full && !slices.ContainsFunc(table.Partitions, isAlone) && slices.ContainsFunc(table.Partitions, isOfB)
	})
}

// playerOn returns the name of a player whom a node owns.
func (p *pair) playerOn(node string) string {
	for i := 0; ; i++ {
		place, err := admin.Locate.Call(p.t.Context(), p.Client, admin.LocateQuery{Key: fmt.Sprint("player/p", i)})
		testkit.Must(p.t, err)
		if place.Owner == node {
			return fmt.Sprint("p", i)
		}
	}
}

func (p *pair) dial(name string) (call func(event string, payload any) (coins int)) {
	c, err := client.Dial(p.t.Context(), []string{p.addrs.Players}, client.Options{Name: name})
	testkit.Must(p.t, err)
	p.t.Cleanup(func() { c.Close() })
	return func(event string, payload any) int {
		var out purse
		answer, err := c.Call(p.t.Context(), "shop:", event, payload)
		testkit.Must(p.t, errors.Join(err, answer.Decode(&out)))
		return out.Coins
	}
}

// letter waits until there is exactly one dead letter, which is not the old one.
func (p *pair) letter(old string) (l admin.DeadLetter) {
	testkit.Await(p.t, "a new dead letter", func() bool {
		page, _ := admin.ListDeadLetters.Call(p.t.Context(), p.Client, admin.DeadLettersQuery{Limit: 10})
		if len(page.DeadLetters) == 1 {
			l = page.DeadLetters[0]
		}
		return l.ID != "" && l.ID+fmt.Sprint(l.IsWaiting) != old
	})
	return l
}

func (p *pair) findings() string {
	verdict, err := admin.GetVerdict.Call(p.t.Context(), p.Client, admin.None{})
	testkit.Must(p.t, err)

	var text strings.Builder
	for _, f := range verdict.Findings {
		fmt.Fprintln(&text, f.Level, f.Text, f.Todo)
	}
	return text.String()
}

type purse struct{ Coins int }

func shop[S any](handlers ...game.Handler[S, *game.PlayerContext]) game.Game {
	return game.Game{Name: "shop", Player: game.PlayerOf(handlers...)}
}

var getPurse = game.On("get", func(s *purse, c *game.PlayerContext, _ game.None) (purse, error) { c.Durable(); return *s, nil })

func TestOperator_ListsAndRetriesMessages(t *testing.T) {
	t.Parallel()
	var isOpen atomic.Bool
	p := startPair(t, shop(getPurse,
		game.On("give", func(s *purse, c *game.PlayerContext, in struct{ To string }) (purse, error) {
			c.Deliver(game.Address{Player: in.To, Topic: "shop:"}, "gift", purse{5})
			return *s, nil
		}),
		game.OnDeliver("gift", func(s *purse, _ *game.PlayerContext, in purse) error {
			s.Coins += in.Coins
			if !isOpen.Load() {
				return errors.New("closed today")
			}
			return nil
		})), shop(getPurse))

	giver := p.playerOn("a")
	call := p.dial(giver)

	call("give", struct{ To string }{p.playerOn("b")})
	waiting := p.letter("")
	if !waiting.IsWaiting || admin.RetryLetter.Call(t.Context(), p.Client, waiting.ID) == nil ||
		strings.Contains(p.findings(), "deadletters") {
		t.Fatalf("message to the old version = %+v, findings = %q; want it waiting, not retryable and not reported", waiting, p.findings())
	}

	testkit.Must(t, admin.DropLetter.Call(t.Context(), p.Client, waiting.ID))
	testkit.Must(t, admin.DropLetter.Call(t.Context(), p.Client, p.letter(waiting.ID+"true").ID))

	call("give", struct{ To string }{giver})
	dead := p.letter("")
	if dead.IsWaiting || !strings.Contains(dead.Cause, "closed today") || !strings.Contains(p.findings(), "dead letters: 1") {
		t.Fatalf("rejected message = %+v, findings = %q; want one reported dead letter with the handler's error", dead, p.findings())
	}

	isOpen.Store(true)
	testkit.Must(t, admin.RetryLetter.Call(t.Context(), p.Client, dead.ID))
	if admin.RetryLetter.Call(t.Context(), p.Client, dead.ID) == nil {
		t.Error("second RetryLetter of the same letter succeeded, want an error")
	}

	testkit.Await(t, "the retried gift to arrive", func() bool { return call("get", nil) == 5 })
	if findings := p.findings(); strings.Contains(findings, "dead letters") {
		t.Errorf("findings after the retry = %q, want no dead letters", findings)
	}
}

func TestCheck_UnreadableStateIsCritical(t *testing.T) {
	t.Parallel()
	p := startPair(t, shop(getPurse), game.Game{})
	for i := range 30 {
		p.dial(fmt.Sprint("p", i))("get", nil)
	}
	p.join(shop[struct{ Coins string }]())
	testkit.Await(t, "a finding", func() bool { return strings.Contains(p.findings(), "critical node b: saved states that this version") })
}

func TestReplication_OneFieldOfLargeStateIsCheap(t *testing.T) {
	type hoard struct {
		Coins int
		Items []string
		Steps int
	}

	g := shop(game.On("step", func(s *hoard, _ *game.PlayerContext, _ game.None) (purse, error) {
		for len(s.Items) < 2000 {
			s.Items = append(s.Items, fmt.Sprint("item-", 1000+len(s.Items)))
		}
		s.Coins = s.Coins + 100
		s.Steps++
		return purse{s.Coins}, nil
	}))

	p := startPair(t, g, g)
	sent := func() (sum float64) {
		series := regexp.MustCompile(`gamed_mesh_bytes_total\{direction="out".*\} (.*)`)
		for _, match := range series.FindAllStringSubmatch(get(t, p.URL+"/metrics"), -1) {
			n, _ := strconv.ParseFloat(match[1], 64)
			sum += n
		}
		return sum
	}

	call := p.dial(p.playerOn("a"))
	call("step", nil)
	const calls = 300
	before := sent()

	for range calls {
		call("step", nil)
	}

	perCall := (sent() - before) / calls
	t.Logf("%.0f bytes for each change of a state of 20 KB", perCall)
	if perCall == 0 || perCall > 1000 {
		t.Errorf("mesh bytes per change = %.0f, want more than 0 and at most 1,000", perCall)
	}
}
