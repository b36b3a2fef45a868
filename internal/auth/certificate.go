package auth

import (
	"crypto/tls"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"gamed/internal/config/textfile"
)

// Certificate is a certificate that can be replaced while the node runs. New connections use the new one; existing ones continue.
type Certificate struct {
	certFile, keyFile string
	name              string // the DNS name that the certificate must have; "" for any
	current           atomic.Pointer[tls.Certificate]
}

// LoadCertificate reads a certificate chain and its key, both in PEM form. If name is not empty, it must be one of the certificate's DNS
// names, with the same upper and lower case.
func LoadCertificate(certFile, keyFile, name string) (*Certificate, error) {
	c := &Certificate{certFile: certFile, keyFile: keyFile, name: name}
	return c, c.Reload()
}

// Reload reads the files again. After an error the old certificate stays in use.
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
	if c.name != "" && !slices.Contains(pair.Leaf.DNSNames, c.name) {
		return fmt.Errorf("certificate %s is for %q, not for %s: make one with gamed certs node DIR %s", c.certFile, pair.Leaf.DNSNames, c.name,
			c.name)
	}

	c.current.Store(&pair)
	return nil
}

// NotAfter returns when the certificate expires.
func (c *Certificate) NotAfter() time.Time { return c.current.Load().Leaf.NotAfter }

// ServerConfig returns a configuration for a TLS server. It always uses the newest certificate. The player port also allows TLS 1.2.
func (c *Certificate) ServerConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: c.currentServerCertificate}
}

// MutualConfig returns a configuration for both sides of a mesh connection, where each node checks the other one's certificate. It uses the
// CAs of this moment. VerifyConnection refuses revoked certificates. Call it again after the CAs have changed, to check connections that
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
