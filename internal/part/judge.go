package part

import (
	"errors"
	"fmt"

	"gamed/internal/wire"
)

// MaxMessage is the largest payload of a request or reply between entities, in bytes. It leaves room in an envelope for a standing.
// It also applies within one node, so that a game does not begin to fail when a second node joins.
const MaxMessage = 3 << 20

var errMessageSize = errors.New("a message between players and rooms has at most 3 MiB")

// Judge returns an error if the handler sends something that clients cannot read, or exceeds a limit. The runtime then rolls back the
// handler.
//
// A client closes its connection when a frame breaks the protocol's limits. It resumes, gets the same frame again, and never makes
// progress. So such a frame must not enter a stream or the reply cache.
func (c *Context) Judge() error {
	if p := c.out.Reply.Payload; c.To.Client && len(p) > 0 && !c.isRequestPayload(p) {
		if err := wire.CheckPayload(p, 0); err != nil {
			return unsendableError("the answer", p, err)
		}
	}

	if len(c.out.Reply.Payload) > MaxMessage {
		return unsendableError("the answer", c.out.Reply.Payload, errMessageSize)
	}

	for i := range c.out.Effects {
		switch e := &c.out.Effects[i]; e.Kind {
		case EffectPush, EffectBroadcast, EffectSend, EffectMirror:
			if err := wire.CheckPayload(e.Payload, len(c.Me.Topic)+len(e.Event)); err != nil {
				return unsendableError(fmt.Sprintf("%.64q", e.Event), e.Payload, err)
			}
		case EffectReply:
			if err := wire.CheckPayload(e.Reply.Payload, 0); err != nil && e.To.Client {
				return unsendableError("the answer", e.Reply.Payload, err)
			}
			if len(e.Reply.Payload) > MaxMessage {
				return unsendableError("the answer", e.Reply.Payload, errMessageSize)
			}
		case EffectAsk, EffectCast:
			if len(e.Payload) > MaxMessage {
				return unsendableError(fmt.Sprintf("%.64q", e.Event), e.Payload, errMessageSize)
			}
		default: // the others have no payload, or have checked it
		}
	}

	if c.Entries != nil && c.Entries.Bytes() > MaxEntryBytes {
		return fmt.Errorf("the room's tables would have %d bytes, the limit is %d: delete entries, or use several rooms", c.Entries.Bytes(),
			MaxEntryBytes)
	}
	return c.out.Exceeded
}

// isRequestPayload reports whether p is the payload that the client sent. The listener has checked that already.
func (c *Context) isRequestPayload(p Payload) bool {
	m := c.Message
	return m != nil && len(m.Payload) == len(p) && &m.Payload[0] == &p[0]
}

func unsendableError(subject string, p Payload, err error) error {
	return fmt.Errorf("the game cannot send %s (%d bytes): %w; send it in parts, or numbers as []byte", subject, len(p), err)
}
