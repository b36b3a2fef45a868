package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/config"
)

// adminClient is the client of the admin port that the flags name. It can be used after resolveURLAndToken.
type adminClient struct {
	admin.Client
	addr, tokenFile string // values of the flags
	env             *Env
}

// addAdminClient adds the flags that select the node to query. The client is ready when the command runs.
func addAdminClient(cmd *cobra.Command, e *Env) *admin.Client {
	a := addLazyAdminClient(cmd, e)
	addPreRunCheck(cmd, a.resolveURLAndToken)
	return &a.Client
}

// addLazyAdminClient is addAdminClient for a command that does not always query a node. The command calls resolveURLAndToken itself.
func addLazyAdminClient(cmd *cobra.Command, e *Env) *adminClient {
	a := &adminClient{env: e}
	cmd.Flags().StringVar(&a.addr, "admin", "", "admin `HOST:PORT` of any node (environment GAMED_SERVER; default 127.0.0.1:7303)")
	cmd.Flags().StringVar(&a.tokenFile, "admin-token-file", "", "`FILE` with the admin port's token (environment GAMED_ADMIN_TOKEN_FILE)")
	return a
}

// resolveURLAndToken decides which node to query, and reads the token.
func (a *adminClient) resolveURLAndToken() error {
	a.tokenFile = cmp.Or(a.tokenFile, a.env.getenv("GAMED_ADMIN_TOKEN_FILE"))
	base, err := adminURL(cmp.Or(a.addr, a.env.getenv("GAMED_SERVER")))
	if err != nil {
		return UsageError(err)
	}

	a.URL = base
	if a.tokenFile != "" {
		text, err := config.ReadSecret(a.tokenFile)
		if err != nil {
			return UsageError(fmt.Errorf("--admin-token-file: %w", err))
		}
		a.Token = firstPlainToken(text)
	}
	return nil
}

// firstPlainToken returns the token in a file. The file contains either just the token or a node's token list with ROLE NAME TOKEN in each
// line. From a list it takes the first token that is not hashed. If there is none, it returns "", which is enough for requests that need no
// token.
func firstPlainToken(text string) string {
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
	addr = cmp.Or(addr, "127.0.0.1:7303")
	scheme := "http"
	if s, rest, ok := strings.Cut(addr, "://"); ok {
		scheme = s
		addr = strings.TrimSuffix(rest, "/")
	}
	if !strings.Contains(addr, ":") {
		addr += ":7303"
	}

	host, port, err := net.SplitHostPort(addr)
	if err != nil || port == "" || strings.ContainsAny(addr, "/ ?#@") || scheme != "http" && scheme != "https" {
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

// withExitCode gives an error of a command its exit code, if it has none yet.
func withExitCode(err error) error {
	if _, hasCode := errors.AsType[*exitError](err); hasCode || err == nil {
		return err
	}
	if errors.Is(err, ErrInterrupted) { // first, because an interrupted request also wraps admin.ErrUnreachable
		return ProblemError(ErrInterrupted)
	}
	if errors.Is(err, admin.ErrUnreachable) {
		return UnreachableError(fmt.Errorf("%w; is gamed running there? Name another node with --admin HOST:PORT or GAMED_SERVER", err))
	}

	if refusal, ok := errors.AsType[*admin.StatusError](err); ok {
		switch refusal.Status {
		case http.StatusUnauthorized, http.StatusForbidden, http.StatusMisdirectedRequest, http.StatusBadRequest:
			return UsageError(err)
		}
	}
	return ProblemError(err)
}
