//go:build integration

package arch

import (
	"go/types"
	"slices"
	"strings"
	"testing"
)

// These parts of the game API are neither effects nor hooks that one version of a game can trigger.
var notInSwarm = []string{"CountedTime", "Encode", "IsNotFound", "IsReceiverErased", "Refuse", "Upgrade",
	"Event", "Island", "Payload", "Ranking", "Refusal", "Role", "Uncounted"}

// TestSwarm_UsesWholeGameAPI keeps the simulator's game complete.
func TestSwarm_UsesWholeGameAPI(t *testing.T) {
	packages := listWithExportData(t, []string{"../sim/swarm"})
	_, info := newTypeChecker(packages).check(t, packages[module+"/test/sim/swarm"])

	scopes := map[string]*types.Scope{}
	isUsed := map[*types.Func]bool{}
	for _, object := range info.Uses {
		if function, ok := object.(*types.Func); ok && function.Pkg() != nil {
			scopes[function.Pkg().Path()] = function.Pkg().Scope()
			isUsed[function.Origin()] = true
		}
	}

	for _, dir := range []string{"game", "game/crowd", "game/monitor"} {
		api := scopes[module+"/"+dir]
		for _, name := range api.Names() {
			for _, function := range functionsOf(api.Lookup(name)) {
				if function.Exported() && !isUsed[function] && !slices.Contains(notInSwarm, name) {
					t.Errorf("the simulator never calls %s: use it in test/sim/swarm", strings.ReplaceAll(function.FullName(), module+"/", ""))
				}
			}
		}
	}
}

// functionsOf returns a function itself, or the methods of an exported type.
func functionsOf(object types.Object) []*types.Func {
	if function, ok := object.(*types.Func); ok {
		return []*types.Func{function}
	}
	_, isType := object.(*types.TypeName)
	if named, ok := object.Type().(*types.Named); ok && isType && object.Exported() {
		return slices.Collect(named.Methods())
	}
	return nil
}
