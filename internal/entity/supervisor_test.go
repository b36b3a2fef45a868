package entity

import (
	"log/slog"
	"testing"

	"gamed/internal/entity/handlers"
	"gamed/internal/part"
	"gamed/internal/shard/poison"
	"gamed/protocol"
)

// BenchmarkSupervisor measures what the breadcrumb, the metrics and a trace that is off add to each handler.
func BenchmarkSupervisor(b *testing.B) {
	deps := &Deps{Handlers: handlers.NewRegistry(nil), Guard: poison.New(poison.Options{Log: slog.New(slog.DiscardHandler)})}
	var r Runtime
	r.Init(deps, &Local{Thread: new(poison.Thread)}, "player/ann", nil)
	p := &Part{game: &part.Game{Name: "quiz"}, Caps: &part.Capabilities{Names: map[string]bool{"answer": true}}}
	s := &r.local.supervisor

	b.ReportAllocs()
	for b.Loop() {
		s.begin(&r, p, part.Handler{Kind: part.OnCall, Name: "answer"})
		s.enter()
		s.leave()
		s.end(protocol.CodeOK, "")
	}
}
