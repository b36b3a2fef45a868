package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/pprof"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// newHandler routes the paths to their handlers. withAccessControl wraps all of them. docs/reference/openapi.yaml describes them.
func (s *Server) newHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", s.serveLiveness)
	mux.HandleFunc("GET /readyz", s.serveReadiness)
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.opt.Gatherer,
		promhttp.HandlerOpts{EnableOpenMetrics: true, MaxRequestsInFlight: 4, Timeout: responseTimeout - time.Second}))
	mux.HandleFunc("GET /debug/pprof/", withProfileTimeout(pprof.Index)) // without cmdline, which may contain the password of --store
	mux.HandleFunc("GET /debug/pprof/profile", withProfileTimeout(pprof.Profile))
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", withProfileTimeout(pprof.Trace))
	mux.HandleFunc("GET /debug/bundle/{id}", s.jsonHandler(func(ctx context.Context, r *http.Request) (any, error) {
		return s.opt.Source.Debug(ctx, r.PathValue("id"))
	}))
	mux.HandleFunc("GET /{$}", serveConsole)
	mux.HandleFunc("GET /console/", serveConsole)

	mux.HandleFunc("GET /api/v1/members", s.jsonHandler(func(ctx context.Context, r *http.Request) (any, error) {
		return emptyIfNil(s.opt.Source.Members(ctx)), nil
	}))
	mux.HandleFunc("GET /api/v1/table", s.jsonHandler(func(context.Context, *http.Request) (any, error) { return s.opt.Source.Table(), nil }))
	mux.HandleFunc("GET /api/v1/locate", s.jsonHandler(s.locateEntityByKey))
	mux.HandleFunc("GET /api/v1/rooms", s.jsonHandler(s.listRooms))
	mux.HandleFunc("GET /api/v1/entities/{id}/trace", s.streamTrace)
	mux.HandleFunc("GET /api/v1/players", s.jsonHandler(s.listPlayers))
	mux.HandleFunc("GET /api/v1/players/{id}", s.jsonHandler(func(ctx context.Context, r *http.Request) (any, error) {
		return s.opt.Source.Player(ctx, r.PathValue("id"))
	}))
	mux.HandleFunc("GET /api/v1/supervision", s.jsonHandler(func(ctx context.Context, _ *http.Request) (any, error) {
		return s.opt.Source.Supervision(ctx), nil
	}))
	mux.HandleFunc("GET /api/v1/deadletters", s.jsonHandler(s.listDeadLetters))
	mux.HandleFunc("POST /api/v1/deadletters/{id}/retry", s.auditedActionHandler("retry", http.StatusOK, s.opt.Source.RetryLetter))
	mux.HandleFunc("POST /api/v1/deadletters/{id}/drop", s.auditedActionHandler("drop", http.StatusOK, s.opt.Source.DropLetter))
	mux.HandleFunc("GET /api/v1/events", s.jsonHandler(func(_ context.Context, r *http.Request) (any, error) {
		after, err := uintParam(r, "after", 0, 1<<63)
		return emptyIfNil(s.opt.Source.Events(after)), err
	}))
	mux.HandleFunc("GET /api/v1/stats", s.jsonHandler(func(context.Context, *http.Request) (any, error) { return s.opt.Source.Stats(), nil }))
	mux.HandleFunc("GET /api/v1/verdict", s.jsonHandler(s.computeHealthVerdict))
	mux.HandleFunc("GET /api/v1/history", s.jsonHandler(func(context.Context, *http.Request) (any, error) { return s.history.Load(), nil }))
	mux.HandleFunc("GET /api/v1/limits", s.jsonHandler(func(_ context.Context, r *http.Request) (any, error) {
		return emptyIfNil(s.limits(r)), nil
	}))
	mux.HandleFunc("GET /api/v1/events/stream", s.streamEvents)
	mux.HandleFunc("GET /api/v1/stats/stream", s.streamStats)
	mux.HandleFunc("POST /api/v1/nodes/{id}/drain", s.auditedActionHandler("drain", http.StatusAccepted, s.opt.Source.Drain))
	mux.HandleFunc("POST /api/v1/nodes/{id}/undrain", s.auditedActionHandler("undrain", http.StatusAccepted, s.opt.Source.Undrain))
	mux.HandleFunc("POST /api/v1/nodes/{id}/decommission",
		s.auditedActionHandler("decommission", http.StatusAccepted, s.opt.Source.Decommission))
	mux.HandleFunc("GET /api/v1/nodes/{id}/loss", s.jsonHandler(func(_ context.Context, r *http.Request) (any, error) {
		return s.opt.Source.Loss(r.PathValue("id"))
	}))
	mux.HandleFunc("GET /api/v1/recovery", s.jsonHandler(func(context.Context, *http.Request) (any, error) { return s.opt.Source.Recovery() }))
	mux.HandleFunc("POST /api/v1/recovery", s.auditedActionHandler("recover", http.StatusAccepted, s.opt.Source.Recover))
	mux.HandleFunc("POST /api/v1/nodes/{id}/forget", s.auditedActionHandler("forget", http.StatusOK, s.opt.Source.Forget))
	mux.HandleFunc("POST /api/v1/players/{id}/kick", s.auditedActionHandler("kick", http.StatusOK, s.opt.Source.Kick))
	mux.HandleFunc("POST /api/v1/players/{id}/revoke", s.auditedActionHandler("revoke", http.StatusOK, s.opt.Source.Revoke))
	mux.HandleFunc("POST /api/v1/players/{id}/unrevoke", s.auditedActionHandler("unrevoke", http.StatusOK, s.opt.Source.Unrevoke))
	mux.HandleFunc("GET /api/v1/revocations", s.jsonHandler(func(context.Context, *http.Request) (any, error) {
		return emptyIfNil(s.opt.Source.Revocations()), nil
	}))
	mux.HandleFunc("POST /api/v1/players/{id}/erase", s.auditedActionHandler("erase", http.StatusOK, s.opt.Source.Erase))
	mux.HandleFunc("POST /api/v1/players/{id}/ban", s.jsonHandler(s.banPlayer))
	mux.HandleFunc("POST /api/v1/players/{id}/unban", s.auditedActionHandler("unban", http.StatusOK, s.opt.Source.Unban))
	mux.HandleFunc("GET /api/v1/players/{id}/account", s.jsonHandler(s.readAccount))
	mux.HandleFunc("POST /api/v1/link", s.jsonHandler(s.linkPlayer))
	mux.HandleFunc("GET /api/v1/players/{id}/state", s.jsonHandler(s.readPlayerState))
	mux.HandleFunc("GET /api/v1/rooms/{id}/state", s.jsonHandler(s.readRoomState))
	mux.HandleFunc("GET /api/v1/backup", s.serveBackup)
	mux.HandleFunc("POST /api/v1/deliver", s.serveBackendMessage)
	mux.HandleFunc("POST /api/v1/ask", s.serveAsk)
	mux.HandleFunc("POST /api/v1/rooms/{id}/close", s.auditedActionHandler("close", http.StatusOK, s.opt.Source.CloseRoom))
	mux.HandleFunc("POST /api/v1/entities/{id}/release", s.auditedActionHandler("release", http.StatusOK, s.opt.Source.Release))
	mux.HandleFunc("/api/", func(w http.ResponseWriter, r *http.Request) {
		writeFailure(w, http.StatusNotFound, "no such resource, or not with "+r.Method+": "+r.URL.Path, "resources are under /api/v1: "+
			"members, table, locate, players, rooms, supervision, deadletters, events, stats, limits, verdict, history, recovery")
	})
	return s.withAccessControl(mux)
}

// jsonHandler returns the handler for a GET request. getResponse returns the body.
func (s *Server) jsonHandler(getResponse func(context.Context, *http.Request) (any, error)) http.HandlerFunc {
	return jsonHandlerWithStatus(http.StatusOK, getResponse)
}

func jsonHandlerWithStatus(status int, getResponse func(context.Context, *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), responseTimeout-time.Second)
		defer cancel()
		v, err := getResponse(ctx, r)
		if err != nil {
			writeError(w, err)
			return
		}
		writeJSON(w, status, v)
	}
}

// Done is the response to a request that changes something.
type Done struct {
	Action string `json:"action"`
	Target string `json:"target"` // the node, player or topic
}

// auditedActionHandler returns the handler for a POST request that changes something. The audit log records who did it.
func (s *Server) auditedActionHandler(action string, status int, apply func(context.Context, string) error) http.HandlerFunc {
	return jsonHandlerWithStatus(status, func(ctx context.Context, r *http.Request) (any, error) {
		err := apply(ctx, r.PathValue("id"))
		s.writeAuditLog(r, "admin change", action, err)
		return Done{Action: action, Target: r.PathValue("id")}, err
	})
}

func (s *Server) locateEntityByKey(ctx context.Context, r *http.Request) (any, error) {
	key := r.URL.Query().Get("key")
	if key == "" {
		return nil, hintedError{ErrInvalid, "the key is missing: locate?key=player/ann"}
	}
	return s.opt.Source.Locate(ctx, key)
}

func (s *Server) serveLiveness(w http.ResponseWriter, _ *http.Request) {
	if !s.opt.Source.Live() {
		writeJSON(w, http.StatusServiceUnavailable, map[string]bool{"live": false})
		return
	}
	writeJSON(w, http.StatusOK, map[string]bool{"live": true})
}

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

// uintParam returns a number from the query, or fallback if it is missing. A number above maximum is an error.
func uintParam(r *http.Request, name string, fallback, maximum uint64) (uint64, error) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return fallback, nil
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n > maximum {
		return 0, hintedError{ErrInvalid, name + ": want a whole number up to " + strconv.FormatUint(maximum, 10)}
	}
	return n, nil
}

// hintedError is an error with a hint on how to fix it.
type hintedError struct {
	error
	hint string
}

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
