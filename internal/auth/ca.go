package auth

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"slices"
	"time"

	"gamed/internal/config/textfile"
)

// CA signs the certificates of nodes and servers.
type CA struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// Pair is a certificate and its private key, both in PEM form.
type Pair struct{ Cert, Key []byte }

// clockSlack is how long before its creation a certificate becomes valid. Otherwise a machine whose clock is behind would reject it.
const clockSlack = time.Hour

// NewCA creates a CA for a cluster. It expires after validFor.
func NewCA(cluster string, validFor time.Duration) (*CA, Pair, error) {
	tmpl := &x509.Certificate{Subject: pkix.Name{CommonName: "gamed " + cluster}, IsCA: true, BasicConstraintsValid: true,
		MaxPathLenZero: true,
		KeyUsage:       x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
	p, err := new(CA).issueCertificate(tmpl, validFor)
	if err != nil {
		return nil, Pair{}, err
	}
	a, err := ParseCA(p)
	return a, p, err
}

// ParseCA reads a CA with its private key.
func ParseCA(p Pair) (*CA, error) {
	pair, err := tls.X509KeyPair(p.Cert, p.Key)
	if err != nil {
		return nil, fmt.Errorf("CA: want a certificate and its key in PEM form: %w", err)
	}
	if !pair.Leaf.IsCA {
		return nil, errors.New("CA: the certificate is not a CA certificate")
	}
	return &CA{pair.Leaf, pair.PrivateKey.(crypto.Signer)}, nil
}

// IssueNode creates the certificate that a node uses in the mesh, as client and as server. It is valid for the node's name.
// With the name AnyNode it is valid for all nodes.
func (a *CA) IssueNode(name string, validFor time.Duration) (Pair, error) {
	tmpl := &x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	p, err := a.issueAndVerify(name, tmpl, validFor)
	if err != nil {
		return Pair{}, fmt.Errorf("node %q: invalid name for a certificate: want a host name, such as gamed-1: %w", name,
			err)
	}
	return p, nil
}

// revocationList is the type of a PEM block with a revocation list (RFC 5280, section 5).
const revocationList = "X509 CRL"

// Revoke adds certificates to the revocation list in file and signs the list again. The file also contains the CA's certificate. Nodes that
// read it reject the revoked certificates. The list is valid as long as the CA, and certificates are never removed from it.
func (a *CA) Revoke(file string, serials ...*big.Int) error {
	text, err := textfile.Read(file, maxBundleBytes)
	if err != nil {
		return fmt.Errorf("read CA: %w", err)
	}

	now := time.Now()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now, NextUpdate: a.cert.NotAfter}
	var otherBlocks []byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == revocationList {
			old, err := x509.ParseRevocationList(block.Bytes)
			if err != nil {
				return fmt.Errorf("revocation list in %s: %w", file, err)
			}
			if old.CheckSignatureFrom(a.cert) == nil {
				list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, old.RevokedCertificateEntries...)
				list.Number = new(big.Int).Add(old.Number, big.NewInt(1))
				continue
			}
		}
		otherBlocks = append(otherBlocks, pem.EncodeToMemory(block)...)
	}

	for _, serial := range serials {
		if !slices.ContainsFunc(list.RevokedCertificateEntries,
			func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(serial) == 0 }) {
			list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
				x509.RevocationListEntry{SerialNumber: serial, RevocationTime: now})
		}
	}

	der, err := x509.CreateRevocationList(rand.Reader, list, a.cert, a.key)
	if err != nil {
		return fmt.Errorf("sign the revocation list: %w", err)
	}
	return writePublicFile(file, append(otherBlocks, pem.EncodeToMemory(&pem.Block{Type: revocationList, Bytes: der})...))
}

// writePublicFile replaces a world-readable file. It does so atomically, because a node may read the file at any moment.
func writePublicFile(file string, text []byte) error {
	err := textfile.Replace(file, func(f *os.File) error {
		_, err := f.Write(text)
		return cmp.Or(err, f.Chmod(0o644))
	})
	if err != nil {
		return fmt.Errorf("write certificate: %w", err)
	}
	return nil
}

// ReadIssued reads a certificate and checks that this CA has signed it.
func (a *CA) ReadIssued(file string) (*x509.Certificate, error) {
	text, err := ReadFile(file)
	if err != nil {
		return nil, err
	}

	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%s contains no certificate in PEM form", file)
	}

	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("certificate %s: %w", file, err)
	}
	if err := cert.CheckSignatureFrom(a.cert); err != nil {
		return nil, fmt.Errorf("certificate %s was signed by another CA: %w", file, err)
	}
	return cert, nil
}

// IssueServer creates a certificate for a server, for example the player port. hosts are DNS names or IP addresses.
func (a *CA) IssueServer(validFor time.Duration, hosts ...string) (Pair, error) {
	tmpl := &x509.Certificate{Subject: pkix.Name{CommonName: hosts[0]}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			tmpl.IPAddresses = append(tmpl.IPAddresses, ip)
		} else {
			tmpl.DNSNames = append(tmpl.DNSNames, h)
		}
	}
	return a.issueAndVerify(hosts[0], tmpl, validFor)
}

// issueAndVerify creates a host's certificate, and verifies it as a peer will.
func (a *CA) issueAndVerify(host string, tmpl *x509.Certificate, validFor time.Duration) (Pair, error) {
	p, err := a.issueCertificate(tmpl, validFor)
	if err != nil {
		return Pair{}, err
	}

	pair, err := tls.X509KeyPair(p.Cert, p.Key)
	if err != nil {
		return Pair{}, err
	}

	roots := x509.NewCertPool()
	roots.AddCert(a.cert)
	_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host})
	return p, err
}

// issueCertificate creates a key and signs a certificate for it. If the CA has no certificate yet, the new one is self-signed.
func (a *CA) issueCertificate(tmpl *x509.Certificate, validFor time.Duration) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, fmt.Errorf("make key: %w", err)
	}

	now := time.Now()
	tmpl.NotBefore = now.Add(-clockSlack)
	tmpl.NotAfter = now.Add(validFor)
	parent := a.cert
	signer := a.key
	if parent == nil {
		parent = tmpl
		signer = key
	} else if tmpl.NotAfter.After(parent.NotAfter) {
		tmpl.NotAfter = parent.NotAfter
	}

	der, err := x509.CreateCertificate(rand.Reader, tmpl, parent, key.Public(), signer)
	if err != nil {
		return Pair{}, fmt.Errorf("make certificate: %w", err)
	}

	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, fmt.Errorf("make key: %w", err)
	}

	return Pair{pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})}, nil
}

// Write writes FILE.pem, which everybody may read, and FILE.key, which only its owner may read.
func (p Pair) Write(file string) error {
	if err := WriteFile(file+".key", p.Key); err != nil {
		return err
	}
	return writePublicFile(file+".pem", p.Cert)
}

// ReadCA reads the two files that Write has written for a CA.
func ReadCA(file string) (*CA, error) {
	cert, certErr := textfile.Read(file+".pem", maxBundleBytes) // larger than a key file: it also contains the revocation list
	key, keyErr := ReadFile(file + ".key")
	if err := cmp.Or(certErr, keyErr); err != nil {
		return nil, err
	}
	return ParseCA(Pair{cert, key})
}
