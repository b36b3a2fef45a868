package listener

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"gamed/protocol"
)

// Guest is the response to POST /guest.
type Guest struct {
	Player string `json:"player"`
	Token  string `json:"token"`
}

// guestBurst is the burst size of an address's guest rate limit, as a multiple of Options.GuestRate.
const guestBurst = 10

// newHTTPHandler returns the handler for all plain HTTP requests.
func (s *Server) newHTTPHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { s.serveHealth(w, "ok") })
	mux.HandleFunc("GET /config.json", servePageConfig)
	mux.HandleFunc("/guest", s.serveGuestTokenRequest)
	mux.HandleFunc(linkPath, s.serveAccountRequest)
	mux.HandleFunc(erasePath, s.serveAccountRequest)
	mux.HandleFunc("/", s.serveCustomRoute)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Referrer-Policy", "no-referrer") // the URL of a page may contain the access code of a show
		if exchangeOf(r).isSecure && isPublicName(s.requestedHost(r)) {
			w.Header().Set("Strict-Transport-Security", "max-age=15552000") // 180 days
		}

		w.Header().Set("Vary", "Origin")
		if origin := r.Header.Get("Origin"); origin != "" && s.acceptsOrigin(origin, s.requestedHost(r)) {
			w.Header().Set("Access-Control-Allow-Origin", origin)
		}
		mux.ServeHTTP(w, r)
	})
}

// isPublicName is false for localhost and the like. Browsers apply Strict-Transport-Security to all ports of a name, which would break a
// developer's other servers.
func isPublicName(hostAndPort string) bool {
	host := (&url.URL{Host: hostAndPort}).Hostname()
	return strings.Contains(host, ".") && !strings.HasSuffix(host, ".localhost")
}

// serveCustomRoute serves a request with Options.Routes. Requests without a route get responses that satisfy the default checks of load
// balancers.
func (s *Server) serveCustomRoute(w http.ResponseWriter, r *http.Request) {
	_, pattern := s.opt.Routes.Handler(r)
	switch {
	case pattern != "":
		s.opt.Routes.ServeHTTP(w, r)
	case strings.HasSuffix(r.URL.Path, "/guest"): // a proxy may pass on only the path of the WebSocket, and what is below it
		s.serveGuestTokenRequest(w, r)
	case strings.HasSuffix(r.URL.Path, linkPath), strings.HasSuffix(r.URL.Path, erasePath):
		s.serveAccountRequest(w, r)
	case r.Method == http.MethodOptions:
		servePreflight(w, r, "GET, HEAD, POST, OPTIONS")
	case r.URL.Path == "/" && (r.Method == http.MethodGet || r.Method == http.MethodHead):
		s.serveHealth(w, "This port is for players: connect with WebSocket or TCP. The console is on the admin port.")
	default:
		s.opt.Routes.ServeHTTP(w, r) // 404 or 405
	}
}

// servePreflight handles CORS preflight requests (OPTIONS), which browsers send before a cross-origin request with JSON.
func servePreflight(w http.ResponseWriter, r *http.Request, methods string) {
	w.Header().Set("Allow", methods)
	w.Header().Set("Access-Control-Allow-Methods", methods)
	if headers := r.Header.Get("Access-Control-Request-Headers"); headers != "" {
		w.Header().Set("Access-Control-Allow-Headers", headers)
	}
	w.WriteHeader(http.StatusNoContent)
}

// serveHealth responds with okText if the node accepts players. A failure gives no reason, because the endpoint is public.
func (s *Server) serveHealth(w http.ResponseWriter, okText string) {
	w.Header().Set("Cache-Control", "no-store")
	if s.shutdownClose.Load() != nil || s.opt.Ready != nil && !s.opt.Ready() {
		http.Error(w, "This node is not accepting players now.", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = fmt.Fprintln(w, okText)
}

// servePageConfig tells the page of a game where to connect: to the address from which it was loaded. The key "is_node" makes fetchConfig
// of gamed.js take that address from the browser. The key "nodes" is for pages that do not use fetchConfig. It is wrong if the node is
// served under a path prefix, or behind a proxy that is not trusted.
func servePageConfig(w http.ResponseWriter, r *http.Request) {
	scheme := "ws://"
	if exchangeOf(r).isSecure {
		scheme = "wss://"
	}
	writeJSON(w, map[string]any{"is_node": true, "nodes": []string{scheme + r.Host}})
}

// serveGuestTokenRequest handles /guest.
func (s *Server) serveGuestTokenRequest(w http.ResponseWriter, r *http.Request) {
	const methods = "POST, OPTIONS"
	origin := r.Header.Get("Origin")
	host := s.requestedHost(r)
	switch {
	case r.Method == http.MethodOptions:
		servePreflight(w, r, methods)
	case s.opt.NewGuest == nil:
		http.Error(w, "This server does not accept guests: start it with --guests.", http.StatusNotFound)
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", methods)
		http.Error(w, "Use POST to become a guest.", http.StatusMethodNotAllowed)
	case !s.acceptsOrigin(origin, host):
		http.Error(w, s.reportRefusedOrigin(origin, host), http.StatusForbidden)
	case strings.HasPrefix(r.Header.Get("Authorization"), bearerPrefix):
		s.renewGuestToken(w, r)
	default:
		s.issueGuestToken(w, r)
	}
}

const bearerPrefix = "Bearer "

// renewGuestToken gives a guest a new token for the same name. That creates no new player, so it does not count against GuestRate.
func (s *Server) renewGuestToken(w http.ResponseWriter, r *http.Request) {
	guest, code, err := s.opt.RenewGuest(strings.TrimPrefix(r.Header.Get("Authorization"), bearerPrefix))
	switch {
	case err == nil:
		writeJSON(w, guest)
	case code == protocol.CodeUnavailable:
		http.Error(w, "This node cannot renew tokens now.", http.StatusServiceUnavailable)
	default:
		w.Header().Set("WWW-Authenticate", `Bearer error="invalid_token"`)
		http.Error(w, "The token is not renewed: "+err.Error()+".", http.StatusUnauthorized)
	}
}

func (s *Server) issueGuestToken(w http.ResponseWriter, r *http.Request) {
	if from := exchangeOf(r).conn.RemoteAddr().Addr(); !s.guestLimiter.allowRequest(from, s.clock.now()) {
		s.countAndLogRefusal(from, refuseGuest)
		w.Header().Set("Retry-After", "1")
		http.Error(w, "Too many guests come from your address: try again in a second.", http.StatusTooManyRequests)
		return
	}

	guest, err := s.opt.NewGuest()
	if err != nil {
		s.rareLog.Warn("guest", "cannot make a token for a guest", "err", err)
		http.Error(w, "This node cannot accept guests now.", http.StatusServiceUnavailable)
		return
	}
	writeJSON(w, guest)
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(v) // an error means that the client is gone
}

func exchangeOf(r *http.Request) *httpExchange {
	return r.Context().Value(exchangeKey{}).(*httpExchange)
}

func (s *Server) requestedHost(r *http.Request) string { return exchangeOf(r).conn.requestedHost(r) }
