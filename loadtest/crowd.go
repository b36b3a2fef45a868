package loadtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"gamed/client"
	"gamed/internal/entity/part"
	"gamed/loadtest/measure"
)

// Moves are what the players of your own scenario do. Every field may be left out.
type Moves struct {
	// Enter is called once for each player after its login, for example to join a room.
	Enter func(context.Context, *Visitor) error
	// Turn is called each time when a call of the player is due. Its error is counted by code.
	Turn func(context.Context, *Visitor) error
	// Script replaces Turn for players with a schedule of their own. It is called once, and makes its calls with [Visitor.At].
	Script func(context.Context, *Visitor)
	// Push is called for each push that the player gets.
	Push func(*Visitor, client.Push)
	// Arrive makes the stages say when players log in. Otherwise all log in first.
	Arrive bool
	// After is called when the stages are over. Then every player must still be served, in the same session.
	After func(context.Context, []*Visitor)
}

// Visitor is one player of a [Crowd].
type Visitor struct {
	*client.Client
	Name   string
	Number int
	Random *rand.Rand // only for Enter and Turn

	crowd *crowd
	who   identity
	line  *line
	turns *measure.Player

	mu    sync.Mutex // guards found
	found findings
}

// Wrong reports that the cluster broke a promise. The scenario then fails.
func (v *Visitor) Wrong(k Kind, format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.add(k, "%s: %s", v.Name, fmt.Sprintf(format, args...))
}

// Break closes the player's connection. The client does not know that the test did it, and resumes the session.
func (v *Visitor) Break() { v.line.end(endClosed) }

// At makes and measures a call that is due so long after the players began. It returns false, without the call, when the test has ended.
// Only a Script may use it.
func (v *Visitor) At(ctx context.Context, after time.Duration, call func() error) bool {
	due := v.crowd.playing.Add(after)
	if !v.turns.Wait(ctx, v.crowd.load.Stop, due) {
		return false
	}
	v.turns.Done(due, outcome(call()), v.Node())
	return true
}

// Payload returns a payload of about the size that the user asked for, or of the least size.
func (v *Visitor) Payload(least int) part.Payload {
	return part.NewMap().Text("data", strings.Repeat("x", max(v.crowd.load.Payload, least))).Payload()
}

// crowd is a running scenario of this kind.
type crowd struct {
	stage
	moves Moves
	all   []*Visitor
}

// Crowd lets players log in, make their moves at the rate of the load's stages, and leave. It returns an error when nothing could be
// played. Broken promises are in the report.
func Crowd(ctx context.Context, name string, o Site, moves Moves) (*Report, error) {
	s, err := newStage(stage{nodes: o.Nodes, addrs: o.Addrs, trouble: o.Trouble(), seed: o.Seed, load: o.Load})
	if err == nil && o.Players < 1 {
		err = errors.New("players: want at least 1")
	}
	if err == nil {
		err = s.reach(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	c := &crowd{stage: s, moves: moves}
	var works []work
	for i := range o.Players {
		v := &Visitor{crowd: c, Number: i, Random: c.random(uint64(i)), line: c.newLine(), who: c.load.identify(i, "player-"+c.run+"-"+strconv.Itoa(i), "")}
		v.Name = v.who.name
		c.all = append(c.all, v)
		works = append(works, v.play)
	}
	if moves.Arrive {
		works = []work{c.arrive}
	} else {
		each(c.all, func(v *Visitor) { v.enter(ctx) })
	}
	if err := c.play(ctx, works, c.after); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	r := c.report(name, o.Players)
	c.complete(r, c.judge())
	return r, nil
}

// enter logs in. It returns the code of the outcome.
func (v *Visitor) enter(ctx context.Context) string {
	o := v.crowd.options(v.who, v.line)
	o.OnConnect = func(w client.Connected) { v.line.arrived(w) }
	o.OnPush = func(p client.Push) {
		if push := v.crowd.moves.Push; push != nil {
			push(v, p)
		}
	}
	c, err := client.Dial(ctx, mixed(v.Random, v.crowd.addrs), o)
	if err != nil {
		v.Wrong(LoginFailed, "%v", err)
		return outcome(err)
	}
	v.Client = c
	if enter := v.crowd.moves.Enter; enter != nil {
		if err := enter(ctx, v); err != nil {
			v.Wrong(LoginFailed, "%v", err)
		}
		return outcome(err)
	}
	return outcome(nil)
}

// play makes the player's moves until the stages are over.
func (v *Visitor) play(ctx context.Context, stop <-chan struct{}) {
	if script := v.crowd.moves.Script; script != nil && v.Client != nil {
		v.turns = v.crowd.meter.Player(nil)
		script(ctx, v)
		return
	}
	turn := v.crowd.moves.Turn
	if turn == nil || v.Client == nil {
		return
	}
	v.turns = v.crowd.player(uint64(v.Number), len(v.crowd.all), time.Second)
	for {
		due, ok := v.turns.Next(ctx, stop)
		if !ok {
			return
		}
		err := turn(ctx, v)
		v.turns.Done(due, outcome(err), v.Node())
	}
}

// arrive lets one player after the other log in, each when it is due.
func (c *crowd) arrive(ctx context.Context, stop <-chan struct{}) {
	turns := c.player(0, 1, time.Second)
	var entering sync.WaitGroup
	defer entering.Wait()
	for _, v := range c.all {
		due, ok := turns.Next(ctx, stop)
		if !ok {
			return
		}
		entering.Go(func() {
			code, node := v.enter(ctx), ""
			if v.Client != nil {
				node = v.Node()
			}
			turns.Done(due, code, node)
		})
	}
}

// after checks that every player who came is still served in the same session, and lets all leave.
func (c *crowd) after(ctx context.Context) {
	if c.moves.After != nil {
		c.moves.After(ctx, c.all)
	}
	each(c.all, func(v *Visitor) {
		if v.Client == nil {
			return
		}
		if _, err := v.Call(ctx, "echo:", "still there", nil); err != nil {
			v.Wrong(CallUnanswered, "at the end: %v", err)
		}
		if n := v.Stats().Sessions; n > 1 {
			v.Wrong(SessionLost, "had %d sessions", n)
		}
		_ = v.Close() // always nil
	})
}

// judge collects what the players reported.
func (c *crowd) judge() []Violation {
	var f findings
	for _, died := range c.died() {
		f.add(NodeDied, "%s", died)
	}
	for _, v := range c.all {
		for _, one := range v.found.list() {
			f.take(one)
		}
	}
	return f.list()
}
