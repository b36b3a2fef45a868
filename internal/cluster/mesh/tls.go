package mesh

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"gamed/internal/auth"
)

func checkTLS(c *tls.Config) error {
	switch {
	case c.RootCAs == nil:
		return errors.New("mesh: TLS.RootCAs is nil: the mesh trusts its own CA only")
	case len(c.Certificates) == 0 && (c.GetCertificate == nil || c.GetClientCertificate == nil):
		return errors.New("mesh: TLS has no certificate for both server and client side: TLS.Certificates is empty, and a callback is nil")
	}
	return nil
}

// serverTLS returns the configuration for accepted connections. The peer must present a certificate from the mesh's own CA.
func serverTLS(base *tls.Config) *tls.Config {
	c := base.Clone()
	c.MinVersion = tls.VersionTLS13
	c.ClientAuth = tls.RequireAndVerifyClientCert
	c.ClientCAs = c.RootCAs
	c.SessionTicketsDisabled = true
	c.NextProtos = nil
	c.DynamicRecordSizingDisabled = true // small first records would hide a wrong MTU, see paddingSize
	return c
}

// clientTLS returns the configuration for a connection to the named node. That node's certificate must be for the name.
func clientTLS(base *tls.Config, name string) *tls.Config {
	c := base.Clone()
	c.MinVersion = tls.VersionTLS13
	c.ServerName = name
	c.NextProtos = nil
	c.DynamicRecordSizingDisabled = true // small first records would hide a wrong MTU, see paddingSize

	// The check of package tls would reject a certificate that all nodes share. verifyNodeCertificate takes its place in the handshake.
	c.InsecureSkipVerify = true
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if err := verifyNodeCertificate(state, name, base.RootCAs); err != nil || base.VerifyConnection == nil {
			return err
		}
		return base.VerifyConnection(state)
	}
	return c
}

// verifyNodeCertificate checks that one of the CAs has signed the peer's certificate, and that it is for the named node.
func verifyNodeCertificate(state tls.ConnectionState, name string, roots *x509.CertPool) error {
	certs := state.PeerCertificates
	if len(certs) == 0 {
		return fmt.Errorf("the peer presented no certificate for node %s", name)
	}
	if err := auth.VerifyNodeChain(certs, roots); err != nil {
		return fmt.Errorf("the peer presented no certificate of a node that this node trusts: %w", err)
	}
	if !auth.IsForNode(certs[0], name) {
		return fmt.Errorf("the certificate is for %q, not for node %s", certs[0].DNSNames, name)
	}
	return nil
}

// peerCertSerial returns the serial number of the peer's certificate, in the form that "gamed certs revoke" accepts. It returns "" without
// TLS.
func peerCertSerial(c net.Conn) string {
	t, ok := c.(*tls.Conn)
	if !ok || len(t.ConnectionState().PeerCertificates) == 0 {
		return ""
	}
	return t.ConnectionState().PeerCertificates[0].SerialNumber.Text(16)
}

// RecheckCertificates closes the links to peers whose certificates would be rejected on a new connection. Call it when the trusted CAs have
// changed.
func (m *Mesh) RecheckCertificates() {
	for _, l := range *m.links.Load() {
		l.closeIfCertUntrusted()
	}
}

// closeIfCertUntrusted closes the link if the certificate of a lane is no longer trusted. A link calls it once when it comes up, because
// the CAs may have changed since its handshakes.
func (l *link) closeIfCertUntrusted() {
	if l.mesh.opt.TLS == nil {
		return
	}
	current := l.mesh.opt.TLS()
	for _, a := range l.lanes {
		if err := verifyStillTrusted(a.conn, current); err != nil {
			l.close(ClosedCertificate, err)
			return
		}
	}
}

// verifyStillTrusted checks a peer's certificate against the current CAs and their revocations.
func verifyStillTrusted(c net.Conn, current *tls.Config) error {
	state := c.(*tls.Conn).ConnectionState() // with Options.TLS every lane has passed verifyNodeCertificate
	if current.VerifyConnection != nil {
		if err := current.VerifyConnection(state); err != nil {
			return err
		}
	}
	return auth.VerifyNodeChain(state.PeerCertificates, current.RootCAs)
}
