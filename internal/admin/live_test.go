package admin

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
)

func TestTrace_NeedsAnOperator(t *testing.T) {
	s := &Server{}
	s.mux = s.newMux()
	for path, want := range map[string]Role{"entities/ann/trace": Operator, "%65ntities/chat:x/trace": Operator, "rooms": Viewer} {
		if got := s.allowedRoles(httptest.NewRequest(http.MethodGet, "/api/v1/"+path, nil)); !slices.Equal(got, []Role{want}) {
			t.Errorf("allowedRoles(%s) = %v, want %v", path, got, want)
		}
	}
}
