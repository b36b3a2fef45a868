package crowd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"sync"
	"time"

	"gamed/client"
	"gamed/internal/auth"
	"gamed/internal/base/retry"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report"
	"gamed/protocol"
)

// VirtualPlayer is the identity and the connections of one player. Only one goroutine at a time may call Login.
type VirtualPlayer struct {
	*client.Client // nil before the first login
	Name           string
	Number         int    // in this process, from 0
	Island         string // the island that the player connects to; "": the hub
	Lag            SocketLag

	crowd  *Crowd
	role   string
	token  string
	random *rand.Rand

	mu           sync.Mutex // guards the fields below
	connections  []check.Connection
	timeouts     int       // of Dial, since the last WELCOME
	dialingSince time.Time // when the first attempt after the last WELCOME began; zero: there was none
}

// NewPlayer returns a player who has not logged in yet. name is a suggestion: with tokens from a file, the token decides.
func (c *Crowd) NewPlayer(number int, name, role string) *VirtualPlayer {
	v := &VirtualPlayer{crowd: c, Name: name, Number: number, role: role, random: c.NewRandom(uint64(number))}
	if c.Load.Identify != nil {
		v.Name, v.token = c.Load.Identify(number, name, role)
	}
	return v
}

// SetRole gives the player a token with another role, for its next login. A token from a file stays as it is.
func (v *VirtualPlayer) SetRole(role string) error {
	if !auth.IsValidRole(role) {
		return fmt.Errorf("role %q: want at most 32 of a-z, 0-9 and -", role)
	}
	if identify := v.crowd.Load.Identify; identify != nil && role != v.role {
		v.role = role
		_, v.token = identify(v.Number, v.Name, role)
	}
	return nil
}

// ClientOptions returns the options of the player's client.
func (v *VirtualPlayer) ClientOptions() client.Options {
	o := client.Options{Name: v.Name, Dialer: v.Dial, OnConnect: v.recordConnection,
		ConnectTimeout: dialTimeouts.Max, // only an upper bound: Dial sets the timeout of each attempt
		CallTimeout:    15 * time.Second, DialTimeout: 30 * time.Second, BackoffMax: 500 * time.Millisecond}
	if v.token != "" {
		o.Name = ""
		o.Token = v.token
	}
	return o
}

// dialTimeouts limit Dial, which includes the handshakes. As in the client library they start short, because a node may be frozen, and grow
// with each timeout. A first login gets the longest, like a browser that loads a page.
var dialTimeouts = retry.Backoff{Min: 3 * time.Second, Max: 30 * time.Second}

// Dial opens a connection for the player's client.
func (v *VirtualPlayer) Dial(ctx context.Context, addr string) (net.Conn, error) {
	v.mu.Lock()
	if v.dialingSince.IsZero() {
		v.dialingSince = time.Now()
	}
	timeout := dialTimeouts.Min
	if load := &v.crowd.Load; load.TLS != nil || load.WebSocket {
		timeout = dialTimeouts.Delay(v.timeouts)
		if len(v.connections) == 0 {
			timeout = dialTimeouts.Max
		}
	}
	v.mu.Unlock()

	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	conn, err := v.crowd.dialNode(ctx, addr, &v.Lag)

	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case errors.Is(ctx.Err(), context.Canceled): // this was a spare, and the client stays with its node
		v.dialingSince = time.Time{}
	case ctx.Err() != nil:
		v.timeouts++
	}
	return conn, err
}

// recordConnection records a WELCOME.
func (v *VirtualPlayer) recordConnection(w client.Connected) {
	v.mu.Lock()
	defer v.mu.Unlock()

	now := time.Now()
	took := now.Sub(cmp.Or(v.dialingSince, now)) // zero if the previous WELCOME's callback ran after this dial began
	v.dialingSince = time.Time{}
	v.timeouts = 0
	v.Lag.recordLogin()
	v.crowd.Meter.RecordWelcome(took, w.Resumed)
	v.connections = append(v.connections, check.Connection{At: now, Node: w.Node, Resumed: w.Resumed, Missed: w.Missed, Took: took})
}

// Connections returns the player's connections so far, the oldest first.
func (v *VirtualPlayer) Connections() []check.Connection {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.connections)
}

// Login begins a new session. It tries the nodes in random order. Otherwise all players of a killed node would go to the same neighbour.
// After an error the player keeps the client that it had.
func (v *VirtualPlayer) Login(ctx context.Context, o client.Options) error {
	first := slices.Clone(v.crowd.At)
	rest := slices.Clone(v.crowd.Addrs)
	rest = slices.DeleteFunc(rest, func(addr string) bool { return slices.Contains(first, addr) })
	v.random.Shuffle(len(first), reflect.Swapper(first))
	v.random.Shuffle(len(rest), reflect.Swapper(rest))

	addrs := append(first, rest...)
	for i := range addrs {
		addrs[i] = v.Island + addrs[i]
	}

	if o.TLS == nil && v.crowd.hasURLs() {
		o.TLS = v.crowd.Load.TLS
	}
	c, err := client.Dial(ctx, addrs, o)
	if err == nil {
		v.Client = c
	}
	return err
}

// Logout ends the player's session, if it has one.
func (v *VirtualPlayer) Logout() {
	if v.Client != nil {
		_ = v.Close() // always nil
	}
}

// CheckServed returns nil if the cluster serves a client's player. It works whichever games the server has: a server without the game
// "echo" rejects the call, but that rejection also comes from the player's entity.
func CheckServed(ctx context.Context, c *client.Client) error {
	_, err := c.Call(ctx, "echo:", "probe", nil)
	if report.IsError(OutcomeCode(err)) {
		return err
	}
	return nil
}

// OutcomeCode returns the code to record for a call that returned err: "ok", the server's code, or check.Unknown.
func OutcomeCode(err error) string {
	if err == nil {
		return string(protocol.CodeOK)
	}
	if code, known := client.CodeOf(err); known {
		return string(code)
	}
	return check.Unknown
}
