package loadtest

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"
)

// enter lets this process's players log in and join the show.
func (p *play) enter(ctx context.Context) {
	heard := func(event string, q int) { p.hear(moment{event, q}) }
	for i := range p.o.Players {
		number := p.load.generator.first() + i
		b := &bot{line: p.newLine(), who: p.load.identify(i, "bot-"+p.run+"-"+strconv.Itoa(number), ""), turns: p.meter.Player(nil),
			show: p.show, topic: p.topic, plan: plan{p.seed, uint64(number)}, heard: heard, over: make(chan struct{})}
		b.rec.Name = b.who.name
		p.bots = append(p.bots, b)
	}
	each(p.bots, func(b *bot) {
		// The other nodes follow in random order. Otherwise all players of a killed node would go to the same neighbour.
		first := int(b.plan.bot) % len(p.addrs)
		others := mixed(p.random(b.plan.bot), slices.Concat(p.addrs[:first], p.addrs[first+1:]))
		b.join(ctx, append([]string{p.addrs[first]}, others...), p.options(b.who, b.line))
	})
	p.joined = slices.DeleteFunc(slices.Clone(p.bots), func(b *bot) bool { return b.rec.Problem != "" })
}

// maxProbes is about how many players make an extra call after a kill. If 100,000 did so at once, they would mostly measure each other.
const maxProbes = 2000

// probes reports whether a player is one of them.
func (p *play) probes(b *bot) bool { return p.random(1<<42|b.plan.bot).IntN(p.total()) < maxProbes }

// probe lets players measure how soon they are served after a kill.
func (p *play) probe(ctx context.Context, killed time.Time) {
	var all sync.WaitGroup
	for _, b := range p.joined {
		if p.probes(b) {
			all.Go(func() { b.probe(ctx, killed) })
		}
	}
	all.Wait()
}

// awaitWinners waits until all players have got the winners. It returns false when some did not.
func (p *play) awaitWinners(ctx context.Context) bool {
	limit, stop := context.WithTimeout(ctx, 30*time.Second+p.slack()+length(p.show)) // a fail-over takes some of the 30 s
	defer stop()
	ended := true
	for _, b := range p.bots {
		select {
		case <-b.over:
		case <-limit.Done():
			ended = false
		}
		b.mu.Lock()
		b.finish() // no more attempts
		b.mu.Unlock()
		b.calls.Wait()
	}
	return ended
}

// readBalances waits a while for the last verdicts, and reads all accounts.
func (p *play) readBalances(ctx context.Context) {
	end := time.Now().Add(5 * time.Second)
	each(p.joined, func(b *bot) {
		for !b.told() && time.Now().Before(end) && ctx.Err() == nil {
			waitUntil(ctx, time.Now().Add(20*time.Millisecond))
		}
		b.balance(ctx)
	})
}

// leave ends all sessions. After some seconds the rest just hang up: an overloaded cluster takes a second for each goodbye, and the report
// must not wait for that.
func (p *play) leave(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, 3*time.Second)
	defer stop()
	each(p.joined, (*bot).count)
	each(p.bots, func(b *bot) {
		switch {
		case b.client == nil:
		case ctx.Err() == nil:
			_ = b.client.Close() // always nil
		default:
			b.client.Abort()
		}
	})
}
