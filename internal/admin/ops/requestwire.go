package ops

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// This file has the text of each request on the wire. No other code builds or parses one.

func (none) encode() string { return "" }

func (none) decode(text string) (none, error) {
	if text != "" {
		return none{}, fmt.Errorf("%.80q: want no argument", text)
	}
	return none{}, nil
}

// MarshalJSON encodes the empty response.
func (none) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

const withHealth = "health"

func (r statsRequest) encode() string {
	if r.WithHealth {
		return withHealth
	}
	return ""
}

func (statsRequest) decode(text string) (statsRequest, error) {
	if text != "" && text != withHealth {
		return statsRequest{}, fmt.Errorf("%.80q: want %q or nothing", text, withHealth)
	}
	return statsRequest{WithHealth: text == withHealth}, nil
}

func (r playersRequest) encode() string { return strconv.Itoa(r.Limit) + " " + r.Cursor }

func (playersRequest) decode(text string) (playersRequest, error) {
	digits, cursor, _ := strings.Cut(text, " ")
	limit, err := strconv.Atoi(digits)
	return playersRequest{Limit: limit, Cursor: cursor}, err
}

func (r deadLettersRequest) encode() string { return strconv.Itoa(r.Limit) }

func (deadLettersRequest) decode(text string) (deadLettersRequest, error) {
	limit, err := strconv.Atoi(text)
	return deadLettersRequest{Limit: limit}, err
}

func (r playerRequest) encode() string { return r.Player }

func (playerRequest) decode(text string) (playerRequest, error) {
	return playerRequest{Player: text}, nil
}

func (r playerKeyRequest) encode() string { return r.Key }

func (playerKeyRequest) decode(text string) (playerKeyRequest, error) {
	return playerKeyRequest{Key: text}, nil
}

func (r roomRequest) encode() string { return r.Topic }

func (roomRequest) decode(text string) (roomRequest, error) { return roomRequest{Topic: text}, nil }

func (r roomStateRequest) encode() string { return r.Room.entityKey() + " " + r.RowKey }

func (roomStateRequest) decode(text string) (roomStateRequest, error) {
	key, rowKey, _ := strings.Cut(text, " ")
	room := roomRequest{Topic: strings.Replace(key, "/", ":", 1)}
	return roomStateRequest{Room: room, RowKey: rowKey}, validateKey(key)
}

func (r letterRequest) encode() string { return r.SenderKey + "@" + strconv.FormatUint(r.Number, 36) }

func (letterRequest) decode(text string) (letterRequest, error) {
	key, digits, _ := strings.Cut(text, "@")
	number, err := strconv.ParseUint(digits, 36, 64)
	return letterRequest{SenderKey: key, Number: number}, err
}

func (r backupRequest) encode() string { return r.Ownership + " " + r.ID }

func (backupRequest) decode(text string) (backupRequest, error) {
	space := strings.LastIndexByte(text, ' ')
	return backupRequest{ID: text[space+1:], Ownership: text[:max(space, 0)]}, nil
}

func (r backendRequest) encode() string {
	text, _ := json.Marshal(r) // strings and bytes cannot fail
	return string(text)
}

func (backendRequest) decode(text string) (r backendRequest, err error) {
	err = json.Unmarshal([]byte(text), &r)
	return r, err
}

func (r revokeRequest) encode() string {
	text, _ := json.Marshal(r) // a string and a bool cannot fail
	return string(text)
}

func (revokeRequest) decode(text string) (r revokeRequest, err error) {
	err = json.Unmarshal([]byte(text), &r)
	return r, err
}

func (r revocationsRequest) encode() string { return strconv.FormatInt(r.After, 10) }

func (revocationsRequest) decode(text string) (revocationsRequest, error) {
	after, err := strconv.ParseInt(text, 10, 64)
	return revocationsRequest{After: after}, err
}
