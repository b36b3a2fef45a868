package cmdkit

import (
	"cmp"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/config"
)

// AdminClient is the client of the admin port that the flags name. It can be used after ResolveURLAndToken.
type AdminClient struct {
	admin.Client
	addr, tokenFile string // values of the flags
	env             *Process
}

// AddAdminClient adds the flags that select the node to query. The client is ready when the command runs.
func AddAdminClient(cmd *cobra.Command, e *Process) *admin.Client {
	a := AddLazyAdminClient(cmd, e)
	AddPreRunCheck(cmd, a.ResolveURLAndToken)
	return &a.Client
}

// AddLazyAdminClient is AddAdminClient for a command that does not always query a node. The command calls ResolveURLAndToken itself.
func AddLazyAdminClient(cmd *cobra.Command, e *Process) *AdminClient {
	a := &AdminClient{env: e}
	cmd.Flags().StringVar(&a.addr, "admin", "", "admin `HOST:PORT` of any node (environment GAMED_SERVER; default 127.0.0.1:7303)")
	cmd.Flags().StringVar(&a.tokenFile, "admin-token-file", "", "`FILE` with the admin port's token (environment GAMED_ADMIN_TOKEN_FILE)")
	return a
}

// ResolveURLAndToken decides which node to query, and reads the token.
func (a *AdminClient) ResolveURLAndToken() error {
	a.tokenFile = cmp.Or(a.tokenFile, a.env.Getenv("GAMED_ADMIN_TOKEN_FILE"))
	base, err := adminURL(cmp.Or(a.addr, a.env.Getenv("GAMED_SERVER")))
	if err != nil {
		return UsageError(err)
	}

	a.URL = base
	if a.tokenFile != "" {
		text, err := config.ReadSecret(a.tokenFile)
		if err != nil {
			return UsageError(fmt.Errorf("--admin-token-file: %w", err))
		}
		a.Token = FirstPlainToken(text)
	}
	return nil
}

// FirstPlainToken returns the token in a file. The file contains either just the token or a node's token list with ROLE NAME TOKEN in each
// line. From a list it takes the first token that is not hashed. If there is none, it returns "", which is enough for requests that need no
// token.
func FirstPlainToken(text string) string {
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
	scheme, path := "http", ""
	if s, rest, ok := strings.Cut(addr, "://"); ok {
		scheme = s
		addr = strings.TrimSuffix(rest, "/")
		if i := strings.Index(addr, "/"); i > 0 && !strings.ContainsAny(addr, " ?#@") {
			addr, path = addr[:i], addr[i:]
		}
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
	return scheme + "://" + net.JoinHostPort(host, port) + path, nil
}
