package show

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"gamed/games/trivia"
	"gamed/internal/cli"
	"gamed/internal/cluster"
	"gamed/internal/config"
)

// localNode is what the command line says about the node of "gamed show start".
type localNode struct {
	options    Options
	listenAddr string
	domain     string
	siteURL    string   // "": players use the node's own address
	flags      []string // flags of "gamed serve"; they override what the command chooses
}

// hallLimits let 1,000 phones behind one address join within a few seconds. Each makes twelve requests, on up to seven connections.
var hallLimits = []string{"--connections-per-address=5000", "--new-connections-per-address=3000", "--guests-per-address=100"}

// buildNodeSettings returns the settings of the show's own node.
func (t *showTarget) buildNodeSettings(program cli.Program, local localNode) (config.Config, error) {
	flags := []string{
		"--node=show", "--cluster=" + showCluster, "--data-dir=" + filepath.Join(t.dataDir, "node"), "--listen=" + local.listenAddr,
		"--insecure", "--auth=jwt", "--auth-key-file=" + t.keyFilePath(), "--guests",
		"--games=" + strings.Join(listNeededGames(program.Games), ","),
		"--mesh=127.0.0.1:0", "--gossip=127.0.0.1:0", "--admin=127.0.0.1:0", "--log-level=error", "--domain=" + local.domain,
	}
	settings, err := program.ParseFlags(slices.Concat(flags, hallLimits, local.flags))
	if err != nil || local.siteURL == "" {
		return settings, err
	}

	// A tunnel may replace the Host header, so the node must be told the pages' origin.
	settings.WebOrigins = append(settings.WebOrigins, originOf(local.siteURL))
	return settings, nil
}

// dialOwnNode connects to the node on this machine. If a proxy runs here too, the node expects a PROXY header from this address.
func (t *showTarget) dialOwnNode(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}

	from := conn.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	isProxyAddr := slices.ContainsFunc(t.proxyNetworks, func(network string) bool {
		return netip.MustParsePrefix(network).Contains(from) // package config has checked it
	})
	if !isProxyAddr {
		return conn, nil
	}

	if _, err := io.WriteString(conn, "PROXY UNKNOWN\r\n"); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// buildLocalProgram returns a server whose bare address redirects to its only show, which therefore needs no PIN.
func (t *showTarget) buildLocalProgram(program cli.Program, opt Options) cli.Program {
	redirect := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { redirectToShow(w, r, t.name) })
	program.Routes = maps.Clone(program.Routes)
	program.Routes["GET /{$}"] = redirect
	program.Routes["GET /trivia"] = redirect
	program.Games = replaceTrivia(program.Games, trivia.Options{Prizes: opt.Prizes})
	return program
}

// siteURLOf returns the address of a node's pages.
func siteURLOf(settings config.Config, listenAddr string) string {
	if settings.Domain == "" {
		return schemeOf(settings) + reachableAddr(listenAddr)
	}
	_, port, _ := net.SplitHostPort(listenAddr)
	return originOf("https://" + net.JoinHostPort(settings.Domain, port))
}

func schemeOf(settings config.Config) string {
	if settings.HasTLS() {
		return "https://"
	}
	return "http://"
}

// originOf returns the origin of a web address as browsers send it, or "" if it is not a valid base URL.
func originOf(siteURL string) string {
	u, err := url.Parse(siteURL)
	if err != nil {
		return ""
	}

	defaultPort, isWeb := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	if !isWeb || u.Host == "" || strings.ContainsAny(siteURL, "?#") {
		return ""
	}
	return u.Scheme + "://" + strings.TrimSuffix(u.Host, defaultPort)
}

// reachableAddr replaces 0.0.0.0 or [::] by this machine's address in the local network.
func reachableAddr(listenAddr string) string {
	host, port, _ := net.SplitHostPort(listenAddr)
	if net.ParseIP(host).IsUnspecified() {
		host = cluster.GuessOutboundAddr(nil, true).String()
	}
	return net.JoinHostPort(host, port)
}
