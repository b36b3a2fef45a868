package admin

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestTrace_NeedsAnOperator(t *testing.T) {
	for path, want := range map[string]Role{"entities/ann/trace": Operator, "%65ntities/chat:x/trace": Operator, "rooms": Viewer} {
		if got := requiredRole(httptest.NewRequest(http.MethodGet, "/api/v1/"+path, nil)); got != want {
			t.Errorf("requiredRole(%s) = %v, want %v", path, got, want)
		}
	}
}
