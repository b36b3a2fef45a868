package secrets

import (
	"crypto/x509"
	"fmt"
	"strings"

	"gamed/internal/admin"
	"gamed/internal/auth"
)

const playersCertificateName = "players_certificate"

// reloadPlayersCertificate reloads the certificate, and records whether it is for other names than the last one. A node does not know
// the names that players dial, so it cannot refuse a wrong certificate.
func (s *Set) reloadPlayersCertificate() error {
	last := s.playersCertificate.Leaf()
	if err := s.playersCertificate.Reload(); err != nil {
		return err
	}

	next := s.playersCertificate.Leaf()
	switch displaced := s.displaced.Load(); {
	case next.Equal(last):
	case displaced != nil && keepsName(displaced, next), keepsName(last, next): // the mistake was undone, or the new names were renewed
		s.displaced.Store(nil)
	case displaced == nil:
		s.displaced.Store(last)
	}
	return nil
}

// keepsName reports whether a name of the last certificate is also one of the next. If the last was only for this machine, no remote
// player can lose a name.
func keepsName(last, next *x509.Certificate) bool {
	names := auth.RemoteNames(last)
	return len(names) == 0 || auth.IsValidForAny(next, names) || auth.IsValidForAny(last, auth.RemoteNames(next))
}

// diagnoseNames reports a players' certificate that shares no name with the one before it.
func (s *Set) diagnoseNames() []admin.Finding {
	displaced := s.displaced.Load()
	if displaced == nil {
		return nil
	}

	text := fmt.Sprintf("its new players certificate is for %.200q, but the last one was for %.200q",
		strings.Join(auth.CertificateNames(s.playersCertificate.Leaf()), ", "), strings.Join(auth.RemoteNames(displaced), ", "))
	return []admin.Finding{{Level: admin.Warning, Kind: admin.KindCertificates, Text: text,
		Todo: "Players who dial an old name cannot connect: install the right certificate. If the change is intended, restart the node."}}
}
