package ops

import (
	"testing"

	"gamed/internal/admin"
)

func TestHandlers_ImplementEveryOperation(t *testing.T) {
	handlers := new(Service).Handlers()
	if err := admin.CheckHandlers(handlers); err != nil {
		t.Error(err)
	}
	if admin.CheckHandlers(handlers[1:]) == nil {
		t.Errorf("CheckHandlers without %s = nil, want an error", handlers[0].Spec.Route)
	}
}
