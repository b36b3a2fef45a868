package client

import (
	"errors"
	"fmt"
	"time"

	"gamed/protocol"
)

// Errors of calls and casts, besides [*Error] and the error of the context.
var (
	// ErrSessionLost says that the session ended after the call was sent and before its answer came. Nobody knows whether the server
	// executed the call.
	ErrSessionLost = errors.New("session lost, outcome of the call unknown")
	// ErrClosed says that the client was closed. If the server ended the client, the error also wraps the cause.
	ErrClosed = errors.New("client closed")
	// ErrNotConnected says that there was no connection for a cast. The cast was not sent.
	ErrNotConnected = errors.New("not connected")
	// ErrOverflow says that too many bytes or calls wait to be written. The cast was not sent.
	ErrOverflow = errors.New("too much waiting to be written")
	// ErrMembershipEnded says that the server has ended the membership in a topic. See [TopicLost].
	ErrMembershipEnded = errors.New("the membership is over")
	// ErrPanic says that a callback or Options.Tokens panicked. Options.OnError gets it, with the stack.
	ErrPanic = errors.New("a function of the app panicked")
)

// Error is the server's answer to a call that failed.
type Error struct {
	Code     protocol.Code
	Message  string        // an explanation for people
	Retry    time.Duration // when to try again; valid only with HasRetry
	HasRetry bool
}

// Error returns a text for people. Programs use [CodeOf].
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
	Reason string        // an explanation for people
	Retry  time.Duration // when to reconnect; below 0: never
	Addrs  []string      // players' addresses of the other nodes
}

// Error returns a text for people. Programs use [CodeOf].
func (e *GoawayError) Error() string {
	return fmt.Sprintf("server said goaway: %s: %s", e.Code, e.Reason)
}

// Final reports that the client must not reconnect.
func (e *GoawayError) Final() bool { return e.Retry < 0 || e.Code.Class() == protocol.ClassEnd }
