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
	log     *slog.Logger
	tokens  *auth.Keyring      // nil with --auth none, unless there are guests
	keysURL string             // where a login service publishes its keys; "": there is none
	players *auth.Certificate  // nil: no TLS for players
	mesh    func() *tls.Config // nil: no TLS in the mesh
	gossip  auth.GossipKeys    // the keys that were read at the start

	operators    atomic.Pointer[[]auth.Operator]        // nil: the admin port needs no tokens
	gossipChange atomic.Pointer[func(k [][]byte) error] // gives new gossip keys to the cluster; nil until the cluster exists
	rootsChange  atomic.Pointer[func()]                 // ends mesh links that the new CAs do not accept; nil until the cluster exists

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
	return s, nil
}

// keep remembers a secret, so that read is called again when one of the files changes.
func (s *Set) keep(what string, read func() error, paths ...string) {
	for _, result := range []string{"good", "bad"} {
		s.reads.WithLabelValues(what, result)
	}
	s.files = append(s.files, &secretFile{what: what, paths: paths, read: read, stamp: stampOf(paths)})
}

// lasting is a certificate, or a set of them, that expires.
type lasting interface {
	Reload() error
	NotAfter() time.Time
}

// keepCertificate is keep for a certificate. It also updates the metric that shows when the certificate expires.
func (s *Set) keepCertificate(what string, c lasting, paths ...string) {
	until := s.until.WithLabelValues(what)
	until.Set(float64(c.NotAfter().Unix()))
	s.keep(what, func() error {
		err := c.Reload()
		until.Set(float64(c.NotAfter().Unix()))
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
	good, bad := s.reads.WithLabelValues("auth_jwks", "good"), s.reads.WithLabelValues("auth_jwks", "bad")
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

func (s *Set) loadPlayers(cfg *config.Config) (err error) {
	if s.players, err = auth.LoadCertificate(cfg.TLSCert, cfg.TLSKey, ""); err == nil {
		s.keepCertificate("players_certificate", s.players, cfg.TLSCert, cfg.TLSKey)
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
	s.mesh = func() *tls.Config { return c.Mutual(roots) }
	s.keepCertificate("mesh_certificate", c, cfg.MeshCert, cfg.MeshKey) // first: a new CA file must accept the new certificate
	s.keepCertificate("mesh_ca", meshRoots{roots, s}, cfg.MeshCA)
	return nil
}

// meshRoots are the CAs of the mesh. After a change, existing links are checked again.
type meshRoots struct {
	*auth.Roots
	set *Set
}

// Reload reads the CAs again and ends the links whose certificates they do not accept.
func (m meshRoots) Reload() error {
	err := m.Roots.Reload()
	if changed := m.set.rootsChange.Load(); err == nil && changed != nil {
		(*changed)()
	}
	return err
}

// loadGossip reads the gossip keys. When the file changes, the cluster gets the new keys while it runs.
func (s *Set) loadGossip(cfg *config.Config) (err error) {
	s.gossip, err = auth.ReadGossipKeys(cfg.GossipKeyFile)
	s.keep("gossip_keys", func() error {
		keys, err := auth.ReadGossipKeys(cfg.GossipKeyFile)
		if change := s.gossipChange.Load(); err == nil && change != nil {
			err = (*change)(keys)
		}
		return err
	}, cfg.GossipKeyFile)
	return err
}

func (s *Set) loadOperators(cfg *config.Config) error {
	read := func() error {
		text, err := auth.ReadText(cfg.AdminTokenFile)
		if err != nil {
			return err
		}
		all, err := auth.ParseOperators(text)
		if err == nil {
			s.operators.Store(&all)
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

// Authenticate returns the function with which the listener checks tokens; nil without authentication.
func (s *Set) Authenticate() func(token string) (listener.Identity, protocol.Code, error) {
	if s.tokens == nil {
		return nil
	}
	return func(token string) (listener.Identity, protocol.Code, error) {
		c, code, err := s.tokens.Check(token)
		return listener.Identity{Player: c.Player, Role: c.Role}, code, err
	}
}

// PlayersTLS returns the TLS configuration of the player port; nil without a certificate.
func (s *Set) PlayersTLS() *tls.Config {
	if s.players == nil {
		return nil
	}
	return s.players.Server()
}

// Who returns the function with which the admin port finds the holder of a token; nil without tokens.
func (s *Set) Who() func(token string) (admin.Bearer, bool) {
	if s.operators.Load() == nil {
		return nil
	}
	return func(token string) (admin.Bearer, bool) {
		o, ok := auth.WhoIs(*s.operators.Load(), token)
		if !ok {
			return admin.Bearer{}, false
		}
		role, err := admin.ParseRole(o.Role)
		return admin.Bearer{Name: o.Name, Role: role}, err == nil
	}
}

// Reload reads keys, certificates and tokens again. If a file is broken, the old secret stays in use, and the error names it.
func (s *Set) Reload() error { return s.reload(true) }

// Mesh returns a function that gives the present TLS settings of the mesh. It is nil when the mesh has no TLS.
func (s *Set) Mesh() func() *tls.Config { return s.mesh }

// GossipKeys returns the keys that were read at the start.
func (s *Set) GossipKeys() auth.GossipKeys { return s.gossip }

// OnChange sets the functions that are called when the gossip keys or the CAs of the mesh were read again.
func (s *Set) OnChange(gossip func(keys [][]byte) error, roots func()) {
	s.gossipChange.Store(&gossip)
	s.rootsChange.Store(&roots)
}
