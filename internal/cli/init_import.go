package cli

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"gamed/internal/auth"
)

const maxPlayersPEM = 60 << 10 // in bytes; a node reads 64 KiB of a key file

// bundle is a certificate with its chain and its key, as one PEM file has them.
type bundle struct {
	auth.Pair

	chain []*x509.Certificate // the certificate itself comes first
}

// readBundle reads a file, or standard input if its name is "-".
func readBundle(file string, stdin io.Reader) (*bundle, error) {
	text, err := readFileOrStdin(file, stdin, maxPlayersPEM)
	if err != nil {
		return nil, err
	}

	b := &bundle{}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			b.Cert = append(b.Cert, pem.EncodeToMemory(block)...)
		} else {
			b.Key = append(b.Key, pem.EncodeToMemory(block)...)
		}
	}

	parsed, err := tls.X509KeyPair(b.Cert, b.Key)
	if err == nil {
		b.chain, err = x509.ParseCertificates(slices.Concat(parsed.Certificate...))
	}
	if err != nil {
		return nil, fmt.Errorf("want a certificate, its chain and its key in PEM form, at most %d KiB: %w", maxPlayersPEM>>10, err)
	}
	return b, nil
}

// checkUsable returns why no client would accept the certificate for one of the names, whichever CAs it trusts.
func (b *bundle) checkUsable(names []string) error {
	leaf := b.chain[0]
	switch now := time.Now(); {
	case now.After(leaf.NotAfter):
		return fmt.Errorf("the certificate expired on %s", leaf.NotAfter.Format(time.DateOnly))
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("the certificate is not valid before %s: install it then, or correct this machine's clock",
			leaf.NotBefore.Format(time.RFC3339))
	case !isForServers(leaf):
		return errors.New("the certificate is not for servers: ask for one with the extended key usage serverAuth")
	case !auth.IsValidForAny(leaf, names):
		return fmt.Errorf("the certificate is for %q, but players dial %q. If its name is right, first add it to --hosts, "+
			"with Compose to GAMED_HOSTS", strings.Join(auth.CertificateNames(leaf), ", "), strings.Join(names, ", "))
	}
	return nil
}

func isForServers(c *x509.Certificate) bool {
	return len(c.ExtKeyUsage) == 0 || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) ||
		slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}

// diagnoseChain returns what is probably wrong if the chain leads neither to a CA of the system nor to one of ownCAs, and otherwise "".
func (b *bundle) diagnoseChain(ownCAs []*x509.Certificate) string {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	for _, ca := range ownCAs {
		roots.AddCert(ca)
	}

	leaf := b.chain[0]
	intermediates := x509.NewCertPool()
	hasIssuer := false
	for _, c := range b.chain[1:] {
		intermediates.AddCert(c)
		hasIssuer = hasIssuer || leaf.CheckSignatureFrom(c) == nil
	}

	_, err = leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates})
	_, isUnknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	const unlessPrivate = "If the CA is your own, and your apps bundle it, all is well"
	switch {
	case err == nil:
		return ""
	case !isUnknownCA:
		return fmt.Sprintf("%v. Get the current chain from your CA", err)
	case !hasIssuer:
		return fmt.Sprintf("the intermediate certificate %q is probably missing. Use fullchain.pem, not cert.pem. %s", leaf.Issuer, unlessPrivate)
	}
	return fmt.Sprintf("it ends at %q, which is no public CA. It may be from a staging server, or a further intermediate is missing. %s",
		b.chain[len(b.chain)-1].Issuer, unlessPrivate)
}

// readPlayersBundle reads the operator's own certificate for players. It must be for one of the hosts, or for a name of the one in use.
func (d secretsDir) readPlayersBundle(file string, stdin io.Reader, hosts []string) (*bundle, error) {
	b, err := readBundle(file, stdin)
	if err != nil {
		return nil, err
	}

	names := slices.Clone(hosts)
	if inUse := append(readCertificates(d.file("players.pem")), readCertificates(d.file("node/players.pem"))...); len(inUse) > 0 {
		names = append(names, auth.RemoteNames(inUse[0])...)
	}
	if len(names) == 0 {
		names = localHosts
	}
	return b, b.checkUsable(slices.Compact(slices.Sorted(slices.Values(names))))
}

// importPlayersBundle replaces the players' certificate. A chain that does not verify is only a warning, because it may lead to a private
// CA that the studio's apps bundle.
func (d secretsDir) importPlayersBundle(b *bundle, log io.Writer) error {
	if problem := b.diagnoseChain(readCertificates(d.file("ca.pem"))); problem != "" {
		fmt.Fprintln(log, "warning: the chain of the certificate does not verify, so browsers will probably refuse it:", problem)
	}
	return d.replacePair("players", b.Pair)
}
