package cli

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"syscall"
	"time"

	"gamed/internal/auth"
	"gamed/internal/config"
	"gamed/internal/node/secrets"
)

// publicDomain is a name whose certificate gamed certs acme obtains. gamed init has no network, and that service has no secrets, so the
// certificate passes through a file.
type publicDomain struct {
	name string // "": there is none
	file string
}

// readPublicDomain reads the environment. A wrong setting is logged and is no error, because the nodes wait for gamed init.
func readPublicDomain(getenv func(string) string, bind netip.Addr, log io.Writer) publicDomain {
	domain := publicDomain{name: getenv("GAMED_DOMAIN"), file: getenv("GAMED_INIT_ACME_FILE")}
	if domain.name == "" || domain.file == "" {
		return publicDomain{}
	}

	if invalid, isInvalid := errors.AsType[*config.Error](config.CheckDomainName(domain.name)); isInvalid {
		fmt.Fprintln(log, "error: GAMED_DOMAIN:", &config.Error{Reason: invalid.Reason})
		return publicDomain{}
	}
	if bind.IsLoopback() {
		fmt.Fprintf(log, "error: GAMED_DOMAIN needs GAMED_BIND, such as 0.0.0.0: no certificate authority can reach %s\n", bind)
		return publicDomain{}
	}

	if _, err := os.Stat(domain.file); err != nil {
		fmt.Fprintf(log, "there is no public certificate for %s yet. It needs the profile acme, and port 443 of that name must lead to the "+
			"proxy, whose GAMED_PORT is %s\n", domain.name, cmp.Or(getenv("GAMED_PORT"), "7300"))
	}
	return domain
}

// readBundle reads only a regular file. A compromised service could leave a named pipe, on which gamed init would wait for ever.
func (p publicDomain) readBundle() (*bundle, error) {
	file, err := os.OpenFile(p.file, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, cmp.Or(err, fmt.Errorf("%s is not a regular file", p.file))
	}
	return readBundle(standardStream, file)
}

// installPublicCertificate gives the nodes the domain's certificate, if there is a new one that is usable.
func (d secretsDir) installPublicCertificate(domain publicDomain, hosts []string) error {
	if domain.name == "" {
		return nil
	}

	b, err := domain.readBundle()
	if errors.Is(err, os.ErrNotExist) {
		return d.replaceExpiredWithInterim(hosts)
	}
	if isUsable := err == nil && b.checkUsable([]string{domain.name}) == nil; !isUsable {
		return nil // gamed certs acme reports the reason
	}

	inUse, err := os.ReadFile(d.file("players.pem"))
	if err != nil || bytes.Equal(inUse, b.Cert) || d.isInterimUnread() {
		return err
	}
	if err := d.importPlayersBundle(b, d.out); err != nil {
		return err
	}

	fmt.Fprintf(d.out, "installed the certificate for %s, which expires on %s\n", domain.name, b.chain[0].NotAfter.Format(time.DateOnly))
	return nil
}

// isInterimUnread reports whether a node may not have read the certificate of the directory's CA yet. It has the old names and the
// domain. A node that skipped it would warn that the public certificate shares no name with the last one.
func (d secretsDir) isInterimUnread() bool {
	info, err := os.Stat(d.file("players.pem"))
	if err != nil || time.Since(info.ModTime()).Abs() > 2*secrets.PollInterval {
		return false
	}

	ca, err := auth.ReadCA(d.file("ca"))
	return err == nil && d.readRenewable(ca, "players") != nil
}

// replaceExpiredWithInterim starts over with the directory's CA, as at the first start. On a new machine the public certificate of an
// archive has usually expired, and the nodes would not become ready with it.
func (d secretsDir) replaceExpiredWithInterim(hosts []string) error {
	inUse := readCertificates(d.file("players.pem"))
	if len(inUse) == 0 || time.Now().Before(inUse[0].NotAfter) {
		return nil
	}

	ca, err := auth.ReadCA(d.file("ca"))
	if err != nil || !ca.CanImprove(inUse[0], time.Now()) {
		return err
	}
	return d.issue("players", func() (auth.Pair, error) { return ca.IssueServer(initCertificateValidity, hosts...) })
}
