package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"gamed/client"
	"gamed/internal/auth"
	"gamed/internal/base/address"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
	"gamed/protocol"
)

// Login contains the flags of commands that log in as a player.
type Login struct {
	Addrs            []string
	name             string
	token, tokenFile string
	useTLS           bool
	caFile           string
	prefix           string // the prefix of the flag names
}

// AddLogin adds the flags. flag is the one for the player's name, and name is its default.
func AddLogin(cmd *cobra.Command, flag, name string) *Login {
	l := addLoginFlags(cmd, "")
	cmd.Flags().StringVar(&l.name, flag, name, "`NAME` of the player")
	return l
}

// addLoginFlags adds all flags but that for the name. The prefix distinguishes the flags for a second cluster, as in --hub-addr.
func addLoginFlags(cmd *cobra.Command, prefix string) *Login {
	l := &Login{prefix: prefix}
	f := cmd.Flags()
	f.StringSliceVar(&l.Addrs, prefix+"addr", []string{"127.0.0.1:7300"},
		"`HOST:PORT` or URL of the player port of any "+prefix+"cluster node; list several in case one is down")
	f.StringVar(&l.token, prefix+"token", "",
		"`TOKEN`, if the server requires one (visible to others in the process list: prefer --"+prefix+"token-file)")
	f.StringVar(&l.tokenFile, prefix+"token-file", "", "`FILE` that holds the token")
	f.BoolVar(&l.useTLS, prefix+"tls", false, "use TLS; the node's certificate must be valid for the host in --"+prefix+"addr")
	f.StringVar(&l.caFile, prefix+"tls-ca", "",
		"`FILE` with the CA that signed the node's certificate, instead of the system's (implies --"+prefix+"tls)")
	cmd.MarkFlagsMutuallyExclusive(prefix+"token", prefix+"token-file")
	return l
}

// dialTimeout is how long the first login may take. That is enough even while another node takes over the player.
const dialTimeout = 6 * time.Second

// Options checks the flags and turns them into the client's options.
func (l *Login) Options() (client.Options, error) {
	wantsTLS := l.useTLS || l.caFile != ""
	if err := address.Check(l.Addrs, wantsTLS); err != nil {
		return client.Options{}, cmdkit.UsageError(fmt.Errorf("--%saddr: %w", l.prefix, err))
	}

	opt := client.Options{DialTimeout: dialTimeout}
	if wantsTLS {
		opt.TLS = &tls.Config{MinVersion: tls.VersionTLS13}
	}

	if l.caFile != "" {
		roots, err := auth.LoadRoots(l.caFile, nil)
		if err != nil {
			return client.Options{}, cmdkit.UsageError(fmt.Errorf("--%stls-ca: %w", l.prefix, err))
		}
		opt.TLS.RootCAs = roots.Pool()
	} else if l.useTLS {
		// Reading the system's CAs takes seconds on a busy machine. In the first handshake, that would use up the time for the login.
		roots, err := x509.SystemCertPool()
		if err != nil {
			return client.Options{}, cmdkit.UsageError(fmt.Errorf("--%stls: read the system's CAs: %w; or use --%stls-ca", l.prefix, err, l.prefix))
		}
		opt.TLS.RootCAs = roots
	}

	if l.tokenFile != "" {
		token, err := config.ReadSecret(l.tokenFile)
		if err != nil {
			return client.Options{}, cmdkit.UsageError(fmt.Errorf("--%stoken-file: %w", l.prefix, err))
		}
		l.token = token
		if info, err := os.Stat(l.tokenFile); err == nil && info.Mode().IsRegular() { // a pipe can be read only once
			opt.Tokens = l.rereadToken
			return opt, nil
		}
	}

	if l.token != "" {
		opt.Token = l.token
		return opt, nil
	}
	if !protocol.ValidPlayer(l.name) {
		return client.Options{}, cmdkit.UsageError(fmt.Errorf("player name %q: want 1 to 64 of A-Z a-z 0-9 _ . -", l.name))
	}

	opt.Name = l.name
	return opt, nil
}

// Token returns the token that Options has found; "" for a login by name.
func (l *Login) Token() string { return l.token }

// rereadToken runs for each login, because a command may outlive its token.
func (l *Login) rereadToken(context.Context) (string, error) {
	token, err := config.ReadSecret(l.tokenFile)
	if errors.Is(err, os.ErrNotExist) { // a script may delete the file once the command runs
		return l.token, nil
	}
	return token, err
}

// LoginError adds advice to a login error. If a node rejected the login permanently, the user has to change something.
func LoginError(addrs []string, err error) error {
	if g, ok := errors.AsType[*client.GoawayError](err); ok && g.Final() {
		hint := ""
		if g.Code == protocol.CodeBadToken || g.Code == protocol.CodeExpiredToken {
			hint = "; pass a valid token with --token-file FILE (gamed token creates them)"
		}
		return cmdkit.UsageError(fmt.Errorf("%s rejected the login: %s%s", strings.Join(addrs, ", "), g.Reason, hint))
	}
	return cmdkit.UnreachableError(fmt.Errorf("cannot log in at %s: %w; is gamed running? name another node with --addr HOST:PORT",
		strings.Join(addrs, ", "), err))
}
