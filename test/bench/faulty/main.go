// Command faulty measures how much a broken game disturbs other players. It is gamed with a game that blocks and crashes, and also the
// load that measures the effect.
//
//	faulty serve …            runs gamed; events of the topic "faulty:" block for a second or panic
//	faulty probe ADDR EVENT   200 players call "echo:" while another player calls EVENT: block once, or panic five times per second.
//	                          With the EVENT none nobody else plays. Prints what the 200 players saw as one JSON object
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"gamed"
	"gamed/client"
	"gamed/game"
	"gamed/games"
	"gamed/games/echo"
	"gamed/internal/loadtest/report/measure"
	"gamed/internal/part"
)

const (
	players         = 200
	callInterval    = 50 * time.Millisecond
	probeDuration   = 2500 * time.Millisecond
	faultDelay      = 500 * time.Millisecond // when the calls to the broken game begin
	blocksMS        = 1000
	noticeableDelay = 100 * time.Millisecond
)

func main() {
	if len(os.Args) == 4 && os.Args[1] == "probe" {
		if err := probe(os.Args[2], os.Args[3]); err != nil {
			fmt.Fprintln(os.Stderr, "faulty:", err)
			os.Exit(1)
		}
		return
	}
	faulty := game.Game{Name: "faulty", Player: game.PlayerOf(game.OnOther(misbehave))}
	gamed.Main(games.With(faulty)...)
}

func misbehave(_ *game.None, _ *game.PlayerContext, event string, _ game.Payload) (game.Payload, error) {
	switch event {
	case "block":
		time.Sleep(blocksMS * time.Millisecond)
	case "panic":
		panic("meant")
	}
	return game.Encode(nil), nil
}

// probe runs the players and prints what they saw.
func probe(addr, event string) error {
	ctx, cancel := context.WithTimeout(context.Background(), probeDuration+10*time.Second)
	defer cancel()

	var clients []*client.Client
	for i := range players + 1 {
		c, err := client.Dial(ctx, []string{addr}, client.Options{Name: "probe" + strconv.Itoa(i)})
		if err != nil {
			return err
		}
		defer c.Close()
		clients = append(clients, c)
	}

	var wg sync.WaitGroup
	all := probeStats{took: measure.NewHistogram()}
	for i := range players {
		wg.Go(func() { all.callAtSteadyRate(ctx, clients[i], time.Duration(i)*callInterval/players) })
	}
	if event != "none" {
		wg.Go(func() { callFaultyGame(ctx, clients[players], event) })
	}

	wg.Wait()
	took := all.took.Latency()
	return json.NewEncoder(os.Stdout).Encode(map[string]any{"calls": took.Count, "failed": all.failed.Load(), "players": players,
		"hit": all.affected.Load(), "p50_ms": took.P50, "p99_ms": took.P99, "max_ms": took.Max})
}

// probeStats is what the players saw.
type probeStats struct {
	took             *measure.Histogram
	failed, affected atomic.Int64 // calls, and players who noticed a delay
}

// callAtSteadyRate calls at a steady rate. The time of a call counts from when it was due, so a late call counts as slow.
func (s *probeStats) callAtSteadyRate(ctx context.Context, c *client.Client, startDelay time.Duration) {
	begin, markAffected := time.Now().Add(startDelay), sync.OnceFunc(func() { s.affected.Add(1) })
	for due := begin; due.Before(begin.Add(probeDuration)); due = due.Add(callInterval) {
		time.Sleep(time.Until(due))
		if _, err := c.Call(ctx, echo.Topic, "e", part.EmptyMap); err != nil {
			s.failed.Add(1)
		}
		s.took.Add(time.Since(due))
		if time.Since(due) > noticeableDelay {
			markAffected()
		}
	}
}

// callFaultyGame plays the other player, who calls the broken game.
func callFaultyGame(ctx context.Context, c *client.Client, event string) {
	time.Sleep(faultDelay)
	call := func() {
		ctx, cancel := context.WithTimeout(ctx, 3*blocksMS*time.Millisecond)
		defer cancel()
		_, _ = c.Call(ctx, "faulty:", event, part.EmptyMap) // the call is meant to fail
	}

	call()
	for end := time.Now().Add(probeDuration - faultDelay); event == "panic" && time.Now().Before(end); {
		time.Sleep(time.Second / 5)
		call()
	}
}
