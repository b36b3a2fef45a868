package game

import (
	"errors"
	"fmt"
	"time"

	"gamed/internal/part"
	"gamed/protocol"
)

// Game describes a game to the server. It needs a name and one of the two parts.
//
//	Name     string               // a topic is "name:id"; 1 to 32 of a-z, 0-9 and -
//	HasTopic func(id string) bool // nil: clients may choose any id
//	Room     func(id string) Room // from RoomOf
//	Player                        // from PlayerOf
//	Words    []Word               // commands for people who play with nc
//	Page     fs.FS                // a web page, with page/index.html
//	Pushes   Pushes               // for typed clients
type Game = part.Game

// Room is one room. To have rooms of several kinds, choose among the results of [RoomOf] by the id.
type Room = part.Room

// Address names a part: Address{Topic: t} is a room, Address{Player: p, Topic: t} a player part.
type Address = part.Address

// Word turns a line such as "deposit 5" into a call.
//
//	Name, Usage, Help string // "deposit", "<amount>", one line
//	Topic, Event      string // Topic "": the one joined last
//	Parse             func(args string, mem Memory) (Payload, error) // nil: no arguments
type Word = part.Word

// Memory gives a [Word] the topic's last push and answer of an event: Pushed(event), Replied(event).
type Memory = part.Memory

// Payload is a value that is still encoded. Its method Decode(&v) reads it.
type Payload = part.Payload

// Encode makes a payload of a value. It panics if clients cannot get the value, such as a channel.
func Encode(v any) Payload { return part.PayloadOf(v) }

// None is the payload of an event that needs none, and an empty answer.
type None = struct{}

// Refusal is an error with a code for the client.
type Refusal struct {
	Code protocol.Code
	Text string
}

// Refuse makes a [*Refusal]. After busy or unavailable the client sends the same call again. Other errors of a handler count as invalid.
func Refuse(code protocol.Code, format string, args ...any) error {
	return &Refusal{code, fmt.Sprintf(format, args...)}
}

func (r *Refusal) Error() string { return r.Text }

var errJoinFirst = Refuse(protocol.CodeForbidden, "join first")

// refusal returns the answer for an error.
func refusal(err error) part.Answer {
	a := part.Answer{Set: true, Code: protocol.CodeInvalid, Text: err.Error(), Retry: -1}
	if r, ok := errors.AsType[*Refusal](err); ok && r.Code != protocol.CodeOK { // the code ok would look like success
		a.Code = r.Code
	}
	if a.Code.Class() == protocol.ClassRetry {
		a.Retry = time.Second
	}
	return a
}
