package loadtest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"
)

var long = flag.Bool("loadtest.long", false, "play every kind of kill, with more players and for longer; five minutes")

// TestShowIsExactThroughAKill kills a node during a show: in the middle of a question, or when the first player gets the last result. At
// that moment other players' verdicts are still on their way, and the winners have not been counted yet. Every count, verdict, winner and
// account must be exact.
func TestShowIsExactThroughAKill(t *testing.T) {
	for _, c := range []struct {
		whom     string
		atResult bool
		long     bool
		args     []string
	}{
		{whom: "home"}, {whom: "copy", atResult: true, args: []string{"--dispatch=per-player"}},
		{whom: "copy", long: true}, {whom: "other", long: true}, {whom: "home", atResult: true, long: true}, {whom: "other", atResult: true, long: true},
	} {
		name := c.whom
		if c.atResult {
			name += " at the result"
		}
		t.Run(name, func(t *testing.T) {
			if c.long && !*long {
				t.Skip("only with -loadtest.long")
			}
			t.Parallel()
			o := ShowOptions{Players: 200, Questions: 3, Seconds: 0.5, KillAt: 1, KillResult: c.atResult, Kill: c.whom, KillSeconds: 1.5}
			if c.atResult {
				o.Questions, o.KillSeconds = 1, 0.7
			}
			if *long {
				o.Players, o.Questions, o.Seconds, o.KillAt, o.KillSeconds = 1000, 22, 1, 2, 4
			}
			o.Nodes = startNodes(t, 3, c.args...)
			r, err := Show(t.Context(), o)
			exact(t, r, err)
			if len(r.Killed) != 1 || r.Killed[0].Home != (c.whom == "home") || len(o.Nodes.Alive()) != 2 || r.Recovery.Count != int64(o.Players) {
				t.Errorf("killed: %+v, alive: %v, %v recovered", r.Killed, o.Nodes.Alive(), r.Recovery)
			}
			if r.Questions != o.Questions || r.Winners == 0 || r.Share != 1_000_000/r.Winners || r.Codes["ok"] < int64(o.Players) || r.Codes["too_late"] == 0 || r.Codes["invalid"] == 0 {
				t.Errorf("the players did not try everything: %d questions, %d winners with %d each, %v", r.Questions, r.Winners, r.Share, r.Codes)
			}
		})
	}
}

// TestShowGoesOnWhileNodesStandStill pauses nodes for four seconds in the middle of a question: first one node of four, then two at once.
// Every answer that a running node received in time must count. No push may come twice, and no session may be lost.
func TestShowGoesOnWhileNodesStandStill(t *testing.T) {
	if !*long {
		t.Skip("only with -loadtest.long")
	}
	for _, stop := range [][]string{{"home"}, {"home", "copy"}} {
		t.Run(strings.Join(stop, " and "), func(t *testing.T) {
			r, err := Show(t.Context(), ShowOptions{Nodes: startNodes(t, 4), Players: 4000, Questions: 2, Seconds: 5, KillAt: 1, KillSeconds: 9, Stop: stop})
			exact(t, r, err)
		})
	}
	t.Run("all the time", func(t *testing.T) {
		nodes := startNodes(t, 4)
		plan := ""
		for at := 1000; at < 45_000; {
			stop := 1000 + rand.IntN(4000)
			plan += fmt.Sprintf("%dms:stop %c %dms; ", at, 'a'+rand.IntN(4), stop)
			at += stop + 200 + rand.IntN(1000)
		}
		t.Log(plan)
		f, err := ParseFaults(strings.TrimSuffix(plan, "; "))
		if err != nil {
			t.Fatal(err)
		}
		f.Nodes = nodes
		r, err := Show(t.Context(), ShowOptions{Nodes: nodes, Players: 4000, Questions: 4, Seconds: 10, Trouble: f.Run})
		exact(t, r, err)
	})
}

// TestAccountsAreExactThroughKills kills a node and starts it again, while players deposit, talk and change their nodes. Connections break,
// and players abandon their sessions. Each deposit must count once. Each word must come once and in order.
func TestAccountsAreExactThroughKills(t *testing.T) {
	nodes := startNodes(t, 4)
	plan, length := "500ms:kill b; 1500ms:start b", time.Second
	if *long {
		plan, length = "1s:kill b; 6s:start b; 15s:drain a; 20s:start a; 30s:stop c 4s", 40*time.Second
	}
	f, err := ParseFaults(plan)
	if err != nil {
		t.Fatal(err)
	}
	f.Nodes = nodes
	var fault sync.Once
	over := make(chan struct{})
	trouble := func(ctx context.Context) error { // the first scenario that is ready does it, and all play until it is over
		fault.Do(func() { err = f.Run(ctx, nil); close(over) })
		<-over
		return errors.Join(err, ctx.Err())
	}
	t.Run("players", func(t *testing.T) {
		t.Run("bank", func(t *testing.T) {
			t.Parallel()
			r, err := Bank(t.Context(), BankOptions{Nodes: nodes, Players: 60, Duration: length, Break: 300 * time.Millisecond, Trouble: trouble})
			exact(t, r, err)
			if d := r.Deposits; d.Acknowledged < 300 || d.Broken == 0 || d.Left == 0 || d.Repeated == 0 {
				t.Errorf("too little happened: %+v", *d)
			}
		})
		t.Run("chat", func(t *testing.T) {
			t.Parallel()
			r, err := Chat(t.Context(), ChatOptions{Nodes: nodes, Rooms: 6, Members: 5, Duration: length, Pause: 200 * time.Millisecond, Trouble: trouble})
			exact(t, r, err)
			if r.Words.Said < 60 || r.Words.Heard < 3*r.Words.Said {
				t.Errorf("too little was said: %+v", *r.Words)
			}
		})
		for name, inAnswer := range map[string]bool{"roam, closed, reset, cut in a call": false, "roam, cut in an answer": true} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				r, err := Roam(t.Context(), RoamOptions{Nodes: nodes, Players: 30, Rooms: 3, Duration: length, Every: 300 * time.Millisecond, InAnswer: inAnswer, Trouble: trouble})
				exact(t, r, err)
				m := r.Roamed
				if m.Elsewhere < 15 || m.Resent == 0 || m.Replayed == 0 || r.Deposits.Acknowledged < 60 || inAnswer != (m.InAnswer > 0) || inAnswer != (m.Closed == 0) {
					t.Errorf("too little happened: %+v %+v", *m, *r.Deposits)
				}
			})
		}
	})
	if len(nodes.Alive()) != 4 || f.stuck != "" {
		t.Errorf("alive: %v; %s", nodes.Alive(), f.stuck)
	}
}

// TestWhatCannotBePlayed: wrong options must be refused before anything is played.
func TestWhatCannotBePlayed(t *testing.T) {
	one, two := []string{"127.0.0.1:1"}, []string{"127.0.0.1:1", "127.0.0.1:2"}
	ctx := t.Context()
	for name, play := range map[string]func() (*Report, error){
		"bank nowhere":           func() (*Report, error) { return Bank(ctx, BankOptions{}) },
		"bank kills others":      func() (*Report, error) { return Bank(ctx, BankOptions{Addrs: one, Kills: 1}) },
		"bank negative":          func() (*Report, error) { return Bank(ctx, BankOptions{Addrs: one, Players: -1}) },
		"chat nowhere":           func() (*Report, error) { return Chat(ctx, ChatOptions{}) },
		"chat negative":          func() (*Report, error) { return Chat(ctx, ChatOptions{Addrs: one, Rooms: -1}) },
		"roam nowhere":           func() (*Report, error) { return Roam(ctx, RoamOptions{}) },
		"roam on one node":       func() (*Report, error) { return Roam(ctx, RoamOptions{Addrs: one}) },
		"roam with empty rooms":  func() (*Report, error) { return Roam(ctx, RoamOptions{Addrs: two, Players: 2, Rooms: 3}) },
		"roam negative":          func() (*Report, error) { return Roam(ctx, RoamOptions{Addrs: two, Every: -1}) },
		"show nowhere":           func() (*Report, error) { return Show(ctx, ShowOptions{}) },
		"show unknown questions": func() (*Report, error) { return Show(ctx, ShowOptions{Addrs: one, Set: "none"}) },
		"show too many":          func() (*Report, error) { return Show(ctx, ShowOptions{Addrs: one, Questions: 10_000}) },
		"show kills others":      func() (*Report, error) { return Show(ctx, ShowOptions{Addrs: one, KillAt: 1}) },
		"show kills later":       func() (*Report, error) { return Show(ctx, ShowOptions{Addrs: one, Questions: 2, KillAt: 3}) },
		"show no players":        func() (*Report, error) { return Show(ctx, ShowOptions{Addrs: one, Players: -1}) },
		"crowd without players":  func() (*Report, error) { return Crowd(ctx, "idle", Site{Addrs: one}, Moves{}) },
	} {
		if r, err := play(); err == nil || errors.Is(err, ErrConnect) {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}
