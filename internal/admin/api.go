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

// routes connects the paths with their handlers. guard is in front of all of them. docs/openapi.yaml describes them.
func (s *Server) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", s.live)
	mux.HandleFunc("GET /readyz", s.ready)
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.opt.Gatherer,
		promhttp.HandlerOpts{EnableOpenMetrics: true, MaxRequestsInFlight: 4, Timeout: answerTimeout - time.Second}))
	mux.HandleFunc("GET /debug/pprof/", slow(pprof.Index)) // without cmdline, which may contain the password of --store
	mux.HandleFunc("GET /debug/pprof/profile", slow(pprof.Profile))
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", slow(pprof.Trace))
	mux.HandleFunc("GET /debug/bundle/{id}", s.read(func(ctx context.Context, r *http.Request) (any, error) {
		return s.opt.Source.Debug(ctx, r.PathValue("id"))
	}))
	mux.HandleFunc("GET /{$}", console)
	mux.HandleFunc("GET /console/", console)

	mux.HandleFunc("GET /api/v1/members", s.read(func(ctx context.Context, r *http.Request) (any, error) {
		return list(s.opt.Source.Members(ctx)), nil
	}))
	mux.HandleFunc("GET /api/v1/table", s.read(func(context.Context, *http.Request) (any, error) { return s.opt.Source.Table(), nil }))
	mux.HandleFunc("GET /api/v1/locate", s.read(s.locate))
	mux.HandleFunc("GET /api/v1/players", s.read(s.players))
	mux.HandleFunc("GET /api/v1/players/{id}", s.read(func(ctx context.Context, r *http.Request) (any, error) {
		return s.opt.Source.Player(ctx, r.PathValue("id"))
	}))
	mux.HandleFunc("GET /api/v1/supervision", s.read(func(ctx context.Context, _ *http.Request) (any, error) {
		return s.opt.Source.Supervision(ctx), nil
	}))
	mux.HandleFunc("GET /api/v1/deadletters", s.read(s.deadLetters))
	mux.HandleFunc("POST /api/v1/deadletters/{id}/retry", s.change("retry", http.StatusOK, s.opt.Source.RetryLetter))
	mux.HandleFunc("POST /api/v1/deadletters/{id}/drop", s.change("drop", http.StatusOK, s.opt.Source.DropLetter))
	mux.HandleFunc("GET /api/v1/events", s.read(func(_ context.Context, r *http.Request) (any, error) {
		after, err := number(r, "after", 0, 1<<63)
		return list(s.opt.Source.Events(after)), err
	}))
	mux.HandleFunc("GET /api/v1/stats", s.read(func(context.Context, *http.Request) (any, error) { return s.opt.Source.Stats(), nil }))
	mux.HandleFunc("GET /api/v1/verdict", s.read(s.verdict))
	mux.HandleFunc("GET /api/v1/history", s.read(func(context.Context, *http.Request) (any, error) { return s.history.Load(), nil }))
	mux.HandleFunc("GET /api/v1/limits", s.read(func(context.Context, *http.Request) (any, error) { return list(s.opt.Source.Limits()), nil }))
	mux.HandleFunc("GET /api/v1/events/stream", s.streamEvents)
	mux.HandleFunc("GET /api/v1/stats/stream", s.streamStats)
	mux.HandleFunc("POST /api/v1/nodes/{id}/drain", s.change("drain", http.StatusAccepted, s.opt.Source.Drain))
	mux.HandleFunc("GET /api/v1/recovery", s.read(func(context.Context, *http.Request) (any, error) { return s.opt.Source.Recovery() }))
	mux.HandleFunc("POST /api/v1/recovery", s.change("recover", http.StatusAccepted, s.opt.Source.Recover))
	mux.HandleFunc("POST /api/v1/nodes/{id}/forget", s.change("forget", http.StatusOK, s.opt.Source.Forget))
	mux.HandleFunc("POST /api/v1/players/{id}/kick", s.change("kick", http.StatusOK, s.opt.Source.Kick))
	mux.HandleFunc("POST /api/v1/players/{id}/erase", s.change("erase", http.StatusOK, s.opt.Source.Erase))
	mux.HandleFunc("GET /api/v1/players/{id}/state", s.read(s.playerState))
	mux.HandleFunc("GET /api/v1/rooms/{id}/state", s.read(s.roomState))
	mux.HandleFunc("GET /api/v1/backup", s.backup)
	mux.HandleFunc("POST /api/v1/deliver", s.deliver)
	mux.HandleFunc("POST /api/v1/rooms/{id}/close", s.change("close", http.StatusOK, s.opt.Source.CloseRoom))
	mux.HandleFunc("/api/", func(w http.ResponseWriter, r *http.Request) {
		fail(w, http.StatusNotFound, "no such resource, or not with "+r.Method+": "+r.URL.Path, "resources are under /api/v1: "+
			"members, table, locate, players, supervision, deadletters, events, stats, limits, verdict, history, recovery")
	})
	return s.guard(mux)
}

// read returns the handler for a GET request. f returns the answer.
func (s *Server) read(f func(context.Context, *http.Request) (any, error)) http.HandlerFunc {
	return respond(http.StatusOK, f)
}

func respond(status int, f func(context.Context, *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), answerTimeout-time.Second)
		defer cancel()
		v, err := f(ctx, r)
		if err != nil {
			failWith(w, err)
			return
		}
		answer(w, status, v)
	}
}

// Done is the answer to a request that changes something.
type Done struct {
	Action string `json:"action"`
	Target string `json:"target"` // the node, player or topic
}

// change returns the handler for a POST request that changes something. The log then says who did it.
func (s *Server) change(what string, status int, f func(context.Context, string) error) http.HandlerFunc {
	return respond(status, func(ctx context.Context, r *http.Request) (any, error) {
		err := f(ctx, r.PathValue("id"))
		s.logAccess(r, "admin change", what, err)
		return Done{Action: what, Target: r.PathValue("id")}, err
	})
}

func (s *Server) locate(_ context.Context, r *http.Request) (any, error) {
	key := r.URL.Query().Get("key")
	if key == "" {
		return nil, hinted{ErrInvalid, "the key is missing: locate?key=player/ann"}
	}
	return s.opt.Source.Locate(key)
}

// players returns one page of the list of players: ?cursor= and ?limit= choose it.
func (s *Server) players(ctx context.Context, r *http.Request) (any, error) {
	limit, err := number(r, "limit", 100, 1000)
	if err != nil {
		return nil, err
	}
	page, err := s.opt.Source.Players(ctx, r.URL.Query().Get("cursor"), int(max(limit, 1)))
	page.Players = list(page.Players)
	return page, err
}

func (s *Server) live(w http.ResponseWriter, _ *http.Request) {
	if !s.opt.Source.Live() {
		answer(w, http.StatusServiceUnavailable, map[string]bool{"live": false})
		return
	}
	answer(w, http.StatusOK, map[string]bool{"live": true})
}

// Readiness is the body of /readyz.
type Readiness struct {
	Ready    bool     `json:"ready"`
	Reasons  []string `json:"reasons"`  // why the node is not ready
	Degraded []string `json:"degraded"` // what is wrong although the node is ready
}

// ready answers /readyz. Kubernetes and load balancers use its status; the body says why.
func (s *Server) ready(w http.ResponseWriter, r *http.Request) {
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
	answer(w, status, Readiness{Ready: ok, Reasons: list(reasons), Degraded: list(degraded)})
}

// slow gives a handler more time than answerTimeout.
func slow(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(pprofTimeout))
		h(w, r)
	}
}

// list returns an empty slice instead of nil, so that the JSON is [] and not null.
func list[T any](v []T) []T {
	if v == nil {
		return []T{}
	}
	return v
}

// number returns a number from the query, or absent if it is missing. A number above most is an error.
func number(r *http.Request, name string, absent, most uint64) (uint64, error) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return absent, nil
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n > most {
		return 0, hinted{ErrInvalid, name + ": want a whole number up to " + strconv.FormatUint(most, 10)}
	}
	return n, nil
}

// hinted is an error with a hint what to do about it.
type hinted struct {
	error
	hint string
}

func (h hinted) Unwrap() error { return h.error }

// failWith answers with an error. Package errors such as ErrNotFound decide the HTTP status.
func failWith(w http.ResponseWriter, err error) {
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

	if h, ok := errors.AsType[hinted](err); ok {
		hint = h.hint
	}
	fail(w, status, err.Error(), hint)
}

// Failure is the body of every response that is an error.
type Failure struct {
	Error string `json:"error"`
	Hint  string `json:"hint"`
}

func fail(w http.ResponseWriter, status int, text, hint string) {
	answer(w, status, Failure{Error: text, Hint: hint})
}

func answer(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v) // an error means that the client is gone, and nobody is left to tell
}
