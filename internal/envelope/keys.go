package envelope

import (
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// PlayerPrefix begins the keys of players. No game may be called "player".
const PlayerPrefix = "player/"

// KeyOf returns the key of the entity at an address.
func KeyOf(a part.Address) string {
	if a.Player != "" {
		return PlayerPrefix + a.Player
	}
	return RoomKey(a.Topic)
}

// RoomKey returns the key of a topic's room: "chat:lobby" → "chat/lobby".
func RoomKey(topic string) string { return strings.Replace(topic, ":", "/", 1) }

// PlayerOf returns the player's name in a key; false if it is not a player's key.
func PlayerOf(key string) (string, bool) { return strings.CutPrefix(key, PlayerPrefix) }

// TopicOf returns the topic of a room's key: "chat/lobby" → "chat:lobby".
func TopicOf(key string) string { return strings.Replace(key, "/", ":", 1) }

// AnswerPayload returns the payload of a Reply envelope for an answer: the answer's payload, or the encoded error.
func AnswerPayload(a part.Reply) []byte {
	if a.Code == protocol.CodeOK {
		return a.Payload
	}
	return wire.AppendFailure(nil, a.Text, RetryMS(a))
}

// RetryMS returns an answer's retry hint in milliseconds; -1 if it has none.
func RetryMS(a part.Reply) int64 {
	if a.Retry < 0 {
		return -1
	}
	return a.Retry.Milliseconds()
}

// AnswerOf returns the answer in a Reply envelope.
func AnswerOf(status string, payload []byte) part.Reply {
	a := part.Reply{Set: true, Code: protocol.Code(status), Retry: -1}
	if a.Code == protocol.CodeOK {
		a.Payload = payload
		return a
	}

	if f, ok := wire.ParseFailure(payload); ok {
		a.Text = f.Message
		if f.HasRetry {
			a.Retry = time.Duration(f.RetryMS) * time.Millisecond
		}
	}
	return a
}
