package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/pprof"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// builtinHandlers returns the operations that the server implements itself, from its Source.
func (s *Server) builtinHandlers() []Handler {
	source := s.opt.Source
	metrics := promhttp.HandlerFor(s.opt.Gatherer,
		promhttp.HandlerOpts{EnableOpenMetrics: true, MaxRequestsInFlight: 4, Timeout: responseTimeout - time.Second})
	return []Handler{
		GetLiveness.HandledBy(func(context.Context, None) (Liveness, error) { return Liveness{Live: source.Live()}, nil }),
		ListMembers.HandledBy(func(ctx context.Context, _ None) ([]Member, error) { return source.Members(ctx), nil }),
		GetTable.HandledBy(func(context.Context, None) (Table, error) { return source.Table(), nil }),
		ListEvents.HandledBy(func(_ context.Context, q EventsQuery) ([]Event, error) { return source.Events(q.After), nil }),
		GetStats.HandledBy(func(context.Context, None) (Stats, error) { return source.Stats(), nil }),
		GetHistory.HandledBy(func(context.Context, None) ([]Sample, error) { return *s.history.Load(), nil }),
		newJSONHandler(ListLimits.Spec, func(r *http.Request, _ None) ([]Limit, error) { return s.limits(r), nil }),
		newJSONHandler(GetVerdict.Spec, s.computeHealthVerdict),
		{Spec: GetReadiness.Spec, serve: (*Server).serveReadiness},
		{Spec: GetMetrics, serve: func(_ *Server, w http.ResponseWriter, r *http.Request) { metrics.ServeHTTP(w, r) }},
		{Spec: GetBackup, serve: (*Server).serveBackup},
		{Spec: Trace.Spec, serve: (*Server).streamTrace},
		{Spec: StreamEvents.Spec, serve: (*Server).streamEvents},
		{Spec: StreamStats.Spec, serve: (*Server).streamStats},
	}
}

// newMux routes the operations, the profiles and the console.
func (s *Server) newMux() *http.ServeMux {
	mux := http.NewServeMux()
	for _, h := range append(s.builtinHandlers(), s.opt.Handlers...) {
		mux.HandleFunc(h.Spec.Route, func(w http.ResponseWriter, r *http.Request) { h.serve(s, w, r) })
	}

	mux.HandleFunc("GET /debug/pprof/", withProfileTimeout(pprof.Index)) // without cmdline, which may contain the password of --store
	mux.HandleFunc("GET /debug/pprof/profile", withProfileTimeout(pprof.Profile))
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", withProfileTimeout(pprof.Trace))
	mux.HandleFunc("GET /{$}", serveConsole)
	mux.HandleFunc("GET /console/", serveConsole)

	mux.HandleFunc("/api/", func(w http.ResponseWriter, r *http.Request) {
		writeFailure(w, http.StatusNotFound, "no such resource, or not with "+r.Method+": "+r.URL.Path, "resources are under /api/v1: "+
			"members, table, locate, players, rooms, supervision, deadletters, events, stats, limits, verdict, history, recovery")
	})
	return mux
}

// Liveness is the body of /livez.
type Liveness struct {
	Live bool `json:"live"`
}

func (l Liveness) isRejection() bool { return !l.Live }

// Readiness is the body of /readyz.
type Readiness struct {
	Ready    bool     `json:"ready"`
	Reasons  []string `json:"reasons"`  // why the node is not ready
	Degraded []string `json:"degraded"` // what is wrong although the node is ready
}

// serveReadiness handles /readyz. Kubernetes and load balancers use its status; the body says why.
func (s *Server) serveReadiness(w http.ResponseWriter, r *http.Request) {
	ok, reasons, degraded := s.opt.Source.Ready()
	status := http.StatusOK
	text := "ready\n"
	if !ok {
		status = http.StatusServiceUnavailable
		text = "not ready\n"
	}

	if strings.HasPrefix(r.Header.Get("Accept"), "text/plain") {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.WriteHeader(status)
		for _, reason := range reasons {
			text += reason + "\n"
		}
		for _, d := range degraded {
			text += "degraded: " + d + "\n"
		}
		_, _ = w.Write([]byte(text))
		return
	}
	writeJSON(w, status, Readiness{Ready: ok, Reasons: emptyIfNil(reasons), Degraded: emptyIfNil(degraded)})
}

// withProfileTimeout gives a handler more time than responseTimeout.
func withProfileTimeout(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(pprofTimeout))
		h(w, r)
	}
}

// emptyIfNil returns an empty slice instead of nil, so that the JSON is [] and not null.
func emptyIfNil[T any](v []T) []T {
	if v == nil {
		return []T{}
	}
	return v
}

// hintedError is an error with a hint on how to fix it.
type hintedError struct {
	error
	hint string
}

// WithHint sets the hint of the [Failure] that a handler's error becomes.
func WithHint(err error, hint string) error { return hintedError{error: err, hint: hint} }

func (h hintedError) Unwrap() error { return h.error }

// writeError writes an error response. Package errors such as ErrNotFound decide the HTTP status.
func writeError(w http.ResponseWriter, err error) {
	status := http.StatusInternalServerError
	hint := "see the log of the node"
	switch {
	case errors.Is(err, ErrNotFound):
		status = http.StatusNotFound
		hint = "check the name"
	case errors.Is(err, ErrInvalid):
		status = http.StatusBadRequest
		hint = "check the request"
	case errors.Is(err, ErrConflict):
		status = http.StatusConflict
		hint = "look at the state first"
	case errors.Is(err, ErrUnavailable), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		status = http.StatusServiceUnavailable
		hint = "try again, or ask another node"
	}

	if h, ok := errors.AsType[hintedError](err); ok {
		hint = h.hint
	}
	writeFailure(w, status, err.Error(), hint)
}

// Failure is the body of every error response.
type Failure struct {
	Error string `json:"error"`
	Hint  string `json:"hint"`
}

func writeFailure(w http.ResponseWriter, status int, text, hint string) {
	writeJSON(w, status, Failure{Error: text, Hint: hint})
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v) // an error means that the client is gone, and nobody is left to tell
}
