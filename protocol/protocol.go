// Package protocol has the vocabulary of the player protocol, which games and clients share: the [Code] of a reply, the syntax of player
// names and topics, and the limits of frames. docs/reference/protocol.md describes the protocol itself, and package client speaks it.
//
// All functions are safe for concurrent use.
package protocol

// Version is the version of the protocol, "v" in HELLO.
const Version = 1

// Limits of frames. The size of a frame is that of its body, without the 4 bytes of the length. For a JSON line it is the line without
// its newline.
const (
	MaxFrameIn    = 64 << 10  // bytes, from clients after WELCOME
	MaxFrameHello = 16 << 10  // bytes, from clients before WELCOME
	MaxFrameOut   = 128 << 10 // bytes, from servers
	MaxDepth      = 16        // nesting depth of arrays and maps, counting the frame's own array
	MaxValues     = 4096      // values in a frame, counting the frame's own array; a pair of a map counts as two
)

// EventEnded is the push in a player's own stream that says that the server has ended a membership: {"topic": …, "reason": …}.
const EventEnded = "ended"
