package listener

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
)

// Guest is the answer to POST /guest.
type Guest struct {
	Player string `json:"player"`
	Token  string `json:"token"`
}

// guestBurst says how many guests an address gets at once, as a multiple of Options.GuestRate.
const guestBurst = 10

// site returns the handler for all plain HTTP requests.
func (s *Server) site() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { s.health(w, "ok") })
	mux.HandleFunc("GET /config.json", pageConfig)
	mux.HandleFunc("/guest", s.guest)
	mux.HandleFunc("/", s.route)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Vary", "Origin")
		if origin := r.Header.Get("Origin"); origin != "" && s.acceptsOrigin(origin, s.hostOf(r)) {
			w.Header().Set("Access-Control-Allow-Origin", origin)
		}
		mux.ServeHTTP(w, r)
	})
}

// route serves a request with Options.Routes. Requests without a route get answers that satisfy the default checks of load balancers.
func (s *Server) route(w http.ResponseWriter, r *http.Request) {
	_, pattern := s.opt.Routes.Handler(r)
	switch {
	case pattern != "":
		s.opt.Routes.ServeHTTP(w, r)
	case strings.HasSuffix(r.URL.Path, "/guest"): // a proxy may pass on only the path of the WebSocket, and what is below it
		s.guest(w, r)
	case r.Method == http.MethodOptions:
		answerOptions(w, r, "GET, HEAD, POST, OPTIONS")
	case r.URL.Path == "/" && (r.Method == http.MethodGet || r.Method == http.MethodHead):
		s.health(w, "This port is for players: connect with WebSocket or TCP. The console is on the admin port.")
	default:
		s.opt.Routes.ServeHTTP(w, r) // 404 or 405
	}
}

// answerOptions answers OPTIONS. Browsers ask that way before a page of another origin may send JSON.
func answerOptions(w http.ResponseWriter, r *http.Request, methods string) {
	w.Header().Set("Allow", methods)
	w.Header().Set("Access-Control-Allow-Methods", methods)
	if headers := r.Header.Get("Access-Control-Request-Headers"); headers != "" {
		w.Header().Set("Access-Control-Allow-Headers", headers)
	}
	w.WriteHeader(http.StatusNoContent)
}

// health answers with text if the node takes players. It does not say why not: anybody can ask here.
func (s *Server) health(w http.ResponseWriter, text string) {
	w.Header().Set("Cache-Control", "no-store")
	if s.turning.Load() != nil || s.opt.Ready != nil && !s.opt.Ready() {
		http.Error(w, "This node takes no players now.", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = fmt.Fprintln(w, text)
}

// pageConfig tells the page of a game where to connect: to the address from which it was loaded.
func pageConfig(w http.ResponseWriter, r *http.Request) {
	scheme := "ws://"
	if exchangeOf(r).secure {
		scheme = "wss://"
	}
	writeJSON(w, map[string][]string{"nodes": {scheme + r.Host}})
}

// guest answers /guest.
func (s *Server) guest(w http.ResponseWriter, r *http.Request) {
	const methods = "POST, OPTIONS"
	origin := r.Header.Get("Origin")
	host := s.hostOf(r)
	switch {
	case r.Method == http.MethodOptions:
		answerOptions(w, r, methods)
	case s.opt.NewGuest == nil:
		http.Error(w, "This server takes no guests: start it with --guests.", http.StatusNotFound)
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", methods)
		http.Error(w, "Use POST to become a guest.", http.StatusMethodNotAllowed)
	case !s.acceptsOrigin(origin, host):
		http.Error(w, s.refuseOrigin(origin, host), http.StatusForbidden)
	default:
		s.admitGuest(w, r)
	}
}

func (s *Server) admitGuest(w http.ResponseWriter, r *http.Request) {
	if from := exchangeOf(r).conn.RemoteAddr().Addr(); !s.guests.allows(from, s.clock.now()) {
		s.refused(from, refuseGuest)
		w.Header().Set("Retry-After", "1")
		http.Error(w, "Too many guests come from your address: try again in a second.", http.StatusTooManyRequests)
		return
	}

	guest, err := s.opt.NewGuest()
	if err != nil {
		s.rare.Warn("guest", "cannot make a token for a guest", "err", err)
		http.Error(w, "This node cannot take guests now.", http.StatusServiceUnavailable)
		return
	}
	writeJSON(w, guest)
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(v) // an error means that the client is gone
}

func exchangeOf(r *http.Request) *exchange { return r.Context().Value(exchangeKey{}).(*exchange) }

func (s *Server) hostOf(r *http.Request) string { return exchangeOf(r).conn.hostOf(r) }
