package auth

import (
	"crypto/x509"
	"net"
	"slices"
)

// CertificateNames returns the DNS names and IP addresses of a certificate.
func CertificateNames(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// RemoteNames is [CertificateNames] without localhost and loopback addresses, which do not say which cluster a certificate is for.
func RemoteNames(c *x509.Certificate) []string {
	return slices.DeleteFunc(CertificateNames(c), func(name string) bool { return name == "localhost" || net.ParseIP(name).IsLoopback() })
}

// IsValidForAny reports whether a certificate is valid for one of the names. A name with a wildcard matches only the same wildcard.
func IsValidForAny(c *x509.Certificate, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return c.VerifyHostname(name) == nil })
}
