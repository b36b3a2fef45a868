package auth

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"gamed/internal/config/textfile"
)

// AnyNode is the DNS name of a certificate that all nodes share. No other wildcard name is accepted, because a company's CA may have signed
// wildcard certificates for other purposes.
const AnyNode = "*.node.gamed.internal"

// IsForNode reports whether a certificate has a node's name (case-sensitive) or the name AnyNode.
func IsForNode(cert *x509.Certificate, name string) bool {
	return slices.Contains(cert.DNSNames, name) || slices.Contains(cert.DNSNames, AnyNode)
}

// Certificate is a certificate that can be replaced while the node runs. New connections use the new one; existing ones continue.
type Certificate struct {
	certFile, keyFile string
	name              string // the node that the certificate must be for; "" for any
	current           atomic.Pointer[tls.Certificate]
}

// LoadCertificate reads a certificate chain and its key, both in PEM form. If name is not empty, the certificate must be for that
// node: see IsForNode.
func LoadCertificate(certFile, keyFile, name string) (*Certificate, error) {
	c := &Certificate{certFile: certFile, keyFile: keyFile, name: name}
	return c, c.Reload()
}

// Reload reads the files again. After an error the old certificate stays in use. It refuses to replace a certificate with an expired one.
func (c *Certificate) Reload() error {
	chain, err := textfile.Read(c.certFile, maxBundleBytes)
	if err != nil {
		return fmt.Errorf("load certificate: %w", err)
	}

	key, err := textfile.Read(c.keyFile, maxBundleBytes)
	if err != nil {
		return fmt.Errorf("load key: %w", err)
	}

	pair, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return fmt.Errorf("load certificate %s and key %s: %w", c.certFile, c.keyFile, err)
	}
	if _, err := x509.ParseCertificates(slices.Concat(pair.Certificate...)); err != nil {
		return fmt.Errorf("load the chain of certificate %s: %w", c.certFile, err)
	}
	if c.name != "" && !IsForNode(pair.Leaf, c.name) {
		return fmt.Errorf("certificate %s is for %q, not for %s: make one with gamed certs node DIR %s", c.certFile, pair.Leaf.DNSNames, c.name,
			c.name)
	}

	// The first load accepts it, so that the node starts, reports the expiry, and reloads the renewed file.
	old := c.current.Load()
	if isReplacement := old != nil && !old.Leaf.Equal(pair.Leaf); isReplacement && time.Now().After(pair.Leaf.NotAfter) {
		return fmt.Errorf("certificate %s expired on %s: install a current one", c.certFile, pair.Leaf.NotAfter.Format(time.DateOnly))
	}

	c.current.Store(&pair)
	return nil
}

// Leaf returns the certificate in use, without its intermediates.
func (c *Certificate) Leaf() *x509.Certificate { return c.current.Load().Leaf }

// Expiry returns the expiry of the certificate and its intermediates.
func (c *Certificate) Expiry() Expiry {
	chain := c.parseChain()
	return expiryOf(chain[0], chain[1:]...)
}

// parseChain returns the certificate and its intermediates.
func (c *Certificate) parseChain() []*x509.Certificate {
	chain, _ := x509.ParseCertificates(slices.Concat(c.current.Load().Certificate...)) // Reload has checked it
	return chain
}

// ServerConfig returns a configuration for a TLS server. It always uses the newest certificate. The player port also allows TLS 1.2.
func (c *Certificate) ServerConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: c.currentServerCertificate}
}

// MutualConfig returns a mutual TLS configuration for both sides of a mesh connection, where each node verifies its peer's certificate. It
// uses the current CAs. VerifyConnection rejects revoked certificates. Call it again after the CAs have changed, to check connections that
// are still open.
func (c *Certificate) MutualConfig(r *Roots) *tls.Config {
	set := r.current.Load()
	return &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: set.pool, ClientCAs: set.pool, GetCertificate: c.currentServerCertificate,
		VerifyConnection:     func(s tls.ConnectionState) error { return set.checkNotRevoked(s.PeerCertificates) },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.current.Load(), nil }}
}

func (c *Certificate) currentServerCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return c.current.Load(), nil
}
