package cli

import (
	"archive/tar"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"gamed/internal/auth"
	"gamed/internal/config"
)

// retiredCAs is the file with the certificates of CAs whose keys were lost. What they have signed is renewed by their successor.
const retiredCAs = "retired-ca.crt"

// maxArchiveBytes bounds an archive of secrets. That of a new cluster has 30 KiB.
const maxArchiveBytes = 16 << 20

// sharedSecret is a secret of which the nodes get a copy.
type sharedSecret struct {
	files []string                    // the nodes get all but ca.key
	check func(paths ...string) error // gets the paths of the files, and fails unless they can be used
}

var sharedSecrets = []sharedSecret{
	{files: []string{"ca.pem", "ca.key"}, check: func(paths ...string) error {
		_, err := auth.ReadCA(strings.TrimSuffix(paths[0], ".pem"))
		return err
	}},
	{files: []string{"nodes.pem", "nodes.key"}, check: checkKeyPair},
	{files: []string{"players.pem", "players.key"}, check: checkKeyPair},
	{files: []string{"auth.json"}, check: checkSigningKeys},
	{files: []string{"guest.json"}, check: checkSigningKeys},
	{files: []string{"gossip.key"}, check: func(paths ...string) error {
		_, err := auth.ReadGossipKeys(paths[0])
		return err
	}},
	{files: []string{"admin.tokens"}, check: func(paths ...string) error {
		_, err := readOperators(paths[0])
		return err
	}},
}

func checkKeyPair(paths ...string) error {
	_, err := tls.LoadX509KeyPair(paths[0], paths[1])
	return err
}

func checkSigningKeys(paths ...string) error {
	_, err := auth.ReadKeys(paths[0])
	return err
}

func readOperators(file string) ([]auth.Operator, error) {
	text, err := auth.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return auth.ParseOperators(string(text))
}

func (d secretsDir) has(name string) bool {
	_, err := os.Stat(d.file(name))
	return !errors.Is(err, os.ErrNotExist)
}

// findLost returns the secrets that the nodes use, but whose originals are missing or damaged. The nodes' copies may be the last ones.
func (d secretsDir) findLost() (lost []sharedSecret, _ error) {
	for _, secret := range sharedSecrets {
		var paths []string
		isInUse := false
		for _, name := range secret.files {
			paths = append(paths, d.file(name))
			isInUse = isInUse || d.has("node/"+name)
		}

		switch err := secret.check(paths...); {
		case errors.Is(err, os.ErrPermission):
			return nil, err
		case err != nil && isInUse:
			lost = append(lost, secret)
		}
	}
	return lost, nil
}

// refuseIfLost must pass before anything is written to the directory. Otherwise new keys would overwrite the last copies of the old ones.
func (d secretsDir) refuseIfLost() error {
	lost, err := d.findLost()
	if len(lost) == 0 {
		return err
	}

	var names []string
	for _, secret := range lost {
		names = append(names, strings.Join(secret.files, " or "))
	}
	return fmt.Errorf("missing or damaged in %[1]s: %[2]s. Nothing was changed, because the nodes use the copies in %[1]s/node, and new keys "+
		"would lock out every guest. To go on with those copies, run ./cluster.sh recover-secrets, or without Compose: "+
		"gamed init %[1]s --recover. If you have an archive of the secrets, prefer ./cluster.sh import-secrets <secrets.tar, or "+
		"--recover-from secrets.tar: it also brings back the keys of which nodes have no copy", d.path, strings.Join(names, ", "))
}

// secretsArchive has the top-level files of an archive of a secretsDir, by name.
type secretsArchive map[string][]byte

func readSecretsArchive(file string, stdin io.Reader) (secretsArchive, error) {
	content, err := readFileOrStdin(file, stdin, maxArchiveBytes)
	if err != nil {
		return nil, err
	}

	files := secretsArchive{}
	reader := tar.NewReader(bytes.NewReader(content))
	for {
		header, err := reader.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("want a tar archive of at most %d MiB: %w", maxArchiveBytes>>20, err)
		}

		name := path.Clean(header.Name)
		if header.Typeflag != tar.TypeReg || strings.ContainsAny(name, `/\`) {
			continue
		}
		if files[name], err = io.ReadAll(reader); err != nil {
			return nil, err
		}
	}

	if files["ca.key"] == nil {
		return nil, errors.New("the archive has no ca.key: want the output of ./cluster.sh export-secrets")
	}
	return files, nil
}

// recoverFrom rebuilds the lost originals, so that every token and certificate stays valid. The nodes' copies come first, because an
// archive may be older. The archive, whose name may be "", adds the keys that nodes do not get. What neither has is created.
func (d secretsDir) recoverFrom(archiveFile string, stdin io.Reader) (err error) {
	var archive secretsArchive
	if archiveFile != "" {
		if archive, err = readSecretsArchive(archiveFile, stdin); err != nil {
			return err
		}
	}

	lost, err := d.findLost()
	if err != nil {
		return err
	}

	switch {
	case archive == nil || d.isKeyOfCA(archive["ca.key"]):
	case !d.isKeyOfRetiredCA(archive["ca.key"]):
		return errors.New("nothing was changed: the archive has other keys than this cluster. To replace the keys, and invalidate all " +
			"tokens that they have signed, use ./cluster.sh import-secrets --replace, or without Compose unpack it into an empty directory")
	case len(lost) > 0: // going on would make yet another CA, although a newer archive may have the key
		return errors.New("nothing was changed: the archive is of this cluster, but older than its current CA. Use a newer archive. " +
			"If there is none, run ./cluster.sh recover-secrets, or without Compose use --recover")
	default:
		fmt.Fprintln(d.out, "the archive is not needed: it is of this cluster, but older than its current CA, and no key is missing. "+
			"Replace it with a new archive")
		archive = nil
	}

	for _, secret := range lost {
		switch secret.files[0] {
		case "ca.pem":
			err = d.recoverCA(archive["ca.key"])
		case "auth.json":
			err = d.recoverSigningKeys(archive["auth.json"])
		default:
			err = d.copyBack(secret.files...)
		}
		if err != nil {
			return err
		}
	}

	if err := d.recoverTokens(archive); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(archive)) { // such as certificates that the operator has made
		if !d.has(name) {
			err = errors.Join(err, d.restore(name, archive[name], "the archive"))
		}
	}
	return err
}

func (d secretsDir) isKeyOfCA(key []byte) bool {
	return slices.ContainsFunc([]string{"node/ca.pem", "ca.pem"}, func(name string) bool {
		certificate, _ := os.ReadFile(d.file(name)) // ParseCA rejects a missing one
		_, err := auth.ParseCA(auth.Pair{Cert: certificate, Key: key})
		return err == nil
	})
}

// isKeyOfRetiredCA also looks behind the current CA in the nodes' copy, because retiredCAs is lost with the other originals.
func (d secretsDir) isKeyOfRetiredCA(key []byte) bool {
	trusted := append(readCertificates(d.file(retiredCAs)), readCertificates(d.file("node/ca.pem"))...)
	return slices.ContainsFunc(trusted, func(ca *x509.Certificate) bool {
		_, err := auth.ParseCA(auth.Pair{Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw}), Key: key})
		return err == nil
	})
}

// restore writes a file. If it exists with other content, that is kept as NAME.damaged.
func (d secretsDir) restore(name string, content []byte, source string) error {
	old, err := os.ReadFile(d.file(name))
	if err == nil && slices.Equal(old, content) {
		return nil
	}
	if err == nil {
		if err := auth.WriteFile(d.file(name+".damaged"), old); err != nil {
			return err
		}
	}

	if err := auth.WriteFile(d.file(name), content); err != nil {
		return err
	}
	fmt.Fprintln(d.out, "recovered", d.file(name), "from", source)
	return nil
}

func (d secretsDir) copyBack(names ...string) error {
	for _, name := range names {
		content, err := os.ReadFile(d.file("node/" + name))
		if err == nil {
			err = d.restore(name, content, "the nodes' copy")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recoverCA creates a successor if the CA's key is lost. Nodes then trust both, so their certificates stay valid.
func (d secretsDir) recoverCA(archivedKey []byte) error {
	if err := d.copyBack("ca.pem"); err != nil {
		return err
	}
	if _, err := auth.ReadCA(d.file("ca")); err == nil {
		return nil
	}
	if archivedKey != nil {
		return d.restore("ca.key", archivedKey, "the archive")
	}

	old, err := os.ReadFile(d.file("ca.pem"))
	if err != nil {
		return err
	}
	_, pair, err := auth.NewCA(config.Default().Cluster, initCAValidity)
	if err != nil {
		return err
	}

	pair.Cert = append(pair.Cert, old...)
	if err := auth.WriteFile(d.file(retiredCAs), old); err != nil {
		return err
	}
	if err := pair.Write(d.file("ca")); err != nil {
		return err
	}
	fmt.Fprintf(d.out, "made a new CA, because its key is lost. The old certificates stay valid. Before you renew them, give %s to the "+
		"clients that bundle it\n", d.file("ca.pem"))
	return nil
}

// recoverSigningKeys keeps all keys with which the nodes verify tokens, and adds one that signs if there is none.
func (d secretsDir) recoverSigningKeys(archived []byte) error {
	keys, err := auth.ReadKeys(d.file("node/auth.json"))
	if err != nil {
		return err
	}

	signers, _ := auth.ParseKeys(archived) // there may be no archive
	for _, signer := range signers {
		if i := slices.IndexFunc(keys, func(k *auth.Key) bool { return k.ID == signer.ID }); i >= 0 {
			keys[i] = signer
		}
	}

	source := "the nodes' copy"
	if !slices.ContainsFunc(keys, (*auth.Key).CanSign) {
		signer, err := auth.NewKey(auth.EdDSA, "")
		if err != nil {
			return err
		}
		keys = slices.Insert(keys, 0, signer)
		source += ", with a new signing key. The tokens of the old one stay valid"
	}

	text, err := auth.EncodeKeys(keys)
	if err != nil {
		return err
	}
	return d.restore("auth.json", text, source)
}

// recoverTokens brings back the files of the roles' tokens. It revokes none: a browser or a cron job may still use a lost one.
func (d secretsDir) recoverTokens(archive secretsArchive) error {
	operators, err := readOperators(d.file("admin.tokens"))
	if err != nil {
		return fmt.Errorf("there is nothing to recover from: %w", err)
	}

	for _, role := range initRoles {
		name := role + ".token"
		if d.has(name) {
			continue
		}

		if _, isValid := auth.FindOperator(operators, strings.TrimSpace(string(archive[name]))); isValid {
			err = d.restore(name, archive[name], "the archive")
		} else {
			err = d.createIfMissing(name, func(file string) error { return d.addToken(file, role, func(string) bool { return false }) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readIssued reads a certificate that the CA has signed, or one of its predecessors whose key was lost.
func (d secretsDir) readIssued(ca *auth.CA, file string) (*x509.Certificate, error) {
	certificate, foreign := ca.ReadIssued(file)
	if foreign == nil {
		return certificate, nil
	}

	own := readCertificates(file)
	for _, retired := range readCertificates(d.file(retiredCAs)) {
		if len(own) > 0 && own[0].CheckSignatureFrom(retired) == nil {
			return own[0], nil
		}
	}
	return nil, foreign
}

// readCertificates returns the valid certificates in a PEM file, and none if it cannot be read.
func readCertificates(file string) (certificates []*x509.Certificate) {
	text, _ := os.ReadFile(file)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			certificates = append(certificates, certificate)
		}
	}
	return certificates
}
