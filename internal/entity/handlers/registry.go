// Package handlers names, measures and traces the handlers of a node's games.
package handlers

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging/metric"
	"gamed/internal/part"
	"gamed/internal/shard/poison"
)

// Undeclared replaces the name of an event that a game does not declare. Clients choose such names.
const Undeclared = "(other)"

// ID identifies a handler. Its name is one that the game declares, Undeclared or "", so a node has a bounded number of IDs.
type ID struct {
	part.Handler
	Game   string
	IsRoom bool
}

// PartName returns "room" or "player".
func (id ID) PartName() string {
	if id.IsRoom {
		return "room"
	}
	return "player"
}

// Info is what all runs of one handler share.
type Info struct {
	ID   ID
	Name string // a readable name, also used for poison.Site

	meter
}

// Registry has the handlers that have run on a node. It is safe for concurrent use.
type Registry struct {
	Traces Traces

	runs, seconds *prometheus.CounterVec

	mu   sync.Mutex                   // held to replace byID
	byID atomic.Pointer[map[ID]*Info] // the map is immutable
}

// NewRegistry registers the metrics, unless reg is nil.
func NewRegistry(reg prometheus.Registerer) *Registry {
	group := metric.Of(reg, "game")
	return &Registry{
		runs: group.Counters("handler_runs_total", "Runs of handlers and attempts of tasks, by result. Undeclared events count as (other).",
			"game", "part", "kind", "event", "code"),
		seconds: group.Counters("handler_seconds_total", "Seconds spent in handlers and tasks. Handlers below 20 µs are sampled.",
			"game", "part", "kind", "event"),
	}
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
	name := strings.TrimSpace(strings.Join([]string{id.Game, id.PartName(), id.Kind.String(), id.Name}, " "))
	name = strings.ToValidUTF8(name[:min(len(name), poison.MaxHandlerBytes)], "")
	info := &Info{ID: id, Name: name}
	labels := prometheus.Labels{"game": id.Game, "part": id.PartName(), "kind": id.Kind.String(), "event": strings.ToValidUTF8(id.Name, "?")}
	info.byCode = r.runs.MustCurryWith(labels)
	info.seconds = r.seconds.With(labels)

	next := map[ID]*Info{id: info}
	maps.Copy(next, r.all()) // another worker may have been faster
	r.byID.Store(&next)
	return next[id]
}

// HasKind reports whether an Info.Name belongs to a handler of this kind.
func HasKind(name string, kind part.HandlerKind) bool {
	_, name, _ = strings.Cut(name, " ") // the game
	_, name, _ = strings.Cut(name, " ") // the part
	name, _, _ = strings.Cut(name, " ")
	return name == kind.String()
}
