package scenario

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/client"
	"gamed/internal/part"
	"gamed/loadtest/check"
	"gamed/loadtest/report"
	"gamed/loadtest/report/measure"
	"gamed/protocol"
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
	// MayLoseSessions allows players to end in another session than they began in.
	MayLoseSessions bool
}

// Visitor is one player of a scenario.
type Visitor struct {
	*client.Client
	Name   string
	Number int
	Random *rand.Rand // only for Enter and Turn

	crowd  *crowd
	token  string
	island string // "": the player is on the site's own cluster
	line   *line
	turns  *measure.Player

	mu          sync.Mutex // guards the fields below, and the record of the scenario's player
	found       check.Findings
	connections []check.Connection
}

// newVisitor returns a player who has not logged in yet. name is a suggestion: with tokens from a file, the token decides.
func (c *crowd) newVisitor(number int, name, role string) *Visitor {
	v := &Visitor{crowd: c, Name: name, Number: number, Random: c.random(uint64(number)), line: &line{crowd: c}}
	if c.Load.Identify != nil {
		v.Name, v.token = c.Load.Identify(number, name, role)
	}
	return v
}

// options returns the options of the player's client.
func (v *Visitor) options() client.Options {
	o := client.Options{Name: v.Name, Dialer: v.line.dial, OnConnect: v.connected,
		CallTimeout: 15 * time.Second, DialTimeout: 30 * time.Second, BackoffMax: 500 * time.Millisecond}
	if v.crowd.Load.generator != nil {
		o.ConnectTimeout = 20 * time.Second // with the wait for its turn, see dialsAtOnce. The connect itself has 3 s
	}
	if v.token != "" {
		o.Name = ""
		o.Token = v.token
	}
	return o
}

// connected records a WELCOME.
func (v *Visitor) connected(w client.Connected) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.connections = append(v.connections, v.line.arrived(w))
}

// login begins a new session. It tries the nodes in random order. Otherwise all players of a killed node would go to the same neighbour.
// After an error the player keeps the client that it had.
func (v *Visitor) login(ctx context.Context, o client.Options) error {
	first := slices.Clone(v.crowd.At)
	rest := slices.Clone(v.crowd.Addrs)
	rest = slices.DeleteFunc(rest, func(addr string) bool { return slices.Contains(first, addr) })
	v.Random.Shuffle(len(first), reflect.Swapper(first))
	v.Random.Shuffle(len(rest), reflect.Swapper(rest))

	addrs := append(first, rest...)
	for i := range addrs {
		addrs[i] = v.island + addrs[i]
	}

	c, err := client.Dial(ctx, addrs, o)
	if err == nil {
		v.Client = c
	}
	return err
}

// Return abandons the player's session without a goodbye, and begins a new one on any node. The new session gets no pushes.
func (v *Visitor) Return(ctx context.Context) error {
	v.Abort()
	return v.login(ctx, v.options())
}

// Wrong reports that the cluster broke a promise. The scenario then fails.
func (v *Visitor) Wrong(k check.Kind, format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.Add(k, "%s: %s", v.Name, fmt.Sprintf(format, args...))
}

// Break closes the player's connection. The client does not know that the test did it, and resumes the session.
func (v *Visitor) Break() { v.line.end(endClosed) }

// At makes and measures a call that is due so long after the players began. It returns false, without the call, when the test has ended.
// Only a Script may use it.
func (v *Visitor) At(ctx context.Context, after time.Duration, call func() error) bool {
	due := v.crowd.playing.Add(after)
	if !v.turns.Wait(ctx, v.crowd.Load.Stop, due) {
		return false
	}
	v.turns.Done(due, outcome(call()), v.Node())
	return true
}

// leave ends the player's session, if it has one.
func (v *Visitor) leave() {
	if v.Client != nil {
		_ = v.Close() // always nil
	}
}

// balance reads the player's account.
func (v *Visitor) balance(ctx context.Context) (int64, error) {
	p, err := v.Call(ctx, "bank:", "balance", nil)
	f := p.Fields()
	balance := f.Int("balance")
	return balance, cmp.Or(err, f.Err())
}

// Payload returns a payload of about the size that the user asked for, or of the least size.
func (v *Visitor) Payload(least int) part.Payload {
	return part.NewMap().Text("data", strings.Repeat("x", max(v.crowd.Load.Payload, least))).Payload()
}

// Crowd lets players log in, make their moves at the rate of the load's stages, and leave. It returns an error when nothing could be
// played. Broken promises are in the report.
func Crowd(ctx context.Context, name string, site Site, moves Moves) (*report.Report, error) {
	c, err := gather(ctx, site, "player")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	var works []work
	if moves.Arrive {
		works = append(works, func(ctx context.Context, stop <-chan struct{}) { moves.arrive(ctx, stop, c) })
	} else {
		each(c.all, func(v *Visitor) { moves.enter(ctx, v) })
		for _, v := range c.all {
			works = append(works, func(ctx context.Context, stop <-chan struct{}) { moves.play(ctx, stop, v) })
		}
	}
	defer each(c.all, (*Visitor).leave)

	if err := c.play(ctx, works, func(ctx context.Context) { moves.after(ctx, c.all) }); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return c.report(name), nil
}

// enter logs a player in. It returns the code of the outcome.
func (m *Moves) enter(ctx context.Context, v *Visitor) string {
	o := v.options()
	if m.Push != nil {
		o.OnPush = func(p client.Push) { m.Push(v, p) }
	}

	err := v.login(ctx, o)
	if err == nil && m.Enter != nil {
		err = m.Enter(ctx, v)
	}
	if err != nil {
		v.Wrong(check.LoginFailed, "%v", err)
	}
	return outcome(err)
}

// play makes a player's moves until the stages are over.
func (m *Moves) play(ctx context.Context, stop <-chan struct{}, v *Visitor) {
	if m.Script != nil && v.Client != nil {
		v.turns = v.crowd.meter.Player(nil)
		m.Script(ctx, v)
		return
	}

	if m.Turn == nil || v.Client == nil {
		return
	}

	v.turns = v.crowd.schedule(v.Number, len(v.crowd.all), time.Second)
	for {
		due, ok := v.turns.Next(ctx, stop)
		if !ok {
			return
		}
		err := m.Turn(ctx, v)
		v.turns.Done(due, outcome(err), v.Node())
	}
}

// arrive lets one player after the other log in, each when it is due.
func (m *Moves) arrive(ctx context.Context, stop <-chan struct{}, c *crowd) {
	turns := c.schedule(0, 1, time.Second)
	var entering sync.WaitGroup
	defer entering.Wait()

	for _, v := range c.all {
		due, ok := turns.Next(ctx, stop)
		if !ok {
			return
		}
		entering.Go(func() {
			code := m.enter(ctx, v)
			node := ""
			if v.Client != nil {
				node = v.Node()
			}
			turns.Done(due, code, node)
		})
	}
}

// after checks that every player who came is still served in the same session.
func (m *Moves) after(ctx context.Context, all []*Visitor) {
	if m.After != nil {
		m.After(ctx, all)
	}

	each(all, func(v *Visitor) {
		if v.Client == nil {
			return
		}
		if _, err := v.Call(ctx, "echo:", "still there", nil); err != nil {
			v.Wrong(check.CallUnanswered, "at the end: %v", err)
		}
		if n := v.Stats().Sessions; n > 1 && !m.MayLoseSessions {
			v.Wrong(check.SessionLost, "had %d sessions", n)
		}
	})
}

// outcome is the code of a call for the record.
func outcome(err error) string {
	if err == nil {
		return string(protocol.CodeOK)
	}
	if code, known := client.CodeOf(err); known {
		return string(code)
	}
	return check.Unknown
}
