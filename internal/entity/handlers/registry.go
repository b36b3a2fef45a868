// Package handlers names, measures and traces the handlers of a node's games.
package handlers

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"gamed/internal/part"
	"gamed/internal/poison"
)

// Undeclared replaces the name of an event that a game does not declare. Clients choose such names.
const Undeclared = "(other)"

// ID identifies a handler. Its name is a declared one, Undeclared or "", so a node has a bounded number of IDs.
type ID struct {
	part.Handler
	Game   string
	IsRoom bool
}

func (id ID) partName() string {
	if id.IsRoom {
		return "room"
	}
	return "player"
}

// Info is what all runs of one handler share.
type Info struct {
	ID   ID
	Name string // for people, and for poison.Site
}

// Registry has the handlers that have run on a node. The zero value is ready. It is safe for concurrent use.
type Registry struct {
	mu   sync.Mutex                   // held to replace byID
	byID atomic.Pointer[map[ID]*Info] // the map is immutable
}

func (r *Registry) all() map[ID]*Info {
	if byID := r.byID.Load(); byID != nil {
		return *byID
	}
	return nil
}

// Get returns a handler, and adds it at its first use.
func (r *Registry) Get(id ID) *Info {
	if info := r.all()[id]; info != nil {
		return info
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	id.Name = strings.Clone(id.Name)
	name := strings.TrimSpace(strings.Join([]string{id.Game, id.partName(), id.Kind.String(), id.Name}, " "))
	name = strings.ToValidUTF8(name[:min(len(name), poison.MaxHandlerBytes)], "")
	next := map[ID]*Info{id: {ID: id, Name: name}}
	maps.Copy(next, r.all()) // another worker may have been faster
	r.byID.Store(&next)
	return next[id]
}
