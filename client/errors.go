package client

import (
	"errors"
	"fmt"
	"time"

	"gamed/protocol"
)

// Errors of calls and casts, besides [*Error] and the error of the context.
var (
	// ErrSessionLost means that the session ended after the call was sent and before its reply arrived. It is unknown whether the server
	// executed the call.
	ErrSessionLost = errors.New("session lost, outcome of the call unknown")
	// ErrClosed means that the client was closed. If the server ended the client, the error also wraps the cause.
	ErrClosed = errors.New("client closed")
	// ErrNotConnected means that there was no connection for a cast. The cast was not sent.
	ErrNotConnected = errors.New("not connected")
	// ErrOverflow means that too many bytes or calls are waiting to be written. The cast was not sent.
	ErrOverflow = errors.New("the send buffer is full")
	// ErrMembershipEnded means that the server has ended the membership in a topic. See [TopicLost].
	ErrMembershipEnded = errors.New("the membership has ended")
	// ErrPanic means that a callback or Options.Tokens panicked. Options.OnError gets it, with the stack.
	ErrPanic = errors.New("an application callback panicked")
)

// Error is the server's reply to a failed call.
type Error struct {
	Code     protocol.Code
	Message  string        // human-readable explanation
	Retry    time.Duration // delay before a retry; valid only with HasRetry
	HasRetry bool
}

// Error returns a human-readable message. Use [CodeOf] to inspect the error in code.
func (e *Error) Error() string {
	if e.Message == "" {
		return string(e.Code)
	}
	return string(e.Code) + ": " + e.Message
}

// CodeOf finds the server's code in err: the code of a failed call, or of the GOAWAY that ended the client.
func CodeOf(err error) (protocol.Code, bool) {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code, true
	}
	if e, ok := errors.AsType[*GoawayError](err); ok {
		return e.Code, true
	}
	return "", false
}

// GoawayError is a GOAWAY: the last frame before the server closes a connection.
type GoawayError struct {
	Code   protocol.Code
	Reason string        // human-readable explanation
	Retry  time.Duration // when to reconnect; below 0: never
	Addrs  []string      // player port addresses of some other nodes
}

// Error returns a human-readable message. Use [CodeOf] to inspect the error in code.
func (e *GoawayError) Error() string {
	return fmt.Sprintf("server said goaway: %s: %s", e.Code, e.Reason)
}

// Final reports whether the client must not reconnect.
func (e *GoawayError) Final() bool { return e.Retry < 0 || e.Code.Class() == protocol.ClassEnd }
