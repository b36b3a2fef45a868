package loadtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// disturb does to the nodes what the options ask for.
func (p *play) disturb(ctx context.Context) error {
	switch {
	case p.o.Trouble != nil:
		if err := p.await(ctx, moment{"question", 1}); err != nil {
			return err
		}
		var struck sync.WaitGroup
		defer struck.Wait()
		return p.o.Trouble(ctx, func(node string, at time.Time) {
			p.kill = &Killed{Node: node, At: at} // of several kills the judge looks at the last one
			struck.Go(func() { p.probe(ctx, at) })
		})
	case p.o.KillAt > 0 && len(p.o.Stop) > 0:
		return p.stopNodes(ctx)
	case p.o.KillAt > 0:
		return p.killNode(ctx)
	}
	return nil
}

// killNode kills the chosen node in the middle of the chosen question.
func (p *play) killNode(ctx context.Context) error {
	q := p.o.KillAt
	if err := p.await(ctx, moment{"question", q}); err != nil {
		return fmt.Errorf("kill: %w", err)
	}
	owner, copyNode, err := p.o.Nodes.Locate(ctx, "trivia/"+p.topic[len("trivia:"):])
	if err != nil {
		return fmt.Errorf("kill: %w", err)
	}
	name := p.o.Kill
	switch name {
	case "home":
		name = owner
	case "copy":
		name = copyNode
	case "other":
		alive := p.o.Nodes.Alive()
		i := slices.IndexFunc(alive, func(n string) bool { return n != owner && n != copyNode })
		if i < 0 {
			return fmt.Errorf("kill: %v are the home and its copy only", alive)
		}
		name = alive[i]
	}
	after := time.Duration(p.show.Questions[q-1].Seconds * p.o.KillMoment * float64(time.Second))
	if p.o.KillResult {
		err = p.await(ctx, moment{"result", q})
	} else if !waitUntil(ctx, time.Now().Add(after)) {
		err = ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("kill: %w", err)
	}
	return p.killNow(ctx, name, q, name == owner)
}

// killNow kills a node. Then every player measures how soon it can continue.
func (p *play) killNow(ctx context.Context, name string, question int, home bool) error {
	at, err := p.o.Nodes.Kill(name)
	if err != nil {
		return err
	}
	p.meter.Fault("kill " + name)
	p.kill = &Killed{Node: name, Question: question, At: at, Home: home}
	p.probe(ctx, at)
	return nil
}

// stopNodes pauses nodes in the middle of the chosen question.
func (p *play) stopNodes(ctx context.Context) error {
	q := p.o.KillAt
	if err := p.await(ctx, moment{"question", q}); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	owner, copyNode, err := p.o.Nodes.Locate(ctx, "trivia/"+p.topic[len("trivia:"):])
	if err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	for _, name := range p.o.Stop {
		switch name {
		case "home":
			name = owner
		case "copy":
			name = copyNode
		}
		p.stopped = append(p.stopped, name)
	}
	after := time.Duration(p.show.Questions[q-1].Seconds * p.o.KillMoment * float64(time.Second))
	if !waitUntil(ctx, time.Now().Add(after)) {
		return fmt.Errorf("stop: %w", ctx.Err())
	}
	for _, name := range p.stopped {
		err = errors.Join(err, p.o.Nodes.Freeze(name))
	}
	waitUntil(ctx, time.Now().Add(p.o.StopFor))
	for _, name := range p.stopped {
		err = errors.Join(err, p.o.Nodes.Thaw(name))
	}
	return err
}

func (p *play) await(ctx context.Context, m moment) error {
	select {
	case <-p.heard[m]:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s %d never came", m.event, m.q)
	}
}
