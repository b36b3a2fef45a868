package listener

import (
	"net/http"
	"net/netip"

	"gamed/internal/listener/routes"
)

// guestBurst is the burst size of an address's guest rate limit, as a multiple of Options.GuestRate.
const guestBurst = 10

// newHTTPHandler returns the handler for all plain HTTP requests.
func (s *Server) newHTTPHandler() http.Handler {
	return routes.New(routes.Options{
		ClientOf: func(r *http.Request) routes.Client {
			return httpClient{srv: s, request: r, exchange: r.Context().Value(exchangeKey{}).(*httpExchange)}
		},
		Ready:        func() bool { return s.shutdownClose.Load() == nil && (s.opt.Ready == nil || s.opt.Ready()) },
		Custom:       s.opt.Routes,
		Log:          &s.rareLog,
		NewGuest:     s.opt.NewGuest,
		RenewGuest:   s.opt.RenewGuest,
		Accounts:     s.opt.Accounts,
		AcceptsNames: s.opt.Authenticate == nil || s.opt.AnyName,
	})
}

// httpClient implements routes.Client.
type httpClient struct {
	srv      *Server
	request  *http.Request
	exchange *httpExchange
}

func (c httpClient) IsSecure() bool { return c.exchange.isSecure }
func (c httpClient) Host() string   { return c.exchange.conn.requestedHost(c.request) }
func (c httpClient) IsOriginAllowed() bool {
	return c.srv.acceptsOrigin(c.origin(), c.Host(), c.IsSecure())
}
func (c httpClient) ReportOrigin() string { return c.srv.reportRefusedOrigin(c.origin(), c.Host()) }
func (c httpClient) ReportGuestLimit()    { c.srv.countAndLogRefusal(c.addr(), refuseGuest) }

func (c httpClient) AllowRequest() bool {
	return c.srv.guestLimiter.allowRequest(c.addr(), c.srv.clock.now())
}

func (c httpClient) origin() string   { return c.request.Header.Get("Origin") }
func (c httpClient) addr() netip.Addr { return c.exchange.conn.RemoteAddr().Addr() }
