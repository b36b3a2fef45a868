// Package routes serves the plain HTTP requests of the player port: health checks, guests, accounts and the games' own routes. It knows no
// sockets. Package listener bounds the requests' number, size and time.
package routes

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"gamed/internal/base/logging"
	"gamed/protocol"
)

// Options are the dependencies of the routes. Each is required unless it says otherwise.
type Options struct {
	ClientOf func(*http.Request) Client
	Ready    func() bool    // decides the result of /healthz
	Custom   *http.ServeMux // serves the paths that are not built in
	Log      *logging.Throttle

	NewGuest     func() (Guest, error) // nil: guests are disabled, and RenewGuest is not used
	RenewGuest   func(token string) (Guest, protocol.Code, error)
	Accounts     Accounts // nil: linking and erasing are forbidden
	AcceptsNames bool     // players can log in without a token
}

// Client is what the listener knows about the sender of one request, also behind a proxy.
type Client interface {
	// IsSecure reports whether the client used TLS.
	IsSecure() bool
	// Host returns the host that the client has requested.
	Host() string
	// IsOriginAllowed reports whether the requesting page may use this node.
	IsOriginAllowed() bool
	// ReportOrigin tells the operator of a rejected origin, and returns the text for the client.
	ReportOrigin() string
	// AllowRequest charges the address's rate limit for guests and accounts.
	AllowRequest() bool
	// ReportGuestLimit tells the operator that this limit has rejected a guest.
	ReportGuestLimit()
}

type server struct{ opt Options }

// Guest is the response to POST /guest.
type Guest struct {
	Player string `json:"player"`
	Token  string `json:"token"`
}

// New returns the handler for all plain HTTP requests.
func New(opt Options) http.Handler {
	s := &server{opt: opt}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { s.serveHealth(w, "ok") })
	mux.HandleFunc("GET /config.json", s.servePageConfig)
	mux.HandleFunc("/guest", s.serveGuestTokenRequest)
	mux.HandleFunc(linkPath, s.serveAccountRequest)
	mux.HandleFunc(erasePath, s.serveAccountRequest)
	mux.HandleFunc("/", s.serveCustomRoute)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Referrer-Policy", "no-referrer") // the URL of a page may contain the access code of a show
		if s.opt.ClientOf(r).IsSecure() && isPublicName(s.opt.ClientOf(r).Host()) {
			w.Header().Set("Strict-Transport-Security", "max-age=15552000") // 180 days
		}

		w.Header().Set("Vary", "Origin")
		if origin := r.Header.Get("Origin"); origin != "" && s.opt.ClientOf(r).IsOriginAllowed() {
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

// serveCustomRoute serves a request with Options.Custom. Requests without a route get responses that satisfy the default checks of load
// balancers.
func (s *server) serveCustomRoute(w http.ResponseWriter, r *http.Request) {
	_, pattern := s.opt.Custom.Handler(r)
	switch {
	case pattern != "":
		s.opt.Custom.ServeHTTP(w, r)
	case strings.HasSuffix(r.URL.Path, "/guest"): // a proxy may pass on only the path of the WebSocket, and what is below it
		s.serveGuestTokenRequest(w, r)
	case strings.HasSuffix(r.URL.Path, linkPath), strings.HasSuffix(r.URL.Path, erasePath):
		s.serveAccountRequest(w, r)
	case r.Method == http.MethodOptions:
		servePreflight(w, r, "GET, HEAD, POST, OPTIONS")
	case r.URL.Path == "/" && (r.Method == http.MethodGet || r.Method == http.MethodHead):
		s.serveHealth(w, "This port is for players: connect with WebSocket or TCP. The console is on the admin port.")
	default:
		s.opt.Custom.ServeHTTP(w, r) // 404 or 405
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
func (s *server) serveHealth(w http.ResponseWriter, okText string) {
	w.Header().Set("Cache-Control", "no-store")
	if !s.opt.Ready() {
		http.Error(w, "This node is not accepting players now.", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = fmt.Fprintln(w, okText)
}

// servePageConfig tells the page of a game where to connect: to the address from which it was loaded. The key "is_node" makes fetchConfig
// of gamed.js take that address from the browser. The key "nodes" is for pages that do not use fetchConfig. It is wrong if the node is
// served under a path prefix, or behind a proxy that is not trusted.
func (s *server) servePageConfig(w http.ResponseWriter, r *http.Request) {
	scheme := "ws://"
	if s.opt.ClientOf(r).IsSecure() {
		scheme = "wss://"
	}
	writeJSON(w, map[string]any{"is_node": true, "nodes": []string{scheme + r.Host}})
}

// serveGuestTokenRequest handles /guest.
func (s *server) serveGuestTokenRequest(w http.ResponseWriter, r *http.Request) {
	const methods = "POST, OPTIONS"
	client := s.opt.ClientOf(r)
	switch {
	case r.Method == http.MethodOptions:
		servePreflight(w, r, methods)
	case s.opt.NewGuest == nil:
		http.Error(w, "This server does not accept guests: start it with --guests.", http.StatusNotFound)
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", methods)
		http.Error(w, "Use POST to become a guest.", http.StatusMethodNotAllowed)
	case !client.IsOriginAllowed():
		http.Error(w, client.ReportOrigin(), http.StatusForbidden)
	case strings.HasPrefix(r.Header.Get("Authorization"), bearerPrefix):
		s.renewGuestToken(w, r)
	default:
		s.issueGuestToken(w, r)
	}
}

const bearerPrefix = "Bearer "

// renewGuestToken gives a guest a new token for the same name. That creates no new player, so it does not count against the rate limit.
func (s *server) renewGuestToken(w http.ResponseWriter, r *http.Request) {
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

func (s *server) issueGuestToken(w http.ResponseWriter, r *http.Request) {
	if client := s.opt.ClientOf(r); !client.AllowRequest() {
		client.ReportGuestLimit()
		w.Header().Set("Retry-After", "1")
		http.Error(w, "Too many guests come from your address: try again in a second.", http.StatusTooManyRequests)
		return
	}

	guest, err := s.opt.NewGuest()
	if err != nil {
		s.opt.Log.Warn("guest", "cannot make a token for a guest", "err", err)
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
