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
	Enter func(context.Context, *VirtualPlayer) error
	// Turn is called each time when a call of the player is due. Its error is counted by code.
	Turn func(context.Context, *VirtualPlayer) error
	// Script replaces Turn for players with a schedule of their own. It is called once, and makes its calls with [VirtualPlayer.CallAt].
	Script func(context.Context, *VirtualPlayer)
	// Push is called for each push that the player gets.
	Push func(*VirtualPlayer, client.Push)
	// Arrive makes the stages say when players log in. Otherwise all log in first.
	Arrive bool
	// After is called when the stages are over. Then every player must still be served, in the same session.
	After func(context.Context, []*VirtualPlayer)
	// MayLoseSessions allows players to end in another session than they began in.
	MayLoseSessions bool
}

// VirtualPlayer is one player of a scenario.
type VirtualPlayer struct {
	*client.Client
	Name   string
	Number int
	Random *rand.Rand // only for Enter and Turn

	crowd    *crowd
	token    string
	island   string // "": the player is on the site's own cluster
	dialer   *playerDialer
	schedule *measure.Player

	mu          sync.Mutex // guards the fields below, and the record of the scenario's player
	findings    check.Findings
	connections []check.Connection
}

// newPlayer returns a player who has not logged in yet. name is a suggestion: with tokens from a file, the token decides.
func (c *crowd) newPlayer(number int, name, role string) *VirtualPlayer {
	v := &VirtualPlayer{crowd: c, Name: name, Number: number, Random: c.newRandom(uint64(number)), dialer: &playerDialer{crowd: c}}
	if c.Load.Identify != nil {
		v.Name, v.token = c.Load.Identify(number, name, role)
	}
	return v
}

// clientOptions returns the options of the player's client.
func (v *VirtualPlayer) clientOptions() client.Options {
	o := client.Options{Name: v.Name, Dialer: v.dialer.dial, OnConnect: v.recordConnection,
		CallTimeout: 15 * time.Second, DialTimeout: 30 * time.Second, BackoffMax: 500 * time.Millisecond}
	if v.crowd.Load.generator != nil {
		o.ConnectTimeout = 20 * time.Second // with the wait for its turn, see maxConcurrentDials. The connect itself has 3 s
	}
	if v.token != "" {
		o.Name = ""
		o.Token = v.token
	}
	return o
}

// recordConnection records a WELCOME.
func (v *VirtualPlayer) recordConnection(w client.Connected) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.connections = append(v.connections, v.dialer.recordWelcome(w))
}

// login begins a new session. It tries the nodes in random order. Otherwise all players of a killed node would go to the same neighbour.
// After an error the player keeps the client that it had.
func (v *VirtualPlayer) login(ctx context.Context, o client.Options) error {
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

// RestartSession abandons the player's session without a goodbye, and begins a new one on any node. The new session gets no pushes.
func (v *VirtualPlayer) RestartSession(ctx context.Context) error {
	v.Abort()
	return v.login(ctx, v.clientOptions())
}

// ReportViolation reports that the cluster broke a promise. The scenario then fails.
func (v *VirtualPlayer) ReportViolation(k check.Kind, format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.findings.Add(k, "%s: %s", v.Name, fmt.Sprintf(format, args...))
}

// BreakConnection closes the player's connection. The client does not know that the test did it, and resumes the session.
func (v *VirtualPlayer) BreakConnection() { v.dialer.breakConnection(disconnectClose) }

// CallAt makes and measures a call that is due so long after the players began. It returns false, without the call, when the test has
// ended. Only a Script may use it.
func (v *VirtualPlayer) CallAt(ctx context.Context, after time.Duration, call func() error) bool {
	due := v.crowd.playStart.Add(after)
	if !v.schedule.Wait(ctx, v.crowd.Load.Stop, due) {
		return false
	}
	v.schedule.Done(due, outcomeCode(call()), v.Node())
	return true
}

// logout ends the player's session, if it has one.
func (v *VirtualPlayer) logout() {
	if v.Client != nil {
		_ = v.Close() // always nil
	}
}

// fetchBalance reads the player's account.
func (v *VirtualPlayer) fetchBalance(ctx context.Context) (int64, error) {
	p, err := v.Call(ctx, "bank:", "balance", nil)
	f := p.Fields()
	balance := f.Int("balance")
	return balance, cmp.Or(err, f.Err())
}

// Payload returns a payload of about the size that the user asked for, and at least minBytes.
func (v *VirtualPlayer) Payload(minBytes int) part.Payload {
	return part.NewMap().Text("data", strings.Repeat("x", max(v.crowd.Load.Payload, minBytes))).Payload()
}

// Crowd lets players log in, make their moves at the rate of the load's stages, and leave. It returns an error when nothing could be
// played. Broken promises are in the report.
func Crowd(ctx context.Context, name string, site Site, moves Moves) (*report.Report, error) {
	c, err := newCrowdWithPlayers(ctx, site, "player")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	var tasks []playerTask
	if moves.Arrive {
		tasks = append(tasks, func(ctx context.Context, stop <-chan struct{}) { moves.loginOnSchedule(ctx, stop, c) })
	} else {
		forEachParallel(c.all, func(v *VirtualPlayer) { moves.loginAndCallEnter(ctx, v) })
		for _, v := range c.all {
			tasks = append(tasks, func(ctx context.Context, stop <-chan struct{}) { moves.playTurns(ctx, stop, v) })
		}
	}
	defer forEachParallel(c.all, (*VirtualPlayer).logout)

	if err := c.runTasks(ctx, tasks, func(ctx context.Context) { moves.runFinalChecks(ctx, c.all) }); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return c.buildReport(name), nil
}

// loginAndCallEnter logs a player in and calls Enter. It returns the code of the outcome.
func (m *Moves) loginAndCallEnter(ctx context.Context, v *VirtualPlayer) (code string) {
	o := v.clientOptions()
	if m.Push != nil {
		o.OnPush = func(p client.Push) { m.Push(v, p) }
	}

	err := v.login(ctx, o)
	if err == nil && m.Enter != nil {
		err = m.Enter(ctx, v)
	}
	if err != nil {
		v.ReportViolation(check.LoginFailed, "%v", err)
	}
	return outcomeCode(err)
}

// playTurns makes a player's moves until the stages are over.
func (m *Moves) playTurns(ctx context.Context, stop <-chan struct{}, v *VirtualPlayer) {
	if m.Script != nil && v.Client != nil {
		v.schedule = v.crowd.meter.NewPlayer(nil)
		m.Script(ctx, v)
		return
	}

	if m.Turn == nil || v.Client == nil {
		return
	}

	v.schedule = v.crowd.newCallSchedule(v.Number, len(v.crowd.all), time.Second)
	for {
		due, ok := v.schedule.Next(ctx, stop)
		if !ok {
			return
		}
		err := m.Turn(ctx, v)
		v.schedule.Done(due, outcomeCode(err), v.Node())
	}
}

// loginOnSchedule lets one player after the other log in, each when it is due.
func (m *Moves) loginOnSchedule(ctx context.Context, stop <-chan struct{}, c *crowd) {
	schedule := c.newCallSchedule(0, 1, time.Second)
	var entering sync.WaitGroup
	defer entering.Wait()

	for _, v := range c.all {
		due, ok := schedule.Next(ctx, stop)
		if !ok {
			return
		}
		entering.Go(func() {
			code := m.loginAndCallEnter(ctx, v)
			node := ""
			if v.Client != nil {
				node = v.Node()
			}
			schedule.Done(due, code, node)
		})
	}
}

// runFinalChecks checks that every player who came is still served in the same session.
func (m *Moves) runFinalChecks(ctx context.Context, all []*VirtualPlayer) {
	if m.After != nil {
		m.After(ctx, all)
	}

	forEachParallel(all, func(v *VirtualPlayer) {
		if v.Client == nil {
			return
		}
		if _, err := v.Call(ctx, "echo:", "still there", nil); err != nil {
			v.ReportViolation(check.CallUnanswered, "at the end: %v", err)
		}
		if n := v.Stats().Sessions; n > 1 && !m.MayLoseSessions {
			v.ReportViolation(check.SessionLost, "had %d sessions", n)
		}
	})
}

// outcomeCode is the code of a call for the record.
func outcomeCode(err error) string {
	if err == nil {
		return string(protocol.CodeOK)
	}
	if code, known := client.CodeOf(err); known {
		return string(code)
	}
	return check.Unknown
}
