// Package secrets loads the keys, certificates and tokens of a node from their files, and reloads them when the files change.
package secrets

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/base/logging"
	"gamed/internal/base/logging/metric"
	"gamed/internal/base/wait"
	"gamed/internal/config"
	"gamed/internal/listener"
	"gamed/internal/listener/routes"
	"gamed/internal/node/secrets/acme"
	"gamed/internal/part"
	"gamed/protocol"
)

// Set holds the keys, certificates and tokens of a node. They are read from files, and reloaded when a file changes or the operator asks
// for it. They never leave this process: no setting, log line, metric or response contains them.
type Set struct {
	Authenticate  func(token string) (listener.Identity, protocol.Code, error) // checks a player's token; nil: no authentication
	IdentifyAdmin func(token string) (admin.Bearer, bool)                      // finds the holder of an admin token; nil: there are none
	PlayersTLS    *tls.Config                                                  // nil: no TLS for players
	Mesh          func() *tls.Config                                           // returns the current settings; nil: no TLS in the mesh
	GossipKeys    auth.GossipKeys                                              // those that were read at the start

	// Set both before Watch or Reload is called.
	OnGossipKeys func(keys [][]byte) error // gives new gossip keys to the cluster
	OnRoots      func()                    // closes mesh links that the new CAs do not accept

	log              *slog.Logger
	tokens           *auth.Keyring // nil with --auth none, unless there are guests
	keysURL          string        // where a login service publishes its keys; "": there is none
	hasKeyFile       bool
	isOpen           bool // --auth none: the token of a guest gives only a name
	needsServiceKeys bool // only the tokens of a login service let a player in

	playersCertificate, meshCertificate *auth.Certificate // nil: no TLS there
	meshRoots                           *auth.Roots
	domain                              *acme.Manager // nil without --domain

	displaced atomic.Pointer[x509.Certificate] // the players' certificate that one for other names has replaced; usually nil

	reads        *prometheus.CounterVec
	certificates []certificate // only Load appends to certificates and to files

	mu    sync.Mutex // serializes reloads; guards the stamps in files
	files []*secretFile
}

// secretFile is a secret in one or more files that can be reloaded.
type secretFile struct {
	name       string
	paths      []string
	read       func() error // after an error the old secret stays in use
	stamp      string       // size and modification time of the files at the last reload
	isRejected atomic.Bool  // the last reload failed
}

const meshCertificateName = "mesh_certificate"

// PollInterval is how often the node checks whether a file has changed.
const PollInterval = 5 * time.Second

// Load reads the files that the configuration names. It rejects a mesh certificate that is not for this node's name.
func Load(cfg *config.Config, log *slog.Logger, reg prometheus.Registerer) (*Set, error) {
	s := &Set{log: log}
	group := metric.Of(reg, "node")
	s.reads = group.Counters("secret_reads_total",
		"Reloads of keys, certificates and tokens while the node ran, by secret and result.",
		"what", "result")

	for _, secret := range []struct {
		key    string
		wanted bool
		load   func(*config.Config) error
	}{
		{"auth-key-file", cfg.Auth == "jwt", s.loadAuthKeys},
		{"guests", cfg.Guests, s.prepareGuestTokens},
		{"tls-cert", cfg.TLSCert != "", s.loadPlayerPortTLS},
		{"domain", cfg.Domain != "", s.loadDomainTLS},
		{"mesh-cert", cfg.MeshCA != "", s.loadMeshTLS},
		{"gossip-key-file", cfg.GossipKeyFile != "", s.loadGossipKeys},
		{"admin-token-file", cfg.AdminTokenFile != "", s.loadAdminTokens},
	} {
		if !secret.wanted {
			continue
		}
		if err := secret.load(cfg); err != nil {
			return nil, fmt.Errorf("--%s: %w", secret.key, err)
		}
	}

	if s.tokens != nil {
		s.Authenticate = s.checkPlayerToken
	}
	return s, reg.Register(metric.Collector(s.collectMetrics, certificateEnd, certificateOverdue, secretUnusable))
}

// registerReloadOnChange remembers a secret, so that reload is called again when one of the files changes.
func (s *Set) registerReloadOnChange(name string, reload func() error, paths ...string) {
	for _, result := range []string{"good", "bad"} {
		s.reads.WithLabelValues(name, result)
	}
	s.files = append(s.files, &secretFile{name: name, paths: paths, read: reload, stamp: stampOf(paths)})
}

// registerCertificateReload is registerReloadOnChange for a certificate, whose expiry is monitored too.
func (s *Set) registerCertificateReload(name string, reload func() error, expiry func() auth.Expiry, paths ...string) {
	s.certificates = append(s.certificates, certificate{name: name, expiry: expiry})
	s.registerReloadOnChange(name, reload, paths...)
}

func (s *Set) loadAuthKeys(cfg *config.Config) (err error) {
	s.keysURL = cfg.AuthJWKSURL
	s.hasKeyFile = cfg.AuthKeyFile != "" || cfg.GuestKeyFile != ""
	s.needsServiceKeys = !s.hasKeyFile && !cfg.HasTokenCheck
	s.tokens, err = auth.LoadKeyring(auth.Trust{
		Cluster: cfg.Cluster, KeyFile: cfg.AuthKeyFile, KeysURL: cfg.AuthJWKSURL, Issuer: cfg.AuthIssuer, Audience: cfg.AuthAudience,
		GuestKeyFile: cfg.GuestKeyFile, GuestTTL: cfg.GuestTTL, Roles: cfg.AuthRoles, Claims: cfg.AuthClaims,
		AudienceClaim: cfg.AuthAppClaim,
		Ignored: func(reason error) {
			s.log.Info("a key of another kind in the key file is not used", "file", cfg.AuthKeyFile, "err", reason)
		},
	})
	if err == nil && s.hasKeyFile {
		s.registerReloadOnChange("auth_keys", s.tokens.Reload, cfg.AuthKeyFile, cfg.GuestKeyFile)
	}
	return err
}

// prepareGuestTokens makes sure that the node can issue tokens for guests.
func (s *Set) prepareGuestTokens(cfg *config.Config) error {
	if s.tokens == nil {
		s.tokens = auth.OpenKeyring(cfg.Cluster)
		s.isOpen = true
	}
	_, err := s.NewGuest()
	return err
}

// NewGuest returns a new guest's name and token. It needs --guests.
func (s *Set) NewGuest() (routes.Guest, error) {
	player, token, err := s.tokens.NewGuest()
	return routes.Guest{Player: player, Token: token}, err
}

// RenewGuest returns a new token for a guest whose token is still valid. It needs --guests.
func (s *Set) RenewGuest(old string) (routes.Guest, protocol.Code, error) {
	player, token, code, err := s.tokens.RenewGuest(old)
	return routes.Guest{Player: player, Token: token}, code, err
}

// pollLoginServiceKeys fetches the keys of the login service until ctx is done.
func (s *Set) pollLoginServiceKeys(ctx context.Context) {
	good := s.reads.WithLabelValues("auth_jwks", "good")
	bad := s.reads.WithLabelValues("auth_jwks", "bad")
	rare := logging.Throttle{To: s.log}
	s.tokens.PollServiceKeys(ctx, func(err error) {
		if err == nil {
			good.Inc()
			return
		}
		bad.Inc()
		rare.Warn("jwks", "cannot fetch the keys of the login service; the old keys stay in use. Check --auth-jwks-url",
			"err", config.Redact(err.Error(), s.keysURL))
	})
}

func (s *Set) loadPlayerPortTLS(cfg *config.Config) error {
	c, err := auth.LoadCertificate(cfg.TLSCert, cfg.TLSKey, "")
	if err == nil {
		s.playersCertificate = c
		s.PlayersTLS = c.ServerConfig()
		s.registerCertificateReload(playersCertificateName, s.reloadPlayersCertificate, c.Expiry, cfg.TLSCert, cfg.TLSKey)
	}
	return err
}

func (s *Set) loadDomainTLS(cfg *config.Config) (err error) {
	dir := filepath.Join(cfg.DataDir, "acme")
	s.domain, err = acme.New(acme.Options{Domain: cfg.Domain, DirectoryURL: cfg.ACMEDirectory, Dir: dir, Advice: DomainAdvice, Log: s.log})
	if err == nil {
		s.PlayersTLS = s.domain.ServerConfig()
	}
	return err
}

func (s *Set) loadMeshTLS(cfg *config.Config) error {
	c, err := auth.LoadCertificate(cfg.MeshCert, cfg.MeshKey, cfg.Node)
	if err != nil {
		return err
	}

	roots, err := auth.LoadRoots(cfg.MeshCA, c)
	if err != nil {
		return err
	}

	s.meshCertificate = c
	s.meshRoots = roots
	s.Mesh = func() *tls.Config { return c.MutualConfig(roots) }

	// The certificate is reloaded before the CA file, because a new CA file is rejected unless it verifies the certificate in use.
	s.registerCertificateReload(meshCertificateName, c.Reload, c.Expiry, cfg.MeshCert, cfg.MeshKey)
	s.registerCertificateReload("mesh_ca", func() error {
		err := roots.Reload()
		if err == nil {
			s.OnRoots()
		}
		return err
	}, roots.Expiry, cfg.MeshCA)
	return nil
}

// loadGossipKeys reads the gossip keys. When the file changes, the cluster gets the new keys while it runs.
func (s *Set) loadGossipKeys(cfg *config.Config) (err error) {
	s.GossipKeys, err = auth.ReadGossipKeys(cfg.GossipKeyFile)
	s.registerReloadOnChange("gossip_keys", func() error {
		keys, err := auth.ReadGossipKeys(cfg.GossipKeyFile)
		if err == nil {
			err = s.OnGossipKeys(keys)
		}
		return err
	}, cfg.GossipKeyFile)
	return err
}

func (s *Set) loadAdminTokens(cfg *config.Config) error {
	var operators atomic.Pointer[[]auth.Operator]
	s.IdentifyAdmin = func(token string) (admin.Bearer, bool) {
		o, ok := auth.FindOperator(*operators.Load(), token)
		return admin.Bearer{Name: o.Name, Role: admin.Role(o.Role)}, ok
	}
	read := func() error {
		text, err := auth.ReadFile(cfg.AdminTokenFile)
		if err != nil {
			return err
		}
		all, err := auth.ParseOperators(string(text))
		if err == nil {
			operators.Store(&all)
		}
		return err
	}

	s.registerReloadOnChange("admin_tokens", read, cfg.AdminTokenFile)
	return read()
}

// reloadFiles reloads secrets: all of them, or only those whose files have changed. An invalid file changes nothing; the error names it.
//
// A rejected file is retried each time, because another file may have been the cause: a new CA needs the node's new certificate.
func (s *Set) reloadFiles(includeUnchanged bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	var errs []error
	for _, f := range s.files {
		stamp := stampOf(f.paths)
		isDue := stamp != f.stamp || includeUnchanged
		if !isDue && !f.isRejected.Load() {
			continue
		}

		f.stamp = stamp
		err := f.read()
		f.isRejected.Store(err != nil)
		if err != nil && isDue {
			s.reads.WithLabelValues(f.name, "bad").Inc()
			s.log.Error("reload failed, the previous version stays in use", "what", f.name, "err", err)
			errs = append(errs, fmt.Errorf("%s: %w", f.name, err))
		}
		if err != nil {
			continue
		}

		s.reads.WithLabelValues(f.name, "good").Inc()
		s.log.Info("reloaded", "what", f.name)
	}
	return errors.Join(errs...)
}

// Watch reloads changed files and the keys of the login service, and renews the certificate of --domain, until ctx is done.
func (s *Set) Watch(ctx context.Context) {
	var following sync.WaitGroup
	defer following.Wait()
	if s.domain != nil {
		following.Go(func() { s.domain.Run(ctx) })
	}
	if s.keysURL != "" {
		following.Go(func() { s.pollLoginServiceKeys(ctx) })
	}

	if len(s.files) == 0 {
		return
	}
	for range wait.Ticks(ctx, PollInterval) {
		_ = s.reloadFiles(false) // the error has been logged and counted
	}
}

// stampOf returns a text that changes when one of the files changes. It follows symbolic links, because Kubernetes replaces secrets by
// changing a link.
func stampOf(paths []string) string {
	var b strings.Builder
	for _, p := range paths {
		if info, err := os.Stat(p); err == nil {
			fmt.Fprintf(&b, "%d %d;", info.ModTime().UnixNano(), info.Size())
		} else {
			b.WriteString("gone;")
		}
	}
	return b.String()
}

// AcceptsOwnTokens reports whether players can log in with a token of the command gamed token.
func (s *Set) AcceptsOwnTokens() bool {
	return !s.isOpen && s.tokens != nil && s.tokens.AcceptsOwnTokens()
}

func (s *Set) checkPlayerToken(token string) (listener.Identity, protocol.Code, error) {
	c, code, err := s.tokens.Check(token)
	if s.isOpen {
		return listener.Identity{Player: c.Player, Role: part.AnyRole}, code, err
	}

	if c.MaxPrize != nil && c.Role != part.GuestRole {
		c.Role = part.LimitRole(c.Role, *c.MaxPrize)
	}
	return listener.Identity{Player: c.Player, Role: c.Role, Topics: c.Topics, IsGuest: c.IsGuest, IssuedAt: c.IssuedAt,
		ExpiresAt: c.ExpiresAt, Claims: c.Listed}, code, err
}

// Reload reads keys, certificates and tokens again. If a file is invalid, the old secret stays in use, and the error names it.
func (s *Set) Reload() error { return s.reloadFiles(true) }
