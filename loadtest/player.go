package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/client"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
	"gamed/internal/part"
	"gamed/protocol"
)

// maxOpenCasts is how many casts of a player may wait for their outcome.
const maxOpenCasts = 256

// Player is one player of a load test. Its methods are safe for concurrent use until Play returns.
type Player struct {
	Name   string     // new in each run, unless --token-file decides it
	Number int        // from 0, over all processes
	Random *rand.Rand // seeded by --seed; not safe for concurrent use

	// Role is the role that the next Login gives the player, such as "host" for handlers with game.Role("host"). It goes into the token that
	// the run makes with --secure or --auth-key-file. With --token-file the token decides, and a server without authentication grants
	// every role.
	Role string

	run                    *run
	virtual                *crowd.VirtualPlayer
	meter                  *measure.Player
	arrival                *turn // when the player is due; nil without MeasuresArrivals
	leaveSetup, leaveTurns func()
	hasCallInDoubt         atomic.Bool // a call has failed, although the server may have executed it
	hasLooped              atomic.Bool

	loginMu sync.Mutex // held during a login
	client  atomic.Pointer[client.Client]
	streams atomic.Pointer[streamWatcher] // of that client; nil once it was checked

	castsMu   sync.Mutex    // held by awaitCasts
	castSlots chan struct{} // semaphore for the casts that await their outcome
}

// reportedError is an error that is in the report as a violation already.
type reportedError struct{ error }

func (e reportedError) Unwrap() error { return e.error }

// loginError is the error of Login.
type loginError struct{ error }

func (e loginError) Unwrap() error { return e.error }

// Login begins a session on a random node. Call it first. A second Login abandons the previous session, as a crashed app does. The run ends
// the last session.
//
// Set the callbacks that you need in the options, such as OnPush or OnSync. The run sets the identity. By default a login may take 30 s,
// and a call 15 s with all its retries.
func (p *Player) Login(ctx context.Context, options client.Options) error {
	p.loginMu.Lock()
	defer p.loginMu.Unlock()

	if err := p.virtual.SetRole(p.Role); err != nil {
		p.reportReturnedError(loginError{err})
		return reportedError{err}
	}

	if old := p.Client(); old != nil {
		old.Abort()
		p.checkStreams()
	}

	// Limit concurrent logins: thousands at once would measure only how they delay each other. A login in an iteration of Turns, or with
	// MeasuresArrivals, is not limited, because the test's schedule says when it is due.
	turn := cmp.Or(p.arrival, turnOf(ctx))
	if turn == nil {
		p.run.logins <- struct{}{} // cannot block forever: each login ends with its DialTimeout or its context
		defer func() { <-p.run.logins }()
	}

	when := p.run.phase()
	began := turn.takeDueTime()

	streams := newStreamWatcher()
	err := p.virtual.Login(ctx, p.completeOptions(options, streams))
	if err == nil {
		p.client.Store(p.virtual.Client)
		p.streams.Store(streams)
	}

	code := crowd.OutcomeCode(err)
	p.run.crowd.Meter.RecordEvent(measure.Sample{Kind: measure.Login, Code: code, Took: time.Since(began), IsFailed: err != nil, Err: err})
	if turn != nil && when == inStages {
		turn.endCall(began, code)
		p.meter.Done(began, code, nodeOf(p.Client()))
	} else if when == inStages {
		p.meter.RecordWait(began)
	}
	if err != nil {
		return loginError{err}
	}
	return nil
}

// completeOptions adds the identity, the defaults and the measurements to a scenario's options.
func (p *Player) completeOptions(given client.Options, streams *streamWatcher) client.Options {
	ours := p.virtual.ClientOptions()
	meter := p.run.crowd.Meter
	o := given
	if o.Token == "" && o.Tokens == nil && !o.Guest {
		o.Name = ours.Name
		o.Token = ours.Token
	}
	if o.Dialer == nil {
		o.Dialer = p.Dial
	}

	o.CallTimeout = cmp.Or(o.CallTimeout, ours.CallTimeout)
	o.DialTimeout = cmp.Or(o.DialTimeout, ours.DialTimeout)
	o.ConnectTimeout = cmp.Or(o.ConnectTimeout, ours.ConnectTimeout)
	o.BackoffMax = cmp.Or(o.BackoffMax, ours.BackoffMax)

	o.OnConnect = chainCallbacks(chainCallbacks(ours.OnConnect, streams.recordConnect), given.OnConnect)
	o.OnGap = chainCallbacks(streams.recordGap, given.OnGap)
	o.OnPush = chainCallbacks(func(push client.Push) {
		streams.recordPush(push)
		meter.RecordEvent(measure.Sample{Kind: measure.Push, Topic: push.Topic, Event: push.Event, Code: "ok", Received: len(push.Payload)})
	}, given.OnPush)
	o.OnTopicLost = chainCallbacks(func(lost client.TopicLost) {
		streams.recordTopicLost(lost)
		if errors.Is(lost.Err, client.ErrMembershipEnded) { // no join has failed
			return
		}
		meter.RecordEvent(measure.Sample{Kind: measure.Call, Topic: lost.Topic, Event: "join", Code: crowd.OutcomeCode(lost.Err),
			IsFailed: true, Err: lost.Err})
	}, given.OnTopicLost)
	o.OnError = chainCallbacks(func(err error) {
		if errors.Is(err, client.ErrPanic) {
			p.reportReturnedError(err)
		}
	}, given.OnError)
	return o
}

func chainCallbacks[T any](first, second func(T)) func(T) {
	if second == nil {
		return first
	}
	return func(v T) {
		first(v)
		second(v)
	}
}

// Call is [client.Client.Call], with its latency measured and its result checked. A rejection fails the run, unless its code is in allowed.
// List the codes that your game's rules may return, such as [protocol.CodeTooLate]. An allowed rejection is still returned as an error.
//
// With the context of a turn, which is one iteration of [Player.Turns], the first call is timed from when the turn was due, and so are its
// retries after a cluster failure. All other calls are timed from their start. Every call counts for --max-p99, whatever its outcome.
// A call to a game that the server does not have ends the run with the exit code 2.
func (p *Player) Call(ctx context.Context, topic, event string, payload any, allowed ...protocol.Code) (client.Payload, error) {
	return p.startCall(ctx, measure.Call, topic, event, payload, allowed)()
}

// Join is Call with the event join. It returns the room's view. If the game synchronizes its state, [client.Client.State] has that.
func (p *Player) Join(ctx context.Context, topic string, allowed ...protocol.Code) (client.Payload, error) {
	return p.Call(ctx, topic, "join", nil, allowed...)
}

// Cast is Call without waiting. Casts and calls keep their order. Cast blocks only while 256 casts of the player have no outcome.
//
// A server never tells a client that it has rejected a real cast. So this one asks for a reply, and costs the server as much as a call. To
// measure the cost of real casts, use the Cast of [Player.Client], which is neither counted nor checked, and verify their effect.
func (p *Player) Cast(ctx context.Context, topic, event string, payload any, allowed ...protocol.Code) {
	if payload != nil {
		payload = part.PayloadOf(payload) // it may panic, which must not leave a slot taken
	}

	p.castSlots <- struct{}{} // cannot block forever: each cast ends with its CallTimeout
	outlivesTurn := context.WithValue(p.run.ctx, turnKey{}, turnOf(ctx))
	awaitOutcome := p.startCall(outlivesTurn, measure.Cast, topic, event, payload, allowed)
	go func() {
		_, _ = awaitOutcome() // it is in the report
		<-p.castSlots
	}()
}

// awaitCasts waits until all casts so far have their outcome. It takes all slots, because a callback may cast meanwhile.
func (p *Player) awaitCasts() {
	p.castsMu.Lock()
	defer p.castsMu.Unlock()

	for range maxOpenCasts {
		p.castSlots <- struct{}{}
	}
	for range maxOpenCasts {
		<-p.castSlots
	}
}

// startCall sends a call. The returned function waits for the outcome and records it.
func (p *Player) startCall(
	ctx context.Context, kind measure.EventKind, topic, event string, payload any, allowed []protocol.Code,
) func() (client.Payload, error) {
	c := p.Client()
	sample := measure.Sample{Kind: kind, Topic: topic, Event: event}
	if payload != nil {
		encoded := part.PayloadOf(payload)
		sample.Sent = len(encoded)
		payload = encoded
	}

	when := p.run.phase()
	isCounted := p.run.calls.begin()
	turn := turnOf(ctx)
	began := turn.takeDueTime()
	awaitAnswer := func() (client.Payload, error) {
		return nil, fmt.Errorf("call %s %s: the player has not logged in", topic, event)
	}
	if w := p.streams.Load(); w != nil && c != nil && event == "join" {
		w.recordJoin(c, topic)
	}
	if c != nil {
		awaitAnswer = c.Start(ctx, topic, event, payload).Wait
	}

	return func() (client.Payload, error) {
		answer, err := awaitAnswer()
		if !isCounted {
			return answer, err
		}
		defer p.run.calls.open.Done()

		sample.Took = time.Since(began)
		sample.Code = crowd.OutcomeCode(err)
		sample.Received = len(answer)
		sample.IsFailed = err != nil && !slices.Contains(allowed, protocol.Code(sample.Code))
		sample.Err = err
		p.run.crowd.Meter.RecordEvent(sample)
		turn.endCall(began, sample.Code)
		switch {
		case when == inStages:
			p.meter.Done(began, sample.Code, nodeOf(c))
		case when == inSetup:
			p.meter.RecordWait(began) // it may have lasted until a fault
			p.run.crowd.Meter.RecordCallOutsideStages(sample.Took)
		case ctx.Value(verifyKey{}) != nil: // all players verify at the same moment, which no real crowd does
		default:
			p.run.crowd.Meter.RecordCallOutsideStages(sample.Took)
		}

		if sample.Code == check.Unknown || sample.Code == string(protocol.CodeSessionLost) || sample.Code == string(protocol.CodeUnavailable) {
			p.hasCallInDoubt.Store(true)
			if !strings.HasSuffix(topic, ":") { // other players may verify the same room
				p.run.roomsInDoubt.Store(topic, true)
			}
		}
		if sample.IsFailed && !report.IsError(sample.Code) {
			return nil, p.reportRefusal(topic, err)
		}
		return answer, err
	}
}

func nodeOf(c *client.Client) string {
	if c == nil {
		return ""
	}
	return c.Node()
}

func (p *Player) reportRefusal(topic string, err error) error {
	if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.Message == "no such game" {
		name, _, _ := strings.Cut(topic, ":")
		p.run.abort(fmt.Errorf("%w %q, which this scenario plays. To test your own games, run your server's \"load\" subcommand: see "+
			"docs/guides/load-test.md", errNoGame, name))
	}
	p.Fail(string(check.CallRefused), "%v", err)
	return reportedError{err}
}

func (p *Player) reportReturnedError(err error) {
	kind := check.ScenarioFailed
	if _, ok := errors.AsType[loginError](err); ok {
		kind = check.LoginFailed
	}
	p.Fail(string(kind), "%v", err)
}

// Group returns a name that size players share, for the id of their room. It is new in each run. The last group of a process may be
// smaller.
func (p *Player) Group(size int) string {
	return p.run.crowd.RunID + "-" + strconv.Itoa(p.virtual.Number/max(size, 1))
}

// Observe adds a duration that you have measured yourself, such as the wait for a match. The report has its percentiles under this name.
func (p *Player) Observe(name string, d time.Duration) {
	p.run.crowd.Meter.RecordEvent(measure.Sample{Kind: measure.Timing, Event: name, Code: "ok", Took: d})
}

// Client returns the client of the last Login, or nil before it. Calls that you make with it are neither counted nor checked.
func (p *Player) Client() *client.Client { return p.client.Load() }

// Dial opens a connection as configured by the run's flags. Call it in a [client.Options.Dialer] that slows down or breaks connections.
func (p *Player) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return p.virtual.Dial(ctx, addr)
}

// Connection describes one login of a player.
type Connection struct {
	At      time.Time       // when WELCOME arrived
	Node    string          // the node that accepted the connection
	Resumed bool            // the previous session continued
	Missed  map[string]bool // the topics whose pushes could not be replayed
	Took    time.Duration   // from the first attempt to connect until WELCOME; 0 if unknown
}

// Connections returns when and where the player was connected, the oldest connection first.
func (p *Player) Connections() []Connection {
	var connections []Connection
	for _, c := range p.virtual.Connections() {
		connections = append(connections, Connection(c))
	}
	return connections
}

func (p *Player) logout() {
	if c := p.Client(); c != nil {
		_ = c.Close() // always nil
	}
}
