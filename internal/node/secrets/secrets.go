// Package secrets reads the keys, certificates and tokens of a node from their files, and follows changes of these files.
package secrets

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/config"
	"gamed/internal/listener"
	"gamed/internal/logging"
	"gamed/internal/logging/metric"
	"gamed/internal/wait"
	"gamed/protocol"
)

// Set holds the keys, certificates and tokens of a node. They are read from files, and read again when a file changes or the operator
// asks for it. They never leave this process: no setting, log line, metric or answer contains them.
type Set struct {
	Authenticate func(token string) (listener.Identity, protocol.Code, error) // checks a player's token; nil: no authentication
	Who          func(token string) (admin.Bearer, bool)                      // finds the holder of an admin token; nil: there are none
	PlayersTLS   *tls.Config                                                  // nil: no TLS for players
	Mesh         func() *tls.Config                                           // gives the present settings; nil: no TLS in the mesh
	GossipKeys   auth.GossipKeys                                              // those that were read at the start

	// Set both before Watch or Reload is called.
	OnGossipKeys func(keys [][]byte) error // gives new gossip keys to the cluster
	OnRoots      func()                    // ends mesh links that the new CAs do not accept

	log     *slog.Logger
	tokens  *auth.Keyring // nil with --auth none, unless there are guests
	keysURL string        // where a login service publishes its keys; "": there is none

	reads *prometheus.CounterVec
	until *prometheus.GaugeVec

	mu    sync.Mutex // held during a reading, so that there is one at a time; guards the stamps in files
	files []*secretFile
}

// secretFile is a secret in one or more files that can be read again.
type secretFile struct {
	what  string
	paths []string
	read  func() error // after an error the old secret stays in use
	stamp string       // size and time of the files at the last reading
}

// secretsEvery is how often the node checks whether a file has changed.
const secretsEvery = 5 * time.Second

// Load reads the files that the configuration names. It refuses a mesh certificate that is not for this node's name.
func Load(cfg *config.Config, log *slog.Logger, reg prometheus.Registerer) (*Set, error) {
	s := &Set{log: log}
	group := metric.Of(reg, "node")
	s.reads = group.Counters("secret_reads_total",
		"Times that keys, certificates and tokens were read again while the node ran, by what they are and whether they were good.",
		"what", "result")
	s.until = group.Gauges("certificate_not_after_seconds", "When the certificate in use is over, in seconds since 1970.", "what")

	for _, part := range []struct {
		key    string
		wanted bool
		load   func(*config.Config) error
	}{
		{"auth-key-file", cfg.Auth == "jwt", s.loadTokens},
		{"guests", cfg.Guests, s.loadGuests},
		{"tls-cert", cfg.TLSCert != "", s.loadPlayers},
		{"mesh-cert", cfg.MeshCA != "", s.loadMesh},
		{"gossip-key-file", cfg.GossipKeyFile != "", s.loadGossip},
		{"admin-token-file", cfg.AdminTokenFile != "", s.loadOperators},
	} {
		if !part.wanted {
			continue
		}
		if err := part.load(cfg); err != nil {
			return nil, fmt.Errorf("--%s: %w", part.key, err)
		}
	}

	if s.tokens != nil {
		s.Authenticate = s.checkToken
	}
	return s, nil
}

// keep remembers a secret, so that read is called again when one of the files changes.
func (s *Set) keep(what string, read func() error, paths ...string) {
	for _, result := range []string{"good", "bad"} {
		s.reads.WithLabelValues(what, result)
	}
	s.files = append(s.files, &secretFile{what: what, paths: paths, read: read, stamp: stampOf(paths)})
}

// keepCertificate is keep for a certificate. It also updates the metric that shows when the certificate expires.
func (s *Set) keepCertificate(what string, read func() error, notAfter func() time.Time, paths ...string) {
	until := s.until.WithLabelValues(what)
	until.Set(float64(notAfter().Unix()))
	s.keep(what, func() error {
		err := read()
		until.Set(float64(notAfter().Unix()))
		return err
	}, paths...)
}

func (s *Set) loadTokens(cfg *config.Config) (err error) {
	s.keysURL = cfg.AuthJWKSURL
	s.tokens, err = auth.LoadKeyring(auth.Trust{
		Cluster: cfg.Cluster, KeyFile: cfg.AuthKeyFile, KeysURL: cfg.AuthJWKSURL, Issuer: cfg.AuthIssuer, Audience: cfg.AuthAudience,
		Ignored: func(why error) {
			s.log.Info("a key of another kind in the key file is not used", "file", cfg.AuthKeyFile, "err", why)
		},
	})
	if err == nil && cfg.AuthKeyFile != "" {
		s.keep("auth_keys", s.tokens.Reload, cfg.AuthKeyFile)
	}
	return err
}

// loadGuests makes sure that the node can make tokens for guests.
func (s *Set) loadGuests(cfg *config.Config) error {
	if s.tokens == nil {
		s.tokens = auth.OpenKeyring(cfg.Cluster)
	}
	_, err := s.NewGuest()
	return err
}

// NewGuest returns a new guest's name and token. It needs --guests.
func (s *Set) NewGuest() (listener.Guest, error) {
	player, token, err := s.tokens.NewGuest()
	return listener.Guest{Player: player, Token: token}, err
}

// followService fetches the keys of the login service until ctx ends.
func (s *Set) followService(ctx context.Context) {
	good := s.reads.WithLabelValues("auth_jwks", "good")
	bad := s.reads.WithLabelValues("auth_jwks", "bad")
	rare := logging.Rare{To: s.log}
	s.tokens.Follow(ctx, func(err error) {
		if err == nil {
			good.Inc()
			return
		}
		bad.Inc()
		rare.Warn("jwks", "cannot fetch the keys of the login service; the old keys stay in use. Check --auth-jwks-url", "err", err)
	})
}

// Findings returns what gamed check has to say about the secrets.
func (s *Set) Findings() []admin.Finding {
	if s.tokens == nil || s.tokens.ServiceError() == nil {
		return nil
	}
	return []admin.Finding{{Level: admin.Warning, Text: "cannot fetch the keys of the login service",
		Todo: "Check --auth-jwks-url and the service; the node's log has the error. Tokens with a new key are refused meanwhile."}}
}

func (s *Set) loadPlayers(cfg *config.Config) error {
	c, err := auth.LoadCertificate(cfg.TLSCert, cfg.TLSKey, "")
	if err == nil {
		s.PlayersTLS = c.Server()
		s.keepCertificate("players_certificate", c.Reload, c.NotAfter, cfg.TLSCert, cfg.TLSKey)
	}
	return err
}

func (s *Set) loadMesh(cfg *config.Config) error {
	c, err := auth.LoadCertificate(cfg.MeshCert, cfg.MeshKey, cfg.Node)
	if err != nil {
		return err
	}

	roots, err := auth.LoadRoots(cfg.MeshCA, c)
	if err != nil {
		return err
	}
	s.Mesh = func() *tls.Config { return c.Mutual(roots) }

	// This comes first: a new CA file must accept the new certificate.
	s.keepCertificate("mesh_certificate", c.Reload, c.NotAfter, cfg.MeshCert, cfg.MeshKey)
	s.keepCertificate("mesh_ca", func() error {
		err := roots.Reload()
		if err == nil {
			s.OnRoots()
		}
		return err
	}, roots.NotAfter, cfg.MeshCA)
	return nil
}

// loadGossip reads the gossip keys. When the file changes, the cluster gets the new keys while it runs.
func (s *Set) loadGossip(cfg *config.Config) (err error) {
	s.GossipKeys, err = auth.ReadGossipKeys(cfg.GossipKeyFile)
	s.keep("gossip_keys", func() error {
		keys, err := auth.ReadGossipKeys(cfg.GossipKeyFile)
		if err == nil {
			err = s.OnGossipKeys(keys)
		}
		return err
	}, cfg.GossipKeyFile)
	return err
}

func (s *Set) loadOperators(cfg *config.Config) error {
	var operators atomic.Pointer[[]auth.Operator]
	s.Who = func(token string) (admin.Bearer, bool) {
		o, ok := auth.WhoIs(*operators.Load(), token)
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

	s.keep("admin_tokens", read, cfg.AdminTokenFile)
	return read()
}

// reload reads secrets again: all of them, or only those whose files have changed. A broken file changes nothing; the error names it.
func (s *Set) reload(all bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	var errs []error
	for _, f := range s.files {
		stamp := stampOf(f.paths)
		if stamp == f.stamp && !all {
			continue
		}
		f.stamp = stamp
		if err := f.read(); err != nil {
			s.reads.WithLabelValues(f.what, "bad").Inc()
			s.log.Error("not read again, what was in force stays", "what", f.what, "err", err)
			errs = append(errs, fmt.Errorf("%s: %w", f.what, err))
			continue
		}
		s.reads.WithLabelValues(f.what, "good").Inc()
		s.log.Info("read again", "what", f.what)
	}
	return errors.Join(errs...)
}

// Watch reads changed files and the keys of the login service until ctx ends.
func (s *Set) Watch(ctx context.Context) {
	if s.keysURL != "" {
		var following sync.WaitGroup
		defer following.Wait()
		following.Go(func() { s.followService(ctx) })
	}

	if len(s.files) == 0 {
		return
	}
	for range wait.Ticks(ctx, secretsEvery) {
		_ = s.reload(false) // the error has been logged and counted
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

func (s *Set) checkToken(token string) (listener.Identity, protocol.Code, error) {
	c, code, err := s.tokens.Check(token)
	return listener.Identity{Player: c.Player, Role: c.Role}, code, err
}

// Reload reads keys, certificates and tokens again. If a file is broken, the old secret stays in use, and the error names it.
func (s *Set) Reload() error { return s.reload(true) }
