package cli

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"gamed/internal/auth"
)

// pairNames are the certificates that gamed init renews, without .pem and .key.
var pairNames = []string{"nodes", "players"}

// pendingSuffix marks a file with a certificate and its key that are about to replace a pair.
const pendingSuffix = "-pending.key"

// replacePair replaces a certificate and its key, and the nodes' copies. Two files cannot be replaced at once, and nobody watches a
// renewal. So it first stores both in one file, from which finishReplacements continues after a crash.
func (d secretsDir) replacePair(name string, pair auth.Pair) error {
	if err := auth.WriteFile(d.file(name+pendingSuffix), slices.Concat(pair.Key, pair.Cert)); err != nil {
		return err
	}
	return d.finishReplacement(name, pair)
}

func (d secretsDir) finishReplacement(name string, pair auth.Pair) error {
	if err := pair.Write(d.file(name)); err != nil {
		return err
	}
	if d.hasNodeDir() {
		if err := errors.Join(d.copyInto("node", name+".key", 0o600), d.copyInto("node", name+".pem", 0o600)); err != nil {
			return err
		}
	}
	return os.RemoveAll(d.file(name + pendingSuffix)) // a concurrent run may have removed it
}

func (d secretsDir) finishReplacements() error {
	for _, name := range pairNames {
		pending, err := readBundle(d.file(name+pendingSuffix), nil)
		if err == nil {
			err = d.finishReplacement(name, pending.Pair)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("finish the replacement of %s.pem: %w", name, err)
		}
	}
	return nil
}

// readRenewable returns a certificate that gamed init may replace by itself, or else nil. That excludes a players' certificate of a
// retired CA: apps that bundle this CA would refuse the new one. Nodes trust both CAs.
func (d secretsDir) readRenewable(ca *auth.CA, name string) *x509.Certificate {
	file := d.file(name + ".pem")
	if name == "players" {
		certificate, _ := ca.ReadIssued(file) // nil if another CA has signed it
		return certificate
	}

	certificate, _ := d.readIssued(ca, file)
	return certificate
}

// renewDue renews the certificates of nodes and players that the directory's CA has signed, if they are due.
func (d secretsDir) renewDue() error {
	for _, name := range pairNames {
		inUse := readCertificates(d.file(name + ".pem"))
		if len(inUse) == 0 || !isDue(inUse[0], time.Now()) {
			continue
		}
		if err := d.renew(name); err != nil {
			return fmt.Errorf("renew %s: %w", d.file(name+".pem"), err)
		}
	}
	return nil
}

// isDue is also true for a certificate that is not valid yet. A clock that was far ahead for a moment leaves such a one behind.
func isDue(c *x509.Certificate, now time.Time) bool {
	return now.After(auth.RenewalDue(c)) || now.Before(c.NotBefore)
}

func (d secretsDir) renew(name string) error {
	ca, err := auth.ReadCA(d.file("ca"))
	if err != nil {
		return err
	}
	roots, err := auth.LoadRoots(d.file("ca.pem"), nil)
	if err != nil {
		return err
	}

	old := d.readRenewable(ca, name)
	if old == nil || roots.IsRevoked(old) || !ca.CanImprove(old, time.Now()) {
		return nil // the nodes ask for a person in time
	}

	pair, err := ca.Renew(old, initCertificateValidity)
	if err != nil {
		return err
	}
	if err := d.replacePair(name, pair); err != nil {
		return err
	}

	fmt.Fprintln(d.out, "renewed", d.file(name+".pem"))
	return nil
}
