package crowd

import (
	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/part/typed"
)

// newHook returns a handler that sets one of a part's hooks. kind is the name of the calling function, and name the event, if any.
func newHook[S any, C game.AnyContext](kind, name string, set func(*typed.Hooks[S, C])) (h game.Handler[S, C]) {
	typed.Declare(&h, typed.HandlerID{Kind: "crowd." + kind, Name: name}, set)
	return h
}

// lastEffect returns what the latest call of one of the context's methods has recorded.
func lastEffect(c game.AnyContext) *part.Effect {
	effects := typed.Raw(c).Outcome().Effects
	return &effects[len(effects)-1]
}
