package auth

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"time"

	"gamed/internal/config/textfile"
)

// NotAfter returns when the CA expires. No certificate that it signs lasts longer.
func (a *CA) NotAfter() time.Time { return a.cert.NotAfter }

// CanImprove reports whether a certificate that the CA signs now would be valid, and better than an old one. None outlasts the CA.
func (a *CA) CanImprove(old *x509.Certificate, now time.Time) bool {
	if now.Before(a.cert.NotBefore) || now.After(a.cert.NotAfter) {
		return false
	}
	return old.NotAfter.Before(a.cert.NotAfter) || now.Before(old.NotBefore)
}

// Renew creates a certificate with the names and uses of an old one. It has a new key and a new serial number.
func (a *CA) Renew(old *x509.Certificate, validFor time.Duration) (Pair, error) {
	return a.issueCertificate(&x509.Certificate{Subject: old.Subject, DNSNames: old.DNSNames, IPAddresses: old.IPAddresses,
		KeyUsage: old.KeyUsage, ExtKeyUsage: old.ExtKeyUsage}, validFor)
}

// Extend re-signs the CA's own certificate with a later expiry, and replaces it in file. The rest of the file is unchanged.
//
// The CA keeps its name and key. So both of its certificates validate everything that it has signed, and nodes may get the file in any
// order.
func (a *CA) Extend(file string, validFor time.Duration) error {
	if err := a.cert.CheckSignatureFrom(a.cert); err != nil {
		return fmt.Errorf("the CA in %s is signed by another one, which must renew it: %w", file, err)
	}

	text, err := textfile.Read(file, maxBundleBytes)
	if err != nil {
		return fmt.Errorf("read CA: %w", err)
	}

	template := *a.cert
	template.SerialNumber = nil // a random one
	template.NotAfter = time.Now().Add(validFor)
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, a.key.Public(), a.key)
	if err != nil {
		return fmt.Errorf("extend the CA: %w", err)
	}

	var extended []byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if bytes.Equal(block.Bytes, a.cert.Raw) {
			block.Bytes = der
		}
		extended = append(extended, pem.EncodeToMemory(block)...)
	}

	if a.cert, err = x509.ParseCertificate(der); err != nil {
		return fmt.Errorf("extend the CA: %w", err)
	}
	return writePublicFile(file, extended)
}
