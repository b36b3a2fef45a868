package auth

import (
	"crypto/x509"
	"time"
)

// maxWarningPeriod is the longest time before its expiry for which a certificate counts as overdue.
const maxWarningPeriod = 30 * 24 * time.Hour

// RenewalDue returns when a certificate should be renewed: after two thirds of its lifetime, as ACME clients do.
func RenewalDue(c *x509.Certificate) time.Time { return c.NotAfter.Add(-lifetime(c) / 3) }

// RenewalOverdue returns when warnings about a certificate begin: in the last quarter of its lifetime, and at most 30 days before it
// expires. That is later than [RenewalDue], so a certificate that is renewed on time never causes a warning.
func RenewalOverdue(c *x509.Certificate) time.Time {
	return c.NotAfter.Add(-min(lifetime(c)/4, maxWarningPeriod))
}

func lifetime(c *x509.Certificate) time.Duration { return c.NotAfter.Sub(c.NotBefore) }

// Expiry says when a chain of certificates needs attention.
type Expiry struct {
	Overdue  time.Time // the earliest [RenewalOverdue]
	NotAfter time.Time // when the first certificate expires
}

func expiryOf(leaf *x509.Certificate, intermediates ...*x509.Certificate) Expiry {
	e := Expiry{Overdue: RenewalOverdue(leaf), NotAfter: leaf.NotAfter}
	for _, c := range intermediates {
		if overdue := RenewalOverdue(c); overdue.Before(e.Overdue) {
			e.Overdue = overdue
		}
		if c.NotAfter.Before(e.NotAfter) {
			e.NotAfter = c.NotAfter
		}
	}
	return e
}
