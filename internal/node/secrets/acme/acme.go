// Package acme obtains the certificate of a domain from a certificate authority (CA) such as Let's Encrypt, and renews it (RFC 8555).
//
// The CA validates the domain by a TLS handshake with the player port (TLS-ALPN-01). No handshake ever waits for the CA: it would hold one
// of the listener's few handshake slots, which the CA's own handshake needs.
package acme

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"gamed/internal/auth"
	"gamed/internal/base/retry"
	"gamed/internal/base/wait"
	"gamed/internal/config"
	"gamed/internal/config/textfile"
)

const (
	orderTimeout = 3 * time.Minute

	// Retries use exponential backoff with a factor of four. Let's Encrypt allows five failures in an hour.
	firstRetryPause = 15 * time.Second
	maxRetryPause   = time.Hour
)

// Options configures a Manager.
type Options struct {
	Domain       string
	DirectoryURL string // the CA's ACME directory
	Dir          string // stores the account's key and the certificate
	Advice       string // what to check when an order fails
	Log          *slog.Logger
}

// Manager obtains and renews the certificate of one domain. Its methods may be called from any goroutine.
type Manager struct {
	opt         Options
	certificate atomic.Pointer[certificate] // nil until there is one
	lastFailure atomic.Value                // a string; "" after a success
	solver      alpnSolver
}

type certificate struct {
	tls.Certificate

	keyAndChain []byte // the same in PEM form
}

func parseCertificate(keyAndChain []byte) (*certificate, error) {
	parsed, err := tls.X509KeyPair(keyAndChain, keyAndChain)
	return &certificate{Certificate: parsed, keyAndChain: keyAndChain}, err
}

// New loads the certificate cached by an earlier run, if there is one. It fails if the directory cannot be created.
func New(opt Options) (*Manager, error) {
	authority := sha256.Sum256([]byte(opt.DirectoryURL))
	opt.Dir = filepath.Join(opt.Dir, fmt.Sprintf("%x", authority[:6])) // per CA: a staging certificate must not serve production
	m := &Manager{opt: opt}

	stored, err := m.readStored()
	if err == nil {
		m.certificate.Store(stored)
	} else if !errors.Is(err, fs.ErrNotExist) {
		opt.Log.Warn("the stored certificate cannot be read, so a new one is ordered", "file", m.certificatePath(), "err", err)
	}
	return m, os.MkdirAll(opt.Dir, 0o700)
}

func (m *Manager) readStored() (*certificate, error) {
	text, err := os.ReadFile(m.certificatePath())
	if err != nil {
		return nil, err
	}
	return parseCertificate(text)
}

func (m *Manager) certificatePath() string { return filepath.Join(m.opt.Dir, m.opt.Domain+".pem") }

// HasCertificate reports whether there is a certificate that has not expired.
func (m *Manager) HasCertificate() bool {
	c := m.certificate.Load()
	return c != nil && time.Now().Before(c.Leaf.NotAfter)
}

// KeyAndChain returns the newest certificate with its key and its chain in PEM form, or nil. The caller must not change it.
func (m *Manager) KeyAndChain() []byte {
	if c := m.certificate.Load(); c != nil {
		return c.keyAndChain
	}
	return nil
}

// LastFailure returns why the last order has failed, or "" if it has not.
func (m *Manager) LastFailure() string {
	reason, _ := m.lastFailure.Load().(string) // nil before the first order
	return reason
}

// ChallengeConfig returns the settings for a port that completes only the CA's handshakes.
func (m *Manager) ChallengeConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: m.solver.selectConfig}
}

// ServerConfig returns the settings for the player port.
func (m *Manager) ServerConfig() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: m.solver.selectConfig,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			if c := m.certificate.Load(); c != nil {
				return &c.Certificate, nil
			}
			return nil, errors.New("the node has no certificate for --domain yet")
		},
	}
}

// Run orders a certificate whenever one is due, until ctx is done. After a failure the old one stays in use.
func (m *Manager) Run(ctx context.Context) {
	retryPause := firstRetryPause
	for ctx.Err() == nil {
		if left := m.timeUntilRenewal(); left > 0 {
			wait.Sleep(ctx, min(left, time.Minute)) // a timer stands still while a laptop sleeps
			continue
		}

		failure := ""
		if err := m.orderCertificate(ctx); err != nil && ctx.Err() == nil {
			failure = config.Redact(err.Error(), m.opt.DirectoryURL)
			m.opt.Log.Error("cannot get a certificate. "+m.opt.Advice, "domain", m.opt.Domain, "retry_in", retryPause, "err", failure)
		}
		m.lastFailure.Store(failure)

		if m.timeUntilRenewal() > 0 {
			retryPause = firstRetryPause
			continue
		}
		wait.Sleep(ctx, retryPause) // also after a success: with a wrong clock each new certificate is due at once
		retryPause = retry.Backoff{Min: firstRetryPause, Max: maxRetryPause, Factor: 4}.Next(retryPause)
	}
}

// timeUntilRenewal leaves a third of the certificate's lifetime for retries.
func (m *Manager) timeUntilRenewal() time.Duration {
	c := m.certificate.Load()
	if c == nil {
		return 0
	}
	return time.Until(auth.RenewalDue(c.Leaf))
}

func (m *Manager) orderCertificate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()

	transport := &http.Transport{Proxy: http.ProxyFromEnvironment}
	defer transport.CloseIdleConnections()
	client := acmez.Client{
		Client:           &acme.Client{Directory: m.opt.DirectoryURL, UserAgent: "gamed", HTTPClient: &http.Client{Transport: transport}},
		ChallengeSolvers: map[string]acmez.Solver{acme.ChallengeTypeTLSALPN01: &m.solver},
	}

	accountKey, err := m.loadOrCreateAccountKey()
	if err != nil {
		return fmt.Errorf("the account's key in %s: %w", m.opt.Dir, err)
	}
	account, err := client.NewAccount(ctx, acme.Account{PrivateKey: accountKey, TermsOfServiceAgreed: true}) // finds an existing one too
	if err != nil {
		return err
	}

	key, keyPEM, err := generateKey()
	if err != nil {
		return err
	}
	chains, err := client.ObtainCertificateForSANs(ctx, account, key, []string{m.opt.Domain})
	if err != nil {
		return err
	} else if len(chains) == 0 {
		return errors.New("the ACME certificate authority has sent no certificate")
	}
	return m.installCertificate(slices.Concat(keyPEM, chains[0].ChainPEM))
}

// installCertificate stores the key and the chain in one file, so that a crash cannot separate them. It serves them even if the disk is
// full.
func (m *Manager) installCertificate(keyAndChain []byte) error {
	c, err := parseCertificate(keyAndChain)
	if err != nil {
		return err
	}

	err = writeSecret(m.certificatePath(), keyAndChain)
	m.certificate.Store(c)
	m.opt.Log.Info("got a certificate", "domain", m.opt.Domain, "not_after", c.Leaf.NotAfter)
	return err
}

func (m *Manager) loadOrCreateAccountKey() (*ecdsa.PrivateKey, error) {
	path := filepath.Join(m.opt.Dir, "account.key")
	stored, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if block, _ := pem.Decode(stored); block != nil {
		return x509.ParseECPrivateKey(block.Bytes)
	}

	key, keyPEM, err := generateKey()
	if err != nil {
		return nil, err
	}
	return key, writeSecret(path, keyPEM)
}

func generateKey() (key *ecdsa.PrivateKey, keyPEM []byte, err error) {
	key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalECPrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), err
}

func writeSecret(path string, content []byte) error {
	return textfile.Replace(path, func(f *os.File) error {
		_, err := f.Write(content)
		return err
	})
}

// alpnSolver responds to the CA's TLS-ALPN-01 challenge.
type alpnSolver struct {
	config atomic.Pointer[tls.Config] // nil between challenges
}

// Present implements acmez.Solver.
func (s *alpnSolver) Present(_ context.Context, challenge acme.Challenge) error {
	c, err := acmez.TLSALPN01ChallengeCert(challenge)
	if err != nil {
		return err
	}
	s.config.Store(&tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{*c},
		NextProtos: []string{acmez.ACMETLS1Protocol}})
	return nil
}

// CleanUp implements acmez.Solver.
func (s *alpnSolver) CleanUp(context.Context, acme.Challenge) error {
	s.config.Store(nil)
	return nil
}

// selectConfig returns nil for a player, who then gets the usual settings.
func (s *alpnSolver) selectConfig(hello *tls.ClientHelloInfo) (config *tls.Config, _ error) {
	if slices.Contains(hello.SupportedProtos, acmez.ACMETLS1Protocol) {
		config = s.config.Load()
	}
	return config, nil
}
