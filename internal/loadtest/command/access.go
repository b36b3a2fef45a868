package command

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"gamed/internal/auth"
	"gamed/internal/loadtest/crowd"
)

// tokenLifetime is how long the players' tokens are valid: longer than any test.
const tokenLifetime = 7 * 24 * time.Hour

// certificateLifetime is long enough that the nodes do not warn of the expiry.
const certificateLifetime = 365 * 24 * time.Hour

// accessOptions configure how players authenticate to a secured cluster.
type accessOptions struct {
	keyFile, cluster, tokenFile string
	tls, webSocket              bool
	isSecure                    bool
	roundTrip                   time.Duration
	caFile                      string
}

func (o *accessOptions) registerFlags(f *pflag.FlagSet) {
	f.StringVar(&o.keyFile, "auth-key-file", "", "create a token for each player with the signing key in this `FILE`, see gamed token")
	f.StringVar(&o.cluster, "cluster", "gamed", "`NAME` of the cluster that these tokens are for")
	f.StringVar(&o.tokenFile, "token-file", "",
		"take the players' tokens from this `FILE`, one per line; a show needs one more, of a host, after those of the players")
	f.BoolVar(&o.tls, "tls", false, "connect by TLS")
	f.StringVar(&o.caFile, "ca", "", "verify the nodes' certificates with the CAs in this PEM `FILE`; implies --tls (default: "+
		"those of the system)")
	f.BoolVar(&o.webSocket, "websocket", false, "connect by WebSocket instead of plain TCP")
	f.BoolVar(&o.isSecure, "secure", false, "give the nodes that the tool starts a certificate and a key, and connect with TLS and tokens")
	f.DurationVar(&o.roundTrip, "round-trip", 0, "delay each step of connecting (TCP, TLS, WebSocket) by 0.5 to 1.5 times this `TIME`")
}

// createSecrets writes the files of --secure into dir, and makes the players use them. It returns the flags for nodes and generators.
func (o *accessOptions) createSecrets(dir string) (nodeArgs, generatorArgs []string, _ error) {
	ca, caPair, err := auth.NewCA(o.cluster, 2*certificateLifetime)
	if err != nil {
		return nil, nil, err
	}
	server, err := ca.IssueServer(certificateLifetime, "localhost", "127.0.0.1")
	if err != nil {
		return nil, nil, err
	}
	key, err := auth.NewKey(auth.EdDSA, "load")
	if err != nil {
		return nil, nil, err
	}

	o.caFile = filepath.Join(dir, "ca.pem")
	o.keyFile = filepath.Join(dir, "tokens.json")
	certFile := filepath.Join(dir, "players.pem")
	certKeyFile := filepath.Join(dir, "players.key")
	err = errors.Join(auth.WriteFile(o.caFile, caPair.Cert), auth.WriteKeys(o.keyFile, []*auth.Key{key}),
		auth.WriteFile(certFile, server.Cert), auth.WriteFile(certKeyFile, server.Key))

	nodeArgs = []string{"--tls-cert", certFile, "--tls-key", certKeyFile, "--auth", "jwt", "--auth-key-file", o.keyFile}
	return nodeArgs, []string{"--ca", o.caFile, "--auth-key-file", o.keyFile}, err
}

// applyToLoad adds the options to the load.
func (o *accessOptions) applyToLoad(l *crowd.Load, players int) error {
	l.RoundTrip = o.roundTrip
	l.WebSocket = o.webSocket
	if o.tls || o.caFile != "" {
		l.TLS = &tls.Config{}
	}

	if o.caFile != "" {
		roots, err := auth.LoadRoots(o.caFile, nil)
		if err != nil {
			return fmt.Errorf("--ca: %w", err)
		}
		l.TLS.RootCAs = roots.Pool()
	}

	switch {
	case o.keyFile != "" && o.tokenFile != "":
		return errors.New("--auth-key-file and --token-file are mutually exclusive")
	case o.keyFile != "":
		return o.useMintedTokens(l)
	case o.tokenFile != "":
		return o.useTokensFromFile(l, players)
	}
	return nil
}

// acceptAnyName makes config verify the chain of a certificate, but not its name. It is for addresses that Docker has reported: they
// identify the cluster, and a public certificate is never for them.
func acceptAnyName(config *tls.Config) {
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(state tls.ConnectionState) error {
		options := x509.VerifyOptions{Roots: config.RootCAs, Intermediates: x509.NewCertPool()}
		for _, c := range state.PeerCertificates[1:] {
			options.Intermediates.AddCert(c)
		}

		if _, err := state.PeerCertificates[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		return nil
	}
}

// useMintedTokens makes a token whenever a player needs one.
func (o *accessOptions) useMintedTokens(l *crowd.Load) error {
	keys, err := auth.ReadKeys(o.keyFile)
	if err != nil {
		return fmt.Errorf("--auth-key-file: %w", err)
	}

	i := slices.IndexFunc(keys, (*auth.Key).CanSign)
	if i < 0 {
		return fmt.Errorf("--auth-key-file: %s has no signing key; a public key can only verify tokens", o.keyFile)
	}

	l.Identify = func(_ int, name, role string) (string, string) {
		now := time.Now()
		token, _ := auth.Mint(keys[i], o.cluster, auth.Claims{Player: name, Role: role}, now, now.Add(tokenLifetime)) // the key can sign
		return name, token
	}
	return nil
}

// useTokensFromFile takes the tokens from a file. A token contains the player's name.
func (o *accessOptions) useTokensFromFile(l *crowd.Load, players int) error {
	text, err := os.ReadFile(o.tokenFile)
	if err != nil {
		return fmt.Errorf("--token-file: %w", err)
	}

	tokens := strings.Fields(string(text))
	if len(tokens) < players {
		return fmt.Errorf("--token-file: %s has %d tokens for %d players: want one token for each player", o.tokenFile, len(tokens), players)
	}

	names := make([]string, len(tokens))
	for i, token := range tokens {
		if names[i], err = auth.PlayerNamedIn(token); err != nil {
			return fmt.Errorf("--token-file: line %d of %s: %w", i+1, o.tokenFile, err)
		}
	}

	l.Identify = func(number int, name, _ string) (string, string) {
		if number >= len(tokens) {
			return name, ""
		}
		return names[number], tokens[number]
	}
	return nil
}
