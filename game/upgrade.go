package game

import (
	"bytes"
	"fmt"
	"reflect"
	"strconv"

	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
)

// Upgrade migrates state from an older schema version, before the part's next handler runs. Versions start at 1, and the current version is
// one above the highest Upgrade. Old holds the fields that were removed or changed type; the others are already in s. Older code cannot
// read the result.
func Upgrade[S any, C AnyContext, Old any](version int, f func(s *S, c C, old Old)) Handler[S, C] {
	if version < 1 || reflect.TypeFor[S]().Kind() != reflect.Struct || reflect.TypeFor[Old]().Kind() != reflect.Struct {
		panic("game: Upgrade needs a version of 1 or higher, and converts a struct into a struct")
	}
	if codec.IsMarshaled(reflect.TypeFor[S](), codec.State) || codec.IsMarshaled(reflect.TypeFor[Old](), codec.State) {
		panic("game: Upgrade cannot convert a state that has its own marshaler: migrate in its unmarshal method, or remove the marshaler")
	}

	oldCodec := typed.MustCodec[Old]("Upgrade", codec.State)
	return newHandler(handlerID{Kind: "game.Upgrade", Name: strconv.Itoa(version)}, func(l *handlers[S, C]) {
		l.version = max(l.version, version+1)
		l.upgrades[version] = func(saved []byte) (rest []byte, convert func(*S, C), err error) {
			var old Old
			codec.Init(oldCodec, &old)
			_, err = codec.Read(oldCodec, saved, &old, codec.Unchecked)
			return l.stateCodec.WithoutChanged(saved, oldCodec), func(s *S, c C) { f(s, c, old) }, err
		}
	})
}

// Upgrade implements part.Room.
func (r *typedRoom[S]) Upgrade(c *part.Context) {
	if r.foreign != nil && r.foreign.convert != nil {
		ctx := r.prepareContext(c, "")
		r.runHandlerAndSave(ctx, func(*S, *RoomContext) {})
		ctx.syncListingToLobby()
	}
}

// upgradeFunc reads an old state. rest is what the current version can read of it, and convert adds the other fields.
type upgradeFunc[S any, C AnyContext] func(saved []byte) (rest []byte, convert func(*S, C), err error)

// foreignState is what a part has to remember of a state that another version of the game has saved.
type foreignState[S any, C AnyContext] struct {
	saved, known []byte // the state with and without the fields that this version does not know; see codec.Merge

	convert  func(*S, C) // the Upgrade that has not run yet; nil: there is none
	original []byte      // the state exactly as it was saved, kept until convert has run
}

// decodeState reads a saved state. The foreignState is nil if this version has written it.
func (l *handlers[S, C]) decodeState(b []byte) (s S, h *foreignState[S, C], err error) {
	rest, version := l.stateCodec.CutVersion(b)
	var convert func(*S, C)
	if up := l.upgrades[version]; up != nil {
		rest, convert, err = up(rest)
	} else if version != l.version {
		err = fmt.Errorf("the state has version %d, but the game has version %d and no Upgrade for it", version, l.version)
	}

	if err != nil {
		return s, nil, err
	}

	codec.Init(l.stateCodec, &s)
	unknown, err := codec.Read(l.stateCodec, rest, &s, codec.Unchecked)
	if unknown > 0 || convert != nil {
		h = &foreignState[S, C]{saved: bytes.Clone(rest), known: codec.Append(l.stateCodec, nil, &s), convert: convert, original: bytes.Clone(b)}
	}
	return s, h, err
}

// appendState encodes the state, preserving the fields that this version does not know.
func (p *typedPart[S, C]) appendState(dst []byte) []byte {
	h := p.foreign
	start := len(dst)
	if h != nil && h.convert != nil {
		return append(dst, h.original...)
	}

	dst = codec.Append(p.stateCodec, dst, &p.state)
	if h != nil {
		next := bytes.Clone(dst[start:])
		*h = foreignState[S, C]{saved: codec.Merge(nil, h.saved, h.known, next), known: next}
		dst = append(dst[:start], h.saved...)
		if bytes.Equal(h.saved, next) {
			p.foreign = nil
		}
	}

	if p.version > 1 {
		dst = codec.InsertVersion(dst, start, p.version)
	}
	return dst
}
