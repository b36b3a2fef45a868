package gametest

import (
	"bytes"

	"gamed/internal/entity"
	"gamed/internal/part"
)

// auditAndRebuildPart runs after each handler. It reports a change that the server would not save. Then it rebuilds the part from its
// state, as if the node had crashed.
func (w *World) auditAndRebuildPart(p *entity.Part, c *part.Context) {
	out := c.Outcome()
	if out.Undone(c.Message) {
		return
	}

	for i := range out.Effects {
		if e := &out.Effects[i]; e.Name != "" && (e.Kind == part.EffectWatch || e.Kind == part.EffectWatchWorker) {
			w.addMonitoredNode(e.Name)
		}
	}

	state := p.Impl().Snapshot(nil)
	p.Reset()
	if p.HasSnapshot && !out.Changed {
		_ = p.Impl().Restore(p.Snapshot) // it was decoded before; another version may have encoded it differently
	}

	committed := p.Impl().Snapshot(nil)
	p.Reset()
	if !out.Changed && !c.IsInput && !bytes.Equal(state, committed) {
		w.tb.Errorf("gametest: %v changed its state in a function that must only read it, such as that of Read or View", c.Me)
		state = bytes.Clone(committed)
	}
	if !out.Changed && !p.HasSnapshot {
		return
	}
	if err := p.Impl().Restore(state); err != nil {
		w.tb.Errorf("gametest: %v cannot restore its own state: %v", c.Me, err)
	}
	overwriteWithGarbage(state)
}
