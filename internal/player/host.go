package player

import (
	"gamed/internal/entity"
	"gamed/internal/shard"
	"gamed/internal/store/state"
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

func (h host) FindPart(topic string) *entity.Part { return h.player.findPart(topic) }

func (h host) IsMember(topic string) bool { return h.player.session.isMemberOf(topic) }

func (h host) BeginMessage() { h.player.beginMessage() }

func (h host) FinishMessage(w *shard.Worker) { h.player.finishMessage(w) }

func (h host) String() string { return h.player.Key }
