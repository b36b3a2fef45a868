package admin

import (
	"fmt"
	"net/http"
	"slices"
)

// proxyHeader is how a proxy reports its players' connections, as "USED/LIMIT". A node cannot see that the proxy in front of it is full.
// The header affects only the response to its own request, so it needs no authentication.
const proxyHeader = "Gamed-Proxy-Connections"

const proxyLimitName = "proxy_connections"

// limits returns the limits of this node, and that of the proxy which has forwarded the request.
func (s *Server) limits(r *http.Request) []Limit {
	return append(slices.Clip(s.opt.Source.Limits()), proxyLimits(r)...)
}

// proxyLimits returns the limit of the proxy which has forwarded the request, if that has reported one.
func proxyLimits(r *http.Request) []Limit {
	proxy := Limit{Name: proxyLimitName}
	if _, err := fmt.Sscanf(r.Header.Get(proxyHeader), "%d/%d", &proxy.Used, &proxy.Limit); err != nil {
		return nil
	}
	return []Limit{proxy}
}
