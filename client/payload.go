package client

import (
	"fmt"

	"gamed/internal/wire"
	"gamed/protocol"
	"gamed/protocol/payload"
)

// Payload is an encoded reply, push or state. Read it with [payload.Payload.Decode] or [payload.Payload.Fields].
type Payload = payload.Payload

// encodePayload encodes v, and checks that the call's frame stays within the protocol's limits. The server would close the connection after
// a frame that it does not accept.
func encodePayload(topic, event string, v any) (body []byte, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("encode payload: %v", r)
		}
	}()

	if body, err = wire.Normalize(payload.Encode(v)); err != nil {
		return nil, fmt.Errorf("encode payload: %w", err)
	}

	frame := wire.AppendCall(nil, 1<<63, topic, event, body)[4:]
	if len(frame) > protocol.MaxFrameIn {
		return nil, fmt.Errorf("the call is too large: it needs a frame of %d bytes, the limit is %d", len(frame), protocol.MaxFrameIn)
	}
	if err := wire.CheckFrame(frame); err != nil {
		return nil, fmt.Errorf("encode payload: %w", err)
	}
	return body, nil
}
