package typed

import (
	"reflect"
	"testing"
)

// Public types of package game embed these, so an exported field or method would become part of the public API.
func TestEmbeddedTypes_ExportNothing(t *testing.T) {
	for _, embedded := range []reflect.Type{reflect.TypeFor[Context](), reflect.TypeFor[Handler[int, int]]()} {
		for method := range reflect.PointerTo(embedded).Methods() {
			t.Errorf("%v has the exported method %s: make it a function", embedded, method.Name)
		}
		for field := range embedded.Fields() {
			if field.IsExported() {
				t.Errorf("%v has the exported field %s", embedded, field.Name)
			}
		}
	}
}
