package player

import (
	"gamed/internal/entity"
	"gamed/internal/state"
)

// host is the player as its entity.Runtime and the packages below this one see it. Each of them declares and documents the methods that it
// needs. This file has those that several share. A host is one pointer, so converting it to an interface does not allocate.
type host struct{ player *Entity }

func (h host) Name() string { return h.player.Name() }

func (h host) Runtime() *entity.Runtime { return &h.player.Runtime }

func (h host) Deps() *entity.Deps { return &h.player.deps.Deps }

func (h host) Change() *state.Change { return &h.player.local.Change }

func (h host) Parts() []*entity.Part { return h.player.parts }

func (h host) IsPartInUse(pt *entity.Part) bool { return h.player.isPartInUse(pt) }
