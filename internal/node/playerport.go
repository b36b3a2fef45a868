package node

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/netip"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/address"
	"gamed/internal/config"
	"gamed/internal/envelope"
	"gamed/internal/listener"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// openPlayerPort opens the player port.
func (n *Node) openPlayerPort(words []part.TextCommand, reg prometheus.Registerer) (*listener.Server, error) {
	cfg := n.opt.Config
	o := listener.DefaultOptions()
	o.Addr = cfg.Listen
	o.Rate = cfg.RateLimit
	o.Burst = 2 * cfg.RateLimit
	o.Heartbeat = cfg.Heartbeat
	o.PerAddrConns = cmp.Or(cfg.AddressConns, listener.NoLimit)
	o.PerAddrRate = cmp.Or(cfg.AddressRate, listener.NoLimit)
	o.Words = words
	o.ClusterClock = n.clock
	o.Logger = n.log
	o.Registerer = reg
	o.Addrs = n.playerPortAddrsOfPeers
	o.Owner = n.ownerAddrForPlayer
	o.AcceptRate = cfg.AcceptRate
	o.TLS = n.secrets.PlayersTLS
	o.Authenticate = n.secrets.Authenticate

	if n.opt.CheckToken != nil {
		o.Authenticate = newTokenChecker(n, o.Authenticate).authenticate
	}
	if cfg.HasAuthentication() {
		o.Authenticate = n.withRevocations(o.Authenticate)
	}

	o.WebOrigins = cfg.WebOrigins
	o.LoopbackOrigins = n.opt.IsDev && config.IsLoopback(cfg.Listen)
	o.TLSOnly = o.TLS != nil && !cfg.Insecure
	o.Memory = n.memory.Budget()

	for _, network := range cfg.ProxyNetworks {
		if p, err := netip.ParsePrefix(network); err == nil { // package config has checked it
			o.ProxyNetworks = append(o.ProxyNetworks, p.Masked())
		}
	}

	o.Accounts = n.ops
	o.AnyName = cfg.Auth == "none" && cfg.Guests
	o.GuestRate = cmp.Or(cfg.GuestRate, listener.NoLimit)
	if cfg.Guests {
		o.NewGuest = n.secrets.NewGuest
		o.RenewGuest = n.renewGuest
	}

	o.Ready = func() bool {
		isReady, _ := n.Ready()
		return isReady
	}
	o.Routes = http.NewServeMux()
	MountPages(o.Routes, n.opt.Games, cfg.HasAuthentication())

	routes := map[string]http.Handler{}
	if n.opt.NodeRoutes != nil {
		maps.Copy(routes, n.opt.NodeRoutes(n))
	}
	maps.Copy(routes, n.opt.Routes)
	if err := mountRoutes(o.Routes, routes); err != nil {
		return nil, err
	}
	return listener.New(o, socketHandler{n})
}

// mountRoutes adds the custom HTTP routes of the program that embeds gamed. http.ServeMux reports a malformed or conflicting pattern only
// by a panic.
func mountRoutes(mux *http.ServeMux, routes map[string]http.Handler) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("HTTP route: %v", cause)
		}
	}()
	for pattern, handler := range routes {
		mux.Handle(pattern, handler)
	}
	return nil
}

// playerPortAddrsOfPeers returns the player addresses of the other nodes, for GOAWAY and WELCOME.
func (n *Node) playerPortAddrsOfPeers() []string {
	if n.cluster == nil {
		return nil
	}
	return n.cluster.PlayersAddrs()
}

// ownerAddrForPlayer returns the player port address of the node that runs a player, if that is another node.
func (n *Node) ownerAddrForPlayer(player string) string {
	owner, _ := n.router.Table().OwnerOf(shard.PartitionOf(envelope.PlayerPrefix + player))
	return n.cluster.PlayersAddr(owner)
}

// advertisedPlayerPortAddr returns the address that other nodes advertise to their players; "": none.
func (n *Node) advertisedPlayerPortAddr() string {
	if n.opt.Config.AdvertisePlayers == config.Off {
		return ""
	}
	if a, err := address.Parse(n.opt.Config.AdvertisePlayers, false); err == nil && a.IsWebSocket() {
		return a.String() // older clients know only ws and wss
	}
	return cmp.Or(n.opt.Config.AdvertisePlayers, n.listener.Addr().String())
}
