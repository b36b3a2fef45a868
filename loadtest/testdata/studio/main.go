// Command studio is a server with a load test, as a studio would write it. Its game misbehaves when a call asks for that.
package main

import (
	"context"
	"flag"
	"strings"
	"sync/atomic"
	"time"

	"gamed"
	"gamed/client"
	"gamed/game"
	"gamed/loadtest"
	"gamed/loadtest/loadcmd"
	"gamed/protocol"
)

type (
	hall struct{ Number int }
	card struct{ Marks int }
	wish struct{ Bug string }
)

func (h *hall) draw(c *game.RoomContext, _ game.None) (hall, error) {
	h.Number++
	c.Broadcast("drawn", *h)
	return *h, nil
}

func (h *hall) peek(*game.RoomContext, game.None) (hall, error) { return *h, nil }

// marked differs from card, so that a proxy can tell the replies to mark from those to read.
type marked struct{ Marked int }

func (c *card) mark(_ *game.PlayerContext, in wish) (marked, error) {
	c.Marks++
	switch in.Bug {
	case "slow":
		time.Sleep(30 * time.Millisecond)
	case "slow-refusal":
		time.Sleep(30 * time.Millisecond)
		return marked{}, game.Refuse(protocol.CodeTooLate, "the next number is out")
	case "drop":
		c.Marks--
	case "double":
		c.Marks++
	}
	return marked{Marked: c.Marks}, nil
}

func (c *card) read(_ *game.PlayerContext, in wish) (card, error) {
	switch in.Bug {
	case "unreadable":
		return *c, game.Refuse(protocol.CodeInternal, "out of order")
	case "slow-read":
		time.Sleep(30 * time.Millisecond)
	}
	return *c, nil
}

var (
	bug, hostRole string
	timeout       time.Duration
)

func addFlags(f *flag.FlagSet) {
	f.StringVar(&bug, "bug", "", "what the game or the players do wrong")
	f.StringVar(&hostRole, "host-role", "host", "the role of the hosts")
	f.DurationVar(&timeout, "timeout", 0, "of each call")
}

// playBingo lets a host draw in its turns. Every player marks its card when a number comes, so those calls are outside the turns.
func playBingo(ctx context.Context, p *loadtest.Player) error {
	isHost := p.Number%2 == 0
	if isHost {
		p.Role = hostRole
	}

	drawn := make(chan struct{}, 1000)
	if err := p.Login(ctx, client.Options{CallTimeout: timeout, OnPush: func(client.Push) { drawn <- struct{}{} }}); err != nil {
		return err
	}
	topic := "bingo:" + p.Group(2)
	if _, err := p.Join(ctx, topic); err != nil {
		return err
	}

	if bug == "join-twice" {
		p.Join(ctx, topic)
	}

	var draws atomic.Int64
	over := make(chan struct{})
	go func() {
		defer close(over)
		for turn := range p.Turns(ctx) {
			if bug == "rejoin" {
				p.Join(turn, topic)
			}
			if !isHost {
				continue
			}

			draws.Add(1)
			if strings.HasPrefix(bug, "slow") { // a draw would wait behind the slow marks, and exceed the limit by itself
				p.Client().Call(turn, topic, "draw", nil)
			} else {
				p.Call(turn, topic, "draw", nil)
			}
		}
	}()

	for want := (card{}); ; {
		select {
		case <-drawn:
			if _, err := p.Call(ctx, "card:", "mark", wish{bug}, protocol.CodeTooLate); err == nil {
				want.Marks++
			}
		case <-over:
			if isHost {
				p.Verify(ctx, topic, "peek", nil, hall{Number: int(draws.Load())})
			}
			return p.Verify(ctx, "card:", "read", wish{bug}, want)
		}
	}
}

// playLate makes one call after its loop, and does not wait for the reply.
func playLate(ctx context.Context, p *loadtest.Player) error {
	if err := p.Login(ctx, client.Options{CallTimeout: timeout}); err != nil {
		return err
	}
	for turn := range p.Turns(ctx) {
		p.Call(turn, "card:", "read", wish{})
	}

	go p.Call(ctx, "card:", "mark", wish{bug})
	time.Sleep(500 * time.Millisecond) // the call has begun
	return nil
}

// playVisits logs in anew in each turn, or verifies its card.
func playVisits(ctx context.Context, p *loadtest.Player) error {
	if err := p.Login(ctx, client.Options{}); err != nil {
		return err
	}
	for turn := range p.Turns(ctx) {
		if bug == "" {
			p.Login(turn, client.Options{})
		} else {
			p.Verify(turn, "card:", "read", wish{bug}, card{})
		}
	}
	return nil
}

// playIdle takes its turns, and waits for a push that never comes.
func playIdle(ctx context.Context, p *loadtest.Player) error {
	if err := p.Login(ctx, client.Options{}); err != nil {
		return err
	}
	if _, err := p.Join(ctx, "bingo:"+p.Group(1)); err != nil {
		return err
	}
	for range p.Turns(ctx) {
	}
	return nil
}

func main() {
	host := game.Role("host")
	gamed.MainWith(gamed.Options{
		Games: []game.Game{
			{Name: "bingo", Room: game.RoomOf(game.On("draw", (*hall).draw, host), game.On("peek", (*hall).peek, host))},
			{Name: "card", Player: game.PlayerOf(game.On("mark", (*card).mark), game.On("read", (*card).read))},
		},
		Extensions: []gamed.Extension{loadcmd.New(
			loadtest.Scenario{Name: "bingo", Play: playBingo, Flags: addFlags, Players: 4, Stages: "2s:40, 1s:0"},
			loadtest.Scenario{Name: "late", Play: playLate, Flags: addFlags, Players: 4, Stages: "1s:40"},
			loadtest.Scenario{Name: "visits", Play: playVisits, Flags: addFlags, Players: 4, Stages: "2s:4, 1s:0"},
			loadtest.Scenario{Name: "idle", Play: playIdle, Players: 4, Stages: "1s:40"},
		)},
	})
}
