package mesh

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"sync"
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/testkit"
)

// authority is a CA for a test.
type authority struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newAuthority(t *testing.T) *authority {
	a := &authority{t: t, pool: x509.NewCertPool()}
	a.cert, a.key, _ = a.issue(&x509.Certificate{Subject: pkix.Name{CommonName: "test CA"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign})
	a.pool.AddCert(a.cert)
	return a
}

func (a *authority) issue(tmpl *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey, []byte) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}

	tmpl.SerialNumber = big.NewInt(time.Now().UnixNano())
	tmpl.NotBefore, tmpl.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	parent := a.cert
	signer := a.key
	if parent == nil {
		parent = tmpl
		signer = key
	}

	der, err := x509.CreateCertificate(rand.Reader, tmpl, parent, &key.PublicKey, signer)
	if err != nil {
		a.t.Fatal(err)
	}

	cert, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return cert, key, der
}

// config returns the TLS configuration of a node with a certificate for name.
func (a *authority) config(name string) func() *tls.Config {
	return a.configFor(name, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
}

func (a *authority) configFor(name string, uses ...x509.ExtKeyUsage) func() *tls.Config {
	_, key, der := a.issue(&x509.Certificate{DNSNames: []string{name}, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: uses})
	return fixed(&tls.Config{RootCAs: a.pool, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}})
}

func fixed(c *tls.Config) func() *tls.Config { return func() *tls.Config { return c } }

// The dialer verifies the server itself, so each reason for a rejection is tested against a server that accepts any client.
func TestDialer_VerifiesCertificate(t *testing.T) {
	ca := newAuthority(t)
	revoking := ca.config("a")()
	revoking.VerifyConnection = func(tls.ConnectionState) error { return errors.New("revoked") }
	for name, tc := range map[string]struct {
		client, server *tls.Config
		isAccepted     bool
	}{
		"its own":            {ca.config("a")(), ca.config("z")(), true},
		"shared":             {ca.config("a")(), ca.config(auth.AnyNode)(), true},
		"another's name":     {ca.config("a")(), ca.config("k")(), false},
		"another CA":         {ca.config("a")(), newAuthority(t).config("z")(), false},
		"shared, another CA": {ca.config("a")(), newAuthority(t).config(auth.AnyNode)(), false},
		"revoked":            {revoking, ca.config("z")(), false},
	} {
		port, err := tls.Listen("tcp", "127.0.0.1:0", tc.server)
		testkit.Must(t, err)
		var server sync.WaitGroup
		server.Go(func() {
			if c, err := port.Accept(); err == nil {
				_ = c.(*tls.Conn).Handshake()
				_ = c.Close()
			}
		})

		c, err := tls.Dial("tcp", port.Addr().String(), clientTLS(tc.client, "z"))
		if (err == nil) != tc.isAccepted {
			t.Errorf("%s: Dial = %v, want success = %v", name, err, tc.isAccepted)
		}
		if err == nil {
			_ = c.Close()
		}
		_ = port.Close()
		server.Wait()
	}
}
