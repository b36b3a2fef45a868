package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/config"
)

// apiTimeout is the limit for one request. It is longer than the server's own deadline, so that the server's error arrives.
const apiTimeout = 12 * time.Second

// api is a client of one node's admin port.
type api struct {
	addr, tokenFile string // values of the flags
	env             *Env
	base, token     string
	http            http.Client
}

// addAPI adds the flags that say which node to ask.
func addAPI(cmd *cobra.Command, e *Env) *api {
	a := &api{env: e}
	cmd.Flags().StringVar(&a.addr, "admin", "", "admin `HOST:PORT` of any node (environment GAMED_SERVER; default 127.0.0.1:7303)")
	cmd.Flags().StringVar(&a.tokenFile, "admin-token-file", "", "`FILE` with the admin port's token (environment GAMED_ADMIN_TOKEN_FILE)")
	return a
}

// open decides which node to ask, and reads the token.
func (a *api) open() error {
	for _, d := range []struct {
		v    *string
		name string
	}{{&a.addr, "GAMED_SERVER"}, {&a.tokenFile, "GAMED_ADMIN_TOKEN_FILE"}} {
		if *d.v == "" {
			*d.v = a.env.getenv(d.name)
		}
	}
	base, err := adminURL(a.addr)
	if err != nil {
		return Usage(err)
	}
	a.base = base
	if a.tokenFile != "" {
		text, err := config.ReadSecret(a.tokenFile)
		if err != nil {
			return Usage(fmt.Errorf("--admin-token-file: %w", err))
		}
		a.token = ownToken(text)
	}
	return nil
}

// ownToken returns the token in a file. The file contains either just the token or a node's token list with ROLE NAME TOKEN in each line.
// From a list it takes the first token that is not hashed. If there is none, it returns "", which is enough for requests that need no
// token.
func ownToken(text string) string {
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		switch {
		case len(f) == 1 && strings.TrimSpace(text) == f[0]:
			return f[0]
		case len(f) == 3 && !strings.HasPrefix(f[0], "#") && !strings.HasPrefix(f[2], "sha256:"):
			return f[2]
		}
	}
	return ""
}

// adminURL returns the URL of an admin port. addr may also be an address to listen on: 0.0.0.0:7303 means this machine.
func adminURL(addr string) (string, error) {
	if addr == "" {
		addr = "127.0.0.1:7303"
	}
	scheme := "http"
	if s, rest, ok := strings.Cut(addr, "://"); ok {
		scheme, addr = s, strings.TrimSuffix(rest, "/")
	}
	if !strings.Contains(addr, ":") {
		addr += ":7303"
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port == "" || strings.ContainsAny(addr, "/ ?#") || scheme != "http" && scheme != "https" {
		return "", fmt.Errorf("--admin %q: want HOST:PORT, such as 127.0.0.1:7303", addr)
	}
	switch ip := net.ParseIP(host); {
	case host == "", ip != nil && ip.IsUnspecified() && ip.To4() != nil:
		host = "127.0.0.1"
	case ip != nil && ip.IsUnspecified():
		host = "::1"
	}
	return scheme + "://" + net.JoinHostPort(host, port), nil
}

// do sends a request. If err is nil, the caller must close the body. The status is then below 400, or also 503 if take503 is set.
func (a *api) do(ctx context.Context, method, path string, take503 bool) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, a.base+path, nil)
	if err != nil {
		return nil, Usage(fmt.Errorf("request %s: %w", path, err))
	}
	if a.token != "" {
		req.Header.Set("Authorization", "Bearer "+a.token)
	}
	res, err := a.http.Do(req)
	if err != nil {
		var u *url.Error
		if errors.As(err, &u) {
			err = u.Err
		}
		return nil, Unreachable(fmt.Errorf("cannot reach the admin port %s: %w; is gamed running there? Name another node with --admin HOST:PORT or GAMED_SERVER", a.base, err))
	}
	if res.StatusCode < 400 || take503 && res.StatusCode == http.StatusServiceUnavailable {
		return res, nil
	}
	defer res.Body.Close()
	return nil, a.failure(res)
}

// failure returns the error in a response.
func (a *api) failure(res *http.Response) error {
	var f admin.Failure
	b, _ := io.ReadAll(io.LimitReader(res.Body, 64<<10))
	if json.Unmarshal(b, &f) != nil || f.Error == "" {
		f = admin.Failure{Error: res.Status, Hint: "is " + a.base + " an admin port of gamed?"}
	}
	err := fmt.Errorf("%s (%s)", f.Error, f.Hint)
	switch res.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusMisdirectedRequest, http.StatusBadRequest:
		return Usage(err)
	}
	return Finding(err)
}

// get reads a resource into v.
func (a *api) get(path string, v any) error {
	ctx, cancel := context.WithTimeout(context.Background(), apiTimeout)
	defer cancel()
	res, err := a.do(ctx, http.MethodGet, path, path == "/readyz")
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if err := json.NewDecoder(io.LimitReader(res.Body, 64<<20)).Decode(v); err != nil {
		return Unreachable(fmt.Errorf("read answer of %s%s: %w", a.base, path, err))
	}
	return nil
}

// post sends a command.
func (a *api) post(path string) error {
	ctx, cancel := context.WithTimeout(context.Background(), apiTimeout)
	defer cancel()
	res, err := a.do(ctx, http.MethodPost, path, false)
	if err != nil {
		return err
	}
	return res.Body.Close()
}

// stream calls f with each event of a stream. It returns nil when ctx ends or f returns false, and an error when the connection to the
// node is lost.
func (a *api) stream(ctx context.Context, path string, f func(data []byte) (more bool, err error)) error {
	res, err := a.do(ctx, http.MethodGet, path, false)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	defer res.Body.Close()
	lines := bufio.NewScanner(res.Body)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		if !ok {
			continue
		}
		if more, err := f(data); err != nil || !more {
			return err
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	if err := lines.Err(); err != nil {
		return Unreachable(fmt.Errorf("the stream of %s broke off: %w", a.base, err))
	}
	return Unreachable(fmt.Errorf("the stream of %s ended: the node has stopped, or the token was withdrawn", a.base))
}
