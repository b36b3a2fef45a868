package secrets

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/config"
	"gamed/internal/testkit"
)

func TestHealth_WarningFollowsLifetime(t *testing.T) {
	ca := []*issued{issue(t, nil, 400)}
	for _, tc := range []struct {
		age, left int // in days
		want      admin.Level
	}{
		{age: 4, left: 2, want: admin.Healthy}, {age: 5, left: 1, want: admin.Warning},
		{age: 33, left: 12, want: admin.Healthy}, {age: 34, left: 11, want: admin.Warning},
		{age: 334, left: 31, want: admin.Healthy}, {age: 336, left: 29, want: admin.Warning},
		{age: 7, left: -1, want: admin.Critical},
	} {
		s := load(t, ca, ca, []*issued{issueFor(t, ca[0], -tc.age, tc.left, "a")})
		got := admin.Healthy
		for _, f := range s.Findings() {
			got = f.Level
		}
		if got != tc.want || s.wouldAlert(t) != (tc.want != admin.Healthy) {
			t.Errorf("%+v: level = %v, alert = %t", tc, got, s.wouldAlert(t))
		}
	}
}

// issued is a certificate for the node "a", as a third-party CA might issue it. It can also sign others.
type issued struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

// issue returns a certificate that is valid for 500 days, up to lastDay from now. Without a signer it signs itself.
func issue(t *testing.T, signer *issued, lastDay int) *issued {
	t.Helper()
	return issueFor(t, signer, lastDay-500, lastDay, "a")
}

func issueFor(t *testing.T, signer *issued, firstDay, lastDay int, names ...string) *issued {
	t.Helper()
	public, key, err := ed25519.GenerateKey(nil)
	testkit.Must(t, err)

	template := &x509.Certificate{Subject: pkix.Name{CommonName: rand.Text()}, DNSNames: names, IsCA: true,
		BasicConstraintsValid: true, NotBefore: time.Now().AddDate(0, 0, firstDay), NotAfter: time.Now().AddDate(0, 0, lastDay)}
	if signer == nil {
		signer = &issued{template, key}
	}

	der, err := x509.CreateCertificate(rand.Reader, template, signer.cert, public, signer.key)
	testkit.Must(t, err)
	cert, err := x509.ParseCertificate(der)
	testkit.Must(t, err)
	return &issued{cert, key}
}

// writeChain writes certificates to FILE, and the first one's key to FILE.key.
func writeChain(t *testing.T, file string, chain ...*issued) {
	t.Helper()
	var text []byte
	for _, c := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.cert.Raw})...)
	}

	key, err := x509.MarshalPKCS8PrivateKey(chain[0].key)
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(file, text, 0o600))
	testkit.Must(t, os.WriteFile(file+".key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
}

type loaded struct {
	*Set
	cfg      *config.Config
	registry *prometheus.Registry
}

func load(t *testing.T, cas, mesh, players []*issued) loaded {
	t.Helper()
	dir := t.TempDir()
	cfg := &config.Config{Node: "a", MeshCA: filepath.Join(dir, "ca"), MeshCert: filepath.Join(dir, "mesh")}
	cfg.TLSCert = filepath.Join(dir, "tls")
	cfg.MeshKey = cfg.MeshCert + ".key"
	cfg.TLSKey = cfg.TLSCert + ".key"
	writeChain(t, cfg.MeshCA, cas...)
	writeChain(t, cfg.MeshCert, mesh...)
	writeChain(t, cfg.TLSCert, players...)

	registry := prometheus.NewRegistry()
	s, err := Load(cfg, slog.New(slog.DiscardHandler), registry)
	testkit.Must(t, err)
	s.OnRoots = func() {}
	return loaded{s, cfg, registry}
}

// wouldAlert reports whether the metrics meet the condition of CertificateEnds or SecretUnusable.
func (l loaded) wouldAlert(t *testing.T) (fires bool) {
	families, err := l.registry.Gather()
	testkit.Must(t, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			switch value := m.GetGauge().GetValue(); family.GetName() {
			case "gamed_node_certificate_renew_by_seconds":
				fires = fires || time.Now().After(time.Unix(int64(value), 0))
			case "gamed_node_secret_unusable":
				fires = fires || value == 1
			}
		}
	}
	return fires
}

func TestHealth_MonitorsAllCertificates(t *testing.T) {
	ca := issue(t, nil, 400)
	good := []*issued{issue(t, ca, 300)}
	endingCA := issue(t, nil, 10)
	endingIntermediate := issue(t, ca, 10)
	behindIntermediate := []*issued{issue(t, endingIntermediate, 300), endingIntermediate}

	for name, tc := range map[string]struct {
		cas, mesh, players []*issued
		finding            string
	}{
		"all good":                  {[]*issued{ca}, good, good, ""},
		"a CA that is not used":     {[]*issued{endingCA, ca}, good, good, ""},
		"its CA, beside a new one":  {[]*issued{endingCA, ca}, []*issued{issue(t, endingCA, 300)}, good, "its mesh ca expires"},
		"the mesh's intermediate":   {[]*issued{ca}, behindIntermediate, good, "its mesh certificate expires"},
		"the players' intermediate": {[]*issued{ca}, good, behindIntermediate, "its players certificate expires"},
		"signed by another CA":      {[]*issued{issue(t, nil, 400)}, good, good, "no new link"},
		"not valid yet":             {[]*issued{ca}, []*issued{issue(t, ca, 600)}, good, "no new link"},
	} {
		s := load(t, tc.cas, tc.mesh, tc.players)
		findings := s.Findings()
		isBad := tc.finding != ""
		if (len(findings) > 0) != isBad || !strings.Contains(fmt.Sprint(findings), tc.finding) || s.wouldAlert(t) != isBad {
			t.Errorf("%s: findings = %v, alert = %t, want %q and %t", name, findings, s.wouldAlert(t), tc.finding, isBad)
		}
	}
}

func TestHealth_NoLoginWithoutValidCertificate(t *testing.T) {
	ca := []*issued{issue(t, nil, 400)}
	for lastDay, reasons := range map[int]int{-1: 1, 1: 0, 501: 1} {
		if got := load(t, ca, ca, []*issued{issue(t, ca[0], lastDay)}).WhyNobodyCanLogIn(); len(got) != reasons {
			t.Errorf("expiry in %d days: WhyNobodyCanLogIn = %q, want %d reasons", lastDay, got, reasons)
		}
	}
}

// The new CA file arrives first and is rejected. It must be retried, although unchanged, when the node's certificate follows.
func TestHealth_ReportsRejectedFileUntilUsable(t *testing.T) {
	old := []*issued{issue(t, nil, 400)}
	s := load(t, old, old, old)
	before := s.Fingerprints()["mesh-ca"]

	next := issue(t, nil, 400)
	writeChain(t, s.cfg.MeshCA, next, next) // a different size, so the change is detected even with the same mtime
	if s.reloadFiles(false) == nil || len(s.Findings()) != 1 || !s.wouldAlert(t) {
		t.Errorf("with only the new CA: findings = %v, want a reload error, one finding and an alert", s.Findings())
	}

	writeChain(t, s.cfg.MeshCert, issue(t, next, 300), next)
	testkit.Must(t, s.reloadFiles(false))
	if len(s.Findings()) != 0 || s.Fingerprints()["mesh-ca"] == before {
		t.Errorf("with the new CA and certificate: findings = %v, fingerprints = %v, want none and a new mesh-ca",
			s.Findings(), s.Fingerprints())
	}
}
