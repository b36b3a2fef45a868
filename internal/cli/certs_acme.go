package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/auth"
	"gamed/internal/base/limit"
	"gamed/internal/base/logging"
	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
	"gamed/internal/node/secrets/acme"
)

const (
	// acmeFile is the name under which gamed certs acme publishes the key and the chain.
	acmeFile = "current.pem"

	maxChallengeConns = 1024
	challengeTimeout  = 5 * time.Second

	acmeAdvice = "The name must resolve to this machine, and its port 443 must lead to the proxy (GAMED_BIND, GAMED_PORT=443), " +
		"without another proxy that terminates TLS. To retry at once: docker compose restart acme"
)

func newCertsACME(e *Env) *cobra.Command {
	cmd := &cobra.Command{Use: "acme DIR", Short: "Get and renew a public certificate for the cluster of compose.yaml",
		Args: cmdkit.ArgsFromUsage,
		Long: `Keeps running, gets a certificate for --domain by ACME, and renews it after two thirds of its lifetime. You agree to the
terms of the certificate authority. The profile acme of compose.yaml runs this command; a single node has --domain instead.

The authority connects to port 443 of the name, and a proxy must pass handshakes with the ALPN protocol acme-tls/1 on to --listen.
DIR/current.pem gets the key and the chain, and gamed init gives them to the nodes. A restart orders no new certificate.
gamed node health fails while there is no certificate, or its renewal is overdue.`,
		Example: `  gamed certs acme /data --domain play.example.com`}

	domain := cmd.Flags().String("domain", "", "`NAME` under which players reach the cluster")
	directory := cmd.Flags().String("acme-directory", "", "`URL` of the certificate authority (default: that of Let's Encrypt)")
	listen := cmd.Flags().String("listen", "0.0.0.0:7300", "`HOST:PORT` for the authority's challenge")
	healthAddr := cmd.Flags().String("admin", "127.0.0.1:7303", "`HOST:PORT` for gamed node health")
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		if *domain == "" {
			return cmdkit.UsageError(errors.New("a name is required: use --domain NAME, or with Compose set GAMED_DOMAIN in .env"))
		}

		options := acme.Options{Domain: *domain, DirectoryURL: cmp.Or(*directory, config.Default().ACMEDirectory), Dir: args[0],
			Advice: acmeAdvice, Log: slog.New(slog.NewTextHandler(e.Stderr, nil))}
		if err := cmp.Or(config.CheckDomainName(options.Domain), config.CheckACMEDirectory(options.DirectoryURL)); err != nil {
			return cmdkit.UsageError(err)
		}
		manager, err := acme.New(options)
		if err != nil {
			return cmdkit.UsageError(err)
		}

		service := acmeService{manager: manager, domain: *domain, file: filepath.Join(args[0], acmeFile), log: options.Log}
		return service.run(ctx, *listen, *healthAddr)
	})
	return cmd
}

// acmeService publishes the certificates of a manager in a file.
type acmeService struct {
	manager *acme.Manager
	domain  string
	file    string
	log     *slog.Logger
}

func (s acmeService) run(ctx context.Context, challengeAddr, healthAddr string) error {
	l, err := net.Listen("tcp", challengeAddr)
	if err != nil {
		return cmdkit.UsageError(fmt.Errorf("--listen: %w", err))
	}

	rare := &logging.Throttle{To: s.log}
	challenges := serveChallenges(l, maxChallengeConns, s.manager.ChallengeConfig(), rare)
	defer challenges.Close()

	stop, err := serveReadiness(healthAddr, s.findTrouble)
	if err != nil {
		return cmdkit.UsageError(fmt.Errorf("--admin: %w", err))
	}
	defer stop()

	var ordering sync.WaitGroup
	defer ordering.Wait()
	ordering.Go(func() { s.manager.Run(ctx) })

	for range wait.Ticks(ctx, time.Second) {
		if err := s.publish(); err != nil {
			rare.Warn("publish", "cannot write the certificate. Check the free disk space", "file", s.file, "err", err)
		}
	}
	return nil
}

// serveChallenges accepts handshakes until the server is closed. Beyond maxConns it closes the oldest connection, so a client that stalls
// its own cannot keep the certificate authority out. All come from the proxy, so an address has no lower limit.
func serveChallenges(l net.Listener, maxConns int, settings *tls.Config, rare *logging.Throttle) *http.Server {
	slots := limit.NewSlots(maxConns, maxConns)
	var reported uint64 // only the goroutine that accepts uses it

	// The challenge is the handshake itself. Package http limits its time, and then closes the connection, whose protocol it does not know.
	server := &http.Server{ReadHeaderTimeout: challengeTimeout, ErrorLog: log.New(io.Discard, "", 0)}
	server.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		if closed := slots.EvictedCount(); closed > reported {
			reported = closed
			rare.Warn("flood", "the challenge port is full, and closes its oldest connections. If orders fail, block the client in the firewall",
				"limit", maxConns, "closed", closed)
		}
		return ctx
	}

	go func() { _ = server.Serve(tls.NewListener(slots.Listener(l), settings)) }()
	return server
}

func (s acmeService) publish() error {
	keyAndChain := s.manager.KeyAndChain()
	if keyAndChain == nil {
		return nil
	}
	return replaceIfChanged(s.file, keyAndChain, 0o600)
}

// findTrouble judges the published file, because that is all that the nodes can get. A failed order is no trouble until the renewal is
// overdue.
func (s acmeService) findTrouble() (reasons []string) {
	b, err := readBundle(s.file, nil)
	switch {
	case err != nil || b.checkUsable([]string{s.domain}) != nil:
		reasons = append(reasons, "there is no valid certificate for "+s.domain)
	case time.Now().After(auth.RenewalOverdue(b.chain[0])):
		reasons = append(reasons, "the certificate for "+s.domain+" was not renewed, and expires on "+b.chain[0].NotAfter.Format(time.DateOnly))
	default:
		return nil
	}

	if failure := s.manager.LastFailure(); failure != "" {
		return append(reasons, "the last order has failed: "+failure, acmeAdvice)
	}
	return append(reasons, "an order is in progress")
}
