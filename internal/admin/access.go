package admin

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/limit"
)

// withAccessControl is middleware for all handlers. It checks access, sets the deadline of the response and counts the request.
func (s *Server) withAccessControl(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rec := &statusRecorder{ResponseWriter: w}
		defer func() { s.requests.WithLabelValues(outcomeOf(rec.code)).Inc() }()

		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Content-Security-Policy", "default-src 'self'; img-src 'self' data:; frame-ancestors 'none'")
		w.Header().Set("Referrer-Policy", "no-referrer")
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout))

		who, status, hint := s.authorize(r)
		if status != 0 {
			if !isReadOnly(r) && s.refusalLogLimit.Allow() {
				s.audit.Warn("admin change refused", "path", r.URL.Path[:min(len(r.URL.Path), 200)], "by", who.Name, "role", who.Role.String(),
					"remote", r.RemoteAddr, "status", status)
			}
			if status == http.StatusUnauthorized {
				rec.Header().Set("WWW-Authenticate", `Bearer realm="gamed"`)
			}
			writeFailure(rec, status, strings.ToLower(http.StatusText(status)), hint)
			return
		}

		if slot, ok := r.Context().Value(connSlotKey{}).(*limit.Slot); ok && !isPublic(r) {
			defer s.serving.Add(-1)
			if s.serving.Add(1) <= maxProtectedConns {
				slot.SetProtected(true)
				defer slot.SetProtected(false)
			}
		}

		r.Body = http.MaxBytesReader(rec, r.Body, maxBody)
		next.ServeHTTP(rec, r.WithContext(context.WithValue(r.Context(), bearerKey{}, who)))
	})
}

// authorize returns the holder of the token and whether the request is allowed. status is 0 if it is. Otherwise status is the HTTP status,
// and hint says what to do.
func (s *Server) authorize(r *http.Request) (who Bearer, status int, hint string) {
	if (s.opt.Who == nil || s.isLoopback) && !isPlainHost(r.Host) {
		return who, http.StatusMisdirectedRequest,
			"on loopback, and without admin tokens, this port answers only to an IP address, localhost or a name without dots: use one of them"
	}
	if err := s.crossOrigin.Check(r); err != nil {
		return who, http.StatusForbidden, "cross-origin requests are not allowed"
	}

	token, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	isKnown := false
	if hasToken && s.opt.Who != nil {
		who, isKnown = s.opt.Who(token)
	}

	need := s.allowedRoles(r)
	switch {
	case isKnown && slices.ContainsFunc(need, who.Role.includes), isPublic(r), s.opt.Who == nil:
		return who, 0, ""
	case s.isLoopback && slices.Contains(need, Viewer) && !hasToken: // a revoked token is rejected everywhere
		return who, 0, ""
	case isKnown:
		return who, http.StatusForbidden, "the token's role is " + who.Role.String() + ", this needs " + joinRoles(need)
	}

	return who, http.StatusUnauthorized,
		"send the header Authorization: Bearer TOKEN; commands take it from the file named by GAMED_ADMIN_TOKEN_FILE"
}

// allowedRoles returns the roles of which a request needs one. It asks the mux, so that no spelling of a path can reach an operation
// with the roles of another.
func (s *Server) allowedRoles(r *http.Request) []Role {
	_, route := s.mux.Handler(r)
	i := slices.IndexFunc(specs, func(spec *Spec) bool { return spec.Route == route })
	switch {
	case i >= 0:
		return specs[i].Roles
	case strings.HasPrefix(r.URL.Path, "/debug/"):
		return []Role{Admin}
	case isReadOnly(r):
		return []Role{Viewer}
	}
	return []Role{Operator}
}

func isReadOnly(r *http.Request) bool {
	return r.Method == http.MethodGet || r.Method == http.MethodHead
}

// isPublic reports whether a request needs no token: health checks, and the console's files, which contain no data.
func isPublic(r *http.Request) bool {
	if !isReadOnly(r) {
		return false
	}
	p := r.URL.Path
	return p == "/livez" || p == "/readyz" || p == "/" || strings.HasPrefix(p, "/console/")
}

// isPlainHost reports whether a Host header is an IP address or a name without dots, such as localhost or the name of a container.
// Attackers cannot own such a name.
//
// They can own evil.example. If an operator opens a page there, its owner can change the DNS so that evil.example points to this port (DNS
// rebinding). The browser then treats the page and this port as the same site. Only the Host header distinguishes such a request from an
// operator's.
func isPlainHost(host string) bool {
	host = (&url.URL{Host: host}).Hostname()
	return net.ParseIP(host) != nil || !strings.Contains(host, ".")
}

// statusRecorder remembers the status of a response for the metric.
type statusRecorder struct {
	http.ResponseWriter
	code int
}

func (r *statusRecorder) WriteHeader(code int) {
	r.code = cmp.Or(r.code, code)
	r.ResponseWriter.WriteHeader(code)
}

// Unwrap returns the original writer. http.ResponseController needs it to set deadlines.
func (r *statusRecorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }
