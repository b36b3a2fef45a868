package auth

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"sync/atomic"

	"gamed/internal/config/textfile"
)

// maxBundleBytes is the longest file of certificates, in bytes. The complete CA bundle of a Linux distribution has about 250 KiB.
const maxBundleBytes = 4 << 20

// Roots are the CAs that sign nodes' certificates, and the certificates that these CAs have revoked. They can be replaced while the node
// runs. New connections are checked with the new ones.
type Roots struct {
	file    string
	own     *Certificate // this node's certificate; nil: none
	current atomic.Pointer[rootSet]
}

// rootSet is the content of a file of CAs. It never changes; a new file gives a new set.
type rootSet struct {
	pool    *x509.CertPool
	cas     []*x509.Certificate
	revoked map[string]bool // keys are made by revokedKey
}

// LoadRoots reads a file with the certificates of CAs and their revocation lists, in PEM form. own is this node's certificate, or nil. If
// it is set, Reload rejects a file whose CAs did not sign it: the other nodes would reject this node too.
func LoadRoots(file string, own *Certificate) (*Roots, error) {
	r := &Roots{file: file}
	err := r.Reload()
	r.own = own
	return r, err
}

// Reload reads the file again. After an error the old CAs stay in use.
func (r *Roots) Reload() error {
	text, err := textfile.Read(r.file, maxBundleBytes)
	if err != nil {
		return fmt.Errorf("read CA: %w", err)
	}

	set, err := parseRoots(text)
	if err != nil {
		return fmt.Errorf("CA %s: %w", r.file, err)
	}

	if err := set.verifyOwn(r.own); err != nil {
		return fmt.Errorf("CA %s does not verify this node's own certificate, which must be replaced first: %w", r.file, err)
	}

	r.current.Store(set)
	return nil
}

// VerifyOwn checks this node's certificate as another node with the same CAs would check it now.
func (r *Roots) VerifyOwn() error { return r.current.Load().verifyOwn(r.own) }

func (s *rootSet) verifyOwn(own *Certificate) error {
	if own == nil {
		return nil
	}
	chain := own.parseChain()
	return cmp.Or(VerifyNodeChain(chain, s.pool), s.checkNotRevoked(chain))
}

// parseRoots reads the certificates and revocation lists of a file. It rejects a list that no CA of the file has signed.
func parseRoots(text []byte) (*rootSet, error) {
	set := &rootSet{pool: x509.NewCertPool(), revoked: map[string]bool{}}
	var lists []*x509.RevocationList
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		switch block.Type {
		case "CERTIFICATE":
			cert, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return nil, err
			}
			set.cas = append(set.cas, cert)
			set.pool.AddCert(cert)
		case revocationList:
			list, err := x509.ParseRevocationList(block.Bytes)
			if err != nil {
				return nil, fmt.Errorf("revocation list: %w", err)
			}
			lists = append(lists, list)
		}
	}

	if len(set.cas) == 0 {
		return nil, errors.New("no certificate in PEM form")
	}

	for _, list := range lists {
		if !slices.ContainsFunc(set.cas, func(ca *x509.Certificate) bool { return list.CheckSignatureFrom(ca) == nil }) {
			return nil, errors.New("a revocation list is not signed by a CA of this file")
		}
		for _, e := range list.RevokedCertificateEntries {
			set.revoked[revokedKey(list.AuthorityKeyId, e.SerialNumber)] = true
		}
	}
	return set, nil
}

// revokedKey returns a name for a certificate. Serial numbers alone are not enough, because two CAs may use the same one.
func revokedKey(authority []byte, serial *big.Int) string {
	return string(authority) + "/" + serial.Text(16)
}

// checkNotRevoked returns an error if one of the certificates has been revoked.
func (s *rootSet) checkNotRevoked(chain []*x509.Certificate) error {
	for _, c := range chain {
		if s.revoked[revokedKey(c.AuthorityKeyId, c.SerialNumber)] {
			return fmt.Errorf("the certificate for %q with serial number %x is revoked", c.DNSNames, c.SerialNumber)
		}
	}
	return nil
}

// VerifyNodeChain checks that one of the CAs has signed a node's certificate and that it is valid now. chain also contains the intermediate
// certificates. The certificate must be for servers and for clients, because a node is both. So a certificate of the player port, which is
// only for servers, is rejected, whatever names it contains.
func VerifyNodeChain(chain []*x509.Certificate, roots *x509.CertPool) error {
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		options := x509.VerifyOptions{Roots: roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{use}}
		if _, err := chain[0].Verify(options); err != nil {
			return err
		}
	}
	return nil
}

// Pool returns the CAs in use.
func (r *Roots) Pool() *x509.CertPool { return r.current.Load().pool }

// Expiry returns the expiry of the CA that signed this node's certificate. If several CAs did, or none, it returns the latest expiry
// among the candidates.
func (r *Roots) Expiry() Expiry {
	cas := r.current.Load().cas
	if r.own != nil {
		chain := r.own.parseChain()
		signers := slices.DeleteFunc(slices.Clone(cas), func(ca *x509.Certificate) bool {
			return !slices.ContainsFunc(chain, func(c *x509.Certificate) bool { return c.CheckSignatureFrom(ca) == nil })
		})
		if len(signers) > 0 {
			cas = signers
		}
	}
	return expiryOf(slices.MaxFunc(cas, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }))
}

// Fingerprint returns a short hash of the CAs' keys and of what they have revoked. Their order in the file does not matter.
func (r *Roots) Fingerprint() string {
	set := r.current.Load()
	parts := slices.Collect(maps.Keys(set.revoked))
	for _, ca := range set.cas {
		parts = append(parts, string(ca.RawSubjectPublicKeyInfo))
	}
	return fingerprintOf(parts)
}

// fingerprintOf returns 8 hexadecimal digits for a set of texts. That is enough to reveal a misconfiguration, but is not secure against an
// attacker.
func fingerprintOf(parts []string) string {
	slices.Sort(parts)
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", slices.Compact(parts)))
	return hex.EncodeToString(sum[:4])
}

// IsRevoked reports whether a CA has revoked a certificate.
func (r *Roots) IsRevoked(cert *x509.Certificate) bool {
	return r.current.Load().checkNotRevoked([]*x509.Certificate{cert}) != nil
}
