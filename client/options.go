package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"time"

	"gamed/protocol"
)

// Options configure the player's identity, the callbacks and the timeouts. One of Name, Token, Tokens and Guest is required. Guest may be
// combined with Token or Tokens. For every other field the zero value means its default.
type Options struct {
	Name  string // the player's name, for a server without authentication
	Token string // the token, for a server with authentication; its subject is the player's name
	// Tokens returns a token for each login and replaces Token. Use it for long sessions: a token may expire after an hour, a session can
	// last for days. After expired_token the client calls Tokens again. If it gets the same token again, the client shuts down. Link and
	// Erase call it too, on their caller's goroutine.
	Tokens func(ctx context.Context) (string, error)

	// Guest asks a server with --guests for a random name and a token. To be the same guest again, store [Client.Token] after each login,
	// and pass it as Token too. If Token is empty, or is a guest's and has expired, the client becomes a new guest.
	Guest bool

	// Resume continues the player's last session, if there is one. Use it in an app that can be restarted in the middle of a game.
	Resume bool

	// The callbacks run one at a time, in the order of the events. A nil callback is skipped.
	OnPush       func(Push)
	OnSync       func(Sync)      // the synchronized state of a room has changed; OnPush also gets the raw push "sync"
	OnConnect    func(Connected) // after each WELCOME, before the pushes of that connection
	OnDisconnect func(error)     // after the connection ended; the client reconnects, unless the error is a final *GoawayError
	OnGap        func(Gap)       // pushes are missing and will not come any more; called before the next push, or when a pending join ends
	OnTopicLost  func(TopicLost) // the membership in a topic has ended, and the client does not rejoin
	OnError      func(error)     // a connection attempt, token renewal or resynchronization failed, or a callback panicked (ErrPanic)

	NoRetry bool // return codes of class retry to the caller instead of retrying

	DialTimeout    time.Duration // for Dial as a whole, default 15 s
	ConnectTimeout time.Duration // for one address, default 3 s; TLS and WebSocket with a busy node get longer
	HelloTimeout   time.Duration // from HELLO to WELCOME, default 10 s; each heartbeat of a busy server restarts it
	CallTimeout    time.Duration // for a call with its retries and reconnects, default 30 s, plus suspended time after sending
	WriteTimeout   time.Duration // for a write to the socket that makes no progress, default 5 s
	BackoffMin     time.Duration // initial reconnect backoff, default 50 ms
	BackoffMax     time.Duration // maximum reconnect backoff, default 5 s
	PushQueue      int           // pushes that may wait for a callback, default 1,024; up to 64 times as many while calls are open

	TLS    *tls.Config                                              // nil: HOST:PORT is plain TCP; tls:// and wss:// trust the system's CAs
	Dialer func(ctx context.Context, addr string) (net.Conn, error) // nil: TCP, with Happy Eyeballs
	Logger *slog.Logger                                             // nil: silent. Its handler must not call the client
}

// Push is an event sent by the server that is not a reply to a call.
type Push struct {
	Topic   string // "" is the player's own stream
	Offset  uint64 // position in the topic's stream; 0: not part of the stream
	Event   string
	Payload Payload // a copy: the callback may keep it
}

// Connected describes a new connection.
type Connected struct {
	Node     string // name of the node that accepted the connection
	Addr     string // the address that the client connected to
	Resumed  bool   // false: the session is new; the client joins its topics again, and a push "state" follows for each
	Degraded bool   // the cluster reports that it is degraded
	// Missed has an entry for every topic of a resumed session. true means that some pushes are lost, because the server's history was too
	// short. A push "state" then follows with the current state.
	Missed map[string]bool
}

// TopicLost reports that the server has ended a membership, or that the client could not join a topic again after a lost session. The
// room's last pushes may still follow.
type TopicLost struct {
	Topic  string
	Reason string // "removed", "closed", "expired", or "ended" if it is unknown; later servers may add some. "" after a failed join
	Err    error  // wraps ErrMembershipEnded. After a failed join: an *Error with the server's code, or a timeout
}

// Gap is a range of missing pushes in a stream. From and To are both missing.
type Gap struct {
	Topic    string
	From, To uint64
}

func (o Options) withDefaults() (Options, error) {
	identities := 0
	for _, is := range []bool{o.Name != "", o.Token != "", o.Tokens != nil, o.Guest && o.Token == "" && o.Tokens == nil} {
		if is {
			identities++
		}
	}

	switch {
	case identities == 0:
		return o, errors.New("client: one of Name, Token, Tokens and Guest is required")
	case identities > 1:
		return o, errors.New("client: Name, Token and Tokens are mutually exclusive, and so are Name and Guest")
	case o.Name != "" && !protocol.ValidPlayer(o.Name):
		return o, errors.New("client: Name: want 1-64 of A-Za-z0-9_.-")
	}

	orDefault(&o.DialTimeout, 15*time.Second)
	orDefault(&o.ConnectTimeout, 3*time.Second)
	orDefault(&o.HelloTimeout, 10*time.Second)
	orDefault(&o.CallTimeout, 30*time.Second)
	orDefault(&o.WriteTimeout, 5*time.Second)
	orDefault(&o.BackoffMin, 50*time.Millisecond)
	orDefault(&o.BackoffMax, 5*time.Second)
	orDefault(&o.PushQueue, 1024)
	o.BackoffMax = max(o.BackoffMax, o.BackoffMin)

	if o.Dialer == nil {
		o.Dialer = dialTCP
	}

	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o, nil
}

func orDefault[T ~int | ~int64](field *T, value T) { *field = cmp.Or(max(*field, 0), value) }
