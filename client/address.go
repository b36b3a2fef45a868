package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/address"
	"gamed/internal/base/wsclient"
)

// maxLearned is how many addresses the client takes from one WELCOME or GOAWAY.
const maxLearned = 64

// addressBook decides where to connect. Each pass tries the seeds (the addresses given to Dial), and then only one of the addresses that
// the server advertised: behind a proxy only the seeds work, and each attempt at another address costs seconds. Only the client's run
// goroutine uses the book.
type addressBook struct {
	seeds   []string
	learned []string
	tried   []string // learned addresses that have had their turn
	last    string   // the address of the last connection; "" before the first one
	useTLS  bool     // HOST:PORT means TLS
}

// learnAddrs stores the addresses that the node at sourceAddr has advertised. The node that runs the player (ownerAddr) comes first: a
// connection to that node saves two hops per call.
func (b *addressBook) learnAddrs(addrs []string, ownerAddr, sourceAddr string) {
	named := b.usableAddrs(addrs[:min(len(addrs), maxLearned)], sourceAddr)
	if half := (len(named) + 1) / 2; half > 0 { // prefer the first half: in a rolling restart, those nodes have already restarted
		b.learned = slices.Concat(b.usableAddrs(strings.Fields(ownerAddr), sourceAddr), shuffled(named[:half]), shuffled(named[half:]))
	}
}

// usableAddrs returns the advertised addresses that a client may use after it connected to from. If from uses TLS, so do all results.
func (b *addressBook) usableAddrs(addrs []string, from string) (named []string) {
	source, _ := address.Parse(from, b.useTLS) // the client has connected to it
	for _, addr := range addrs {
		if source.Scheme == "tls" && address.IsURL(from) && !address.IsURL(addr) {
			addr = "tls://" + addr
		}
		if a, err := address.Parse(addr, b.useTLS && !source.IsWebSocket()); err == nil && (a.IsSecure() || !source.IsSecure()) {
			named = append(named, addr)
		}
	}
	return named
}

func (b *addressBook) recordConnected(addr string) {
	b.last = addr
	b.tried = []string{addr}
}

// seedsInDialOrder returns the seeds in the order in which to try them. After a connection it is random, so that the players of a node that
// died spread over all others. That node comes last. With skipLast it is left out: an unresponsive node would only cost another timeout.
func (b *addressBook) seedsInDialOrder(skipLast bool) []string {
	if b.last == "" {
		return slices.Clone(b.seeds)
	}

	var ordered []string
	for _, addr := range slices.Concat(b.learned, shuffled(b.seeds)) {
		if addr != b.last && slices.Contains(b.seeds, addr) && !slices.Contains(ordered, addr) {
			ordered = append(ordered, addr)
		}
	}

	if !skipLast && slices.Contains(b.seeds, b.last) {
		ordered = append(ordered, b.last)
	}
	return ordered
}

// dialCandidates yields the addresses of one pass: the seeds, and then one address that the server advertised. That address is chosen last,
// because a node that rejects the login may advertise new ones.
func (b *addressBook) dialCandidates(skipLast bool) func(yield func(addr string) bool) {
	return func(yield func(string) bool) {
		for _, addr := range b.seedsInDialOrder(skipLast) {
			if !yield(addr) {
				return
			}
		}

		candidates := slices.DeleteFunc(slices.Clone(b.learned), func(addr string) bool { return slices.Contains(b.seeds, addr) })
		if len(candidates) == 0 {
			return
		}

		i := slices.IndexFunc(candidates, func(addr string) bool { return !slices.Contains(b.tried, addr) })
		if i < 0 {
			i = 0
			b.tried = nil
		}

		b.tried = append(b.tried, candidates[i])
		yield(candidates[i])
	}
}

func shuffled(addrs []string) []string {
	addrs = slices.Clone(addrs)
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	return addrs
}

// endpoint is a parsed address, and the text for Options.Dialer.
type endpoint struct {
	address.Address
	dialAddr string
}

// parseAddress leaves an address without a scheme to Options.Dialer as it is, because that may have its own names for nodes.
func (c *Client) parseAddress(addr string) (endpoint, error) {
	a, err := address.Parse(addr, c.opts.TLS != nil)
	if address.IsURL(addr) {
		addr = a.HostPort()
	}
	return endpoint{Address: a, dialAddr: addr}, err
}

// dialTCPOrTLS connects to the host of u, with TLS if its scheme says so. It fills in socket, which carries the bytes.
func (c *Client) dialTCPOrTLS(ctx context.Context, u endpoint, socket *progressConn) (net.Conn, error) {
	dialCtx, stop := context.WithTimeout(ctx, c.opts.ConnectTimeout)
	defer stop()

	conn, err := c.opts.Dialer(dialCtx, u.dialAddr)
	if err != nil {
		return nil, err
	}

	*socket = progressConn{Conn: conn, writeTimeout: c.opts.WriteTimeout}
	if !u.IsSecure() {
		return socket, nil
	}

	config := cmp.Or(c.opts.TLS, &tls.Config{}).Clone()
	config.ServerName = cmp.Or(config.ServerName, u.Hostname())
	secure := tls.Client(socket, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return secure, nil
}

// dialTransport returns a connection that carries binary frames with their lengths.
func (c *Client) dialTransport(addr string, socket *progressConn) (net.Conn, error) {
	u, err := c.parseAddress(addr)
	if err != nil {
		return nil, err
	}

	ctx, stop := context.WithTimeout(c.attemptContext(), c.handshakeTimeout(addr))
	defer stop()

	conn, err := c.dialTCPOrTLS(ctx, u, socket)
	if err == nil && u.IsWebSocket() {
		conn, err = wsclient.Upgrade(ctx, conn, &u.URL)
	}
	if deadline, _ := ctx.Deadline(); !time.Now().Before(deadline) {
		c.timeouts[addr]++
	}
	return conn, err
}

// fetchGuestToken asks the node at addr for the token of a new guest, or renews the token old for the same guest.
func (c *Client) fetchGuestToken(ctx context.Context, addr, old string) (string, error) {
	status, body, err := c.post(ctx, addr, "/guest", old, nil)
	if err != nil {
		return "", err
	}

	var guest struct{ Token string }
	if status != http.StatusOK || json.Unmarshal(body, &guest) != nil {
		return "", fmt.Errorf("POST /guest: %d %s: %.200s", status, http.StatusText(status), body)
	}
	return guest.Token, nil
}

// post sends an HTTP request to the player port. bearer may be "".
func (c *Client) post(ctx context.Context, addr, path, bearer string, content []byte) (status int, body []byte, err error) {
	u, err := c.parseAddress(addr)
	if err != nil {
		return 0, nil, err
	}

	target := url.URL{Scheme: "http", Host: u.Host, Path: strings.TrimSuffix(u.Path, "/") + path} // dialTCPOrTLS adds TLS
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, target.String(), bytes.NewReader(content))
	if err != nil {
		return 0, nil, err
	}

	if bearer != "" {
		request.Header.Set("Authorization", "Bearer "+bearer)
	}

	dial := func(context.Context, string, string) (net.Conn, error) {
		return c.dialTCPOrTLS(ctx, u, new(progressConn))
	}
	answer, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return 0, nil, err
	}
	defer answer.Body.Close()

	body, err = io.ReadAll(io.LimitReader(answer.Body, 16<<10))
	return answer.StatusCode, bytes.TrimSpace(body), err
}
