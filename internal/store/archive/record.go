// Package archive defines the format of exports and backups: JSON Lines. An export has one line for each entity. A backup has the same
// lines between a header and a checksum:
//
//	{"gamed_backup":3,"cluster":"live","time":"2026-03-01T04:00:00Z","version":"1.4.0"}
//	{"key":"player/ann","partition":17,"term":812,"count":5,"state":"AAGj…"}
//	{"damaged":"player/bob"}
//	{"sha256":"9f86…"}
package archive

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"

	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// Line is the line of one entity.
type Line struct {
	Key       string `json:"key"`
	Partition uint16 `json:"partition"`
	Term      uint64 `json:"term"`
	Count     uint64 `json:"count"`
	State     []byte `json:"state"` // stateFormat, then a state.Change

	Parts map[string]json.RawMessage `json:"parts,omitempty"` // for humans, see Readable; ParseLine ignores it
}

const stateFormat = 0

// LineOf returns the line of a record, without Parts.
func LineOf(r store.Record) Line {
	return Line{Key: r.Key, Partition: shard.PartitionOf(r.Key), Term: r.Version.Term, Count: r.Version.Count,
		State: r.Sections.Change().Append([]byte{stateFormat})}
}

// maxVersion bounds Line.Term and Line.Count. It leaves headroom, because both keep growing after an import.
const maxVersion = 1 << 61

// ParseLine returns the write that restores the entity of a line.
func ParseLine(text []byte) (store.Write, error) {
	var l Line
	if err := json.Unmarshal(text, &l); err != nil {
		return store.Write{}, err
	}

	sections := state.Sections{}
	encoded, hasFormat := bytes.CutPrefix(l.State, []byte{stateFormat})
	isValid := store.ValidKey(l.Key) && shard.PartitionOf(l.Key) == l.Partition && max(l.Term, l.Count) <= maxVersion
	if !isValid || !hasFormat || sections.Apply(encoded) != nil {
		return store.Write{}, errors.New("the record's key, partition, term, count or state is missing or wrong")
	}

	version := store.Version{Term: max(l.Term, 1), Count: l.Count} // a database exports zero versions, which never match another replica's
	return store.Write{Key: l.Key, Version: version, IsWhole: true, Edits: sections.Change().Edits()}, nil
}

// RoomPart is the name of the section that holds a room's game state.
const RoomPart = state.RoomPartSection

// Readable decodes the state of each game part of an entity, that is, what each game has stored in it. A player's parts are named by their
// topics.
func Readable(sections state.Sections) map[string]json.RawMessage {
	parts := map[string]json.RawMessage{}
	for name, b := range sections {
		topic, isPart := strings.CutPrefix(name, state.PlayerPartPrefix)
		if !isPart && name != RoomPart {
			continue
		}
		if text := Decode(b); text != nil {
			parts[topic] = text
		}
	}
	return parts
}

// Decode returns what a game has stored as JSON; nil if it is empty.
func Decode(stored []byte) (text json.RawMessage) {
	var list []json.RawMessage
	for b := stored; len(b) > 0; {
		c := wire.NewCursor(b)
		value, ok := c.Raw()
		text, err := wire.AppendJSON(nil, value)
		if !ok || err != nil || !json.Valid(text) { // a game may use any encoding
			text, _ = json.Marshal(map[string][]byte{"base64": stored})
			return text
		}
		list = append(list, text)
		b = c.Rest()
	}

	switch {
	case len(list) == 1:
		text = list[0]
	case len(list) > 1:
		text, _ = json.Marshal(list) // each element is valid
	}
	return text
}
