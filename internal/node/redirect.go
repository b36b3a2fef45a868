package node

import (
	"context"
	"net"
	"net/http"
	"time"

	"gamed/internal/base/limit"
)

const (
	maxRedirectConns = 256
	redirectTimeout  = 5 * time.Second
)

// redirectPlainHTTP redirects browsers from port 80 to https until ctx is done. Many try that port when a player types only the domain.
func (n *Node) redirectPlainHTTP(ctx context.Context) {
	domain := n.opt.Config.Domain
	host, port, _ := net.SplitHostPort(n.opt.Config.Listen)
	if domain == "" || port != "443" {
		return
	}

	l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "80"))
	if err != nil {
		n.log.Warn("port 80 cannot be opened, so players may have to type https:// before the domain", "err", err)
		return
	}

	server := &http.Server{ReadTimeout: redirectTimeout, WriteTimeout: redirectTimeout, MaxHeaderBytes: 8 << 10}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		target := *r.URL
		target.Scheme = "https"
		target.Host = domain
		http.Redirect(w, r, target.String(), http.StatusPermanentRedirect)
	})
	server.SetKeepAlivesEnabled(false)
	context.AfterFunc(ctx, func() { _ = server.Close() })
	_ = server.Serve(limit.NewSlots(maxRedirectConns, maxRedirectConns).Listener(l)) // returns on Close
}
