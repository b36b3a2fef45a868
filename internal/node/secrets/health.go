package secrets

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/auth"
)

// This file checks whether the secrets are valid now and after a restart, and whether a renewal is overdue.

// DomainAdvice says what to check when there is no certificate for --domain.
const DomainAdvice = "The name in --domain must resolve to this machine, and its port 443 must lead to --listen, " +
	"without a proxy that terminates TLS."

// certificate is a certificate in use, which may be replaced at any time.
type certificate struct {
	name   string
	expiry func() auth.Expiry
}

// Findings returns the problems with the secrets that gamed check reports.
func (s *Set) Findings() []admin.Finding {
	findings := append(s.diagnoseCertificates(time.Now()), s.diagnoseNames()...)
	if err := s.verifyMeshCertificate(); err != nil {
		findings = append(findings, admin.Finding{Level: admin.Critical, Kind: admin.KindCertificates,
			Text: "no new link to another node can be made with its mesh certificate: " + err.Error(),
			Todo: "Give it one that the CA of --mesh-ca has signed (gamed certs), and check its clock."})
	}

	for _, f := range s.files {
		if f.isRejected.Load() {
			findings = append(findings, admin.Finding{Level: admin.Warning,
				Text: "the changed file of its " + strings.ReplaceAll(f.name, "_", " ") + " cannot be used, " +
					"so the old content is still in use",
				Todo: "Its log has the error. Repair the file before the node restarts."})
		}
	}

	if s.domain != nil && s.domain.LastFailure() != "" {
		findings = append(findings, admin.Finding{Level: admin.Warning, Kind: admin.KindCertificates,
			Text: "cannot get, renew or store the certificate for --domain", Todo: "Its log has the error. " + DomainAdvice})
	}
	if s.tokens != nil && s.tokens.ServiceError() != nil {
		findings = append(findings, admin.Finding{Level: admin.Warning, Text: "cannot fetch the keys of the login service",
			Todo: "Check --auth-jwks-url and the service; the node's log has the error. Tokens with a new key are rejected meanwhile."})
	}
	return findings
}

// diagnoseCertificates reports certificates whose renewal is overdue. Open connections outlive a certificate, so nothing else shows that
// it has expired.
func (s *Set) diagnoseCertificates(now time.Time) (findings []admin.Finding) {
	for _, c := range s.certificates {
		expiry := c.expiry()
		if now.Before(expiry.Overdue) {
			continue
		}

		name := strings.ReplaceAll(c.name, "_", " ")
		end := formatDate(expiry.NotAfter)
		f := admin.Finding{Level: admin.Warning, Kind: admin.KindCertificates, Text: fmt.Sprintf("its %s expires on %s", name, end),
			Todo: "Run ./cluster.sh renew or gamed certs renew. If another CA has issued it, install a new one from that CA."}
		if now.After(expiry.NotAfter) {
			f.Level = admin.Critical
			f.Text = fmt.Sprintf("its %s expired on %s, so no new connection can be made", name, end)
		}
		findings = append(findings, f)
	}
	return findings
}

func formatDate(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

// verifyMeshCertificate checks the node's certificate as other nodes will. It leaves an expired one to diagnoseCertificates.
func (s *Set) verifyMeshCertificate() error {
	if s.meshRoots == nil {
		return nil
	}

	now := time.Now()
	if now.After(s.meshCertificate.Expiry().NotAfter) || now.After(s.meshRoots.Expiry().NotAfter) {
		return nil
	}
	return s.meshRoots.VerifyOwn()
}

// WhyNobodyCanLogIn returns the reasons why these secrets keep all players out; none if a player can log in. It is cheap.
func (s *Set) WhyNobodyCanLogIn() (reasons []string) {
	if s.playersCertificate != nil {
		leaf := s.playersCertificate.Leaf()
		switch now := time.Now(); {
		case now.After(leaf.NotAfter):
			reasons = append(reasons, "its players certificate expired on "+formatDate(leaf.NotAfter))
		case now.Before(leaf.NotBefore):
			reasons = append(reasons, "its players certificate is not valid before "+formatDate(leaf.NotBefore))
		}
	}

	if s.domain != nil && !s.domain.HasCertificate() {
		reasons = append(reasons, "it has no valid certificate for --domain")
	}
	if s.needsServiceKeys && !s.tokens.HasKeys() {
		reasons = append(reasons, "it has no keys of the login service yet (--auth-jwks-url), so it cannot verify tokens")
	}
	return reasons
}

// Fingerprints returns a short hash of each file that all nodes should share, by the key of its setting. It reveals no secret.
func (s *Set) Fingerprints() map[string]string {
	fingerprints := map[string]string{"auth-key-file": "none", "mesh-ca": "none"}
	if s.hasKeyFile {
		fingerprints["auth-key-file"] = "keys " + s.tokens.Fingerprint()
	}
	if s.meshRoots != nil {
		fingerprints["mesh-ca"] = "content " + s.meshRoots.Fingerprint()
	}
	return fingerprints
}

var (
	certificateEnd = prometheus.NewDesc("gamed_node_certificate_not_after_seconds",
		"When the certificate in use expires, in seconds since 1970.", []string{"what"}, nil)
	certificateOverdue = prometheus.NewDesc("gamed_node_certificate_renew_by_seconds",
		"When the renewal of the certificate in use becomes overdue, in seconds since 1970: a quarter of its lifetime before it expires, "+
			"and at most 30 days.", []string{"what"}, nil)
	secretUnusable = prometheus.NewDesc("gamed_node_secret_unusable",
		"1 while the newest version of a key, certificate or token file cannot be loaded or used, or is a players' certificate "+
			"for other names than the last.", []string{"what"}, nil)
)

func (s *Set) collectMetrics(ch chan<- prometheus.Metric) {
	for _, c := range s.certificates {
		expiry := c.expiry()
		ch <- prometheus.MustNewConstMetric(certificateEnd, prometheus.GaugeValue, float64(expiry.NotAfter.Unix()), c.name)
		ch <- prometheus.MustNewConstMetric(certificateOverdue, prometheus.GaugeValue, float64(expiry.Overdue.Unix()), c.name)
	}

	report := func(name string, isUnusable bool) {
		value := 0.0
		if isUnusable {
			value = 1
		}
		ch <- prometheus.MustNewConstMetric(secretUnusable, prometheus.GaugeValue, value, name)
	}

	for _, f := range s.files {
		isRefusedByPeers := f.name == meshCertificateName && s.verifyMeshCertificate() != nil
		isRefusedByPlayers := f.name == playersCertificateName && s.displaced.Load() != nil
		report(f.name, f.isRejected.Load() || isRefusedByPeers || isRefusedByPlayers)
	}
	if s.domain != nil {
		report(playersCertificateName, s.domain.LastFailure() != "")
	}
	report("auth_jwks", s.keysURL != "" && s.tokens.ServiceError() != nil)
}
