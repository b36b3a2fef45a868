package cli

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// An alert on gamed_bridge_silence_seconds must also fire for a bridge that has never logged in.
func TestBridge_ReportsSilenceBeforeLogin(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	b, page := &Bridge{Metrics: prometheus.NewRegistry()}, httptest.NewRecorder()
	if err := b.Run(ctx); err != nil {
		t.Fatal(err)
	}
	b.healthAndMetricsHandler().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if !strings.Contains(page.Body.String(), "gamed_bridge_silence_seconds") {
		t.Errorf("metrics = %q, want gamed_bridge_silence_seconds", page.Body)
	}
}
