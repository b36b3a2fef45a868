package cli

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/testkit"
)

// signCertificate returns a certificate that is valid from firstDay to lastDay, counted from now. Without a signer it signs itself.
func signCertificate(t *testing.T, signer *auth.Pair, template x509.Certificate, firstDay, lastDay int) auth.Pair {
	t.Helper()
	public, key, err := ed25519.GenerateKey(nil)
	testkit.Must(t, err)
	template.Subject = pkix.Name{CommonName: rand.Text()}
	template.BasicConstraintsValid = true
	template.NotBefore = time.Now().AddDate(0, 0, firstDay)
	template.NotAfter = time.Now().AddDate(0, 0, lastDay)

	parent := tls.Certificate{Leaf: &template, PrivateKey: key}
	if signer != nil {
		parent, err = tls.X509KeyPair(signer.Cert, signer.Key)
		testkit.Must(t, err)
	}

	der, err := x509.CreateCertificate(rand.Reader, &template, parent.Leaf, public, parent.PrivateKey.(crypto.Signer))
	testkit.Must(t, err)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	testkit.Must(t, err)
	return auth.Pair{Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})}
}

func forNames(names ...string) x509.Certificate { return x509.Certificate{DNSNames: names} }

func newTestCA(t *testing.T, signer *auth.Pair) *auth.Pair {
	t.Helper()
	ca := signCertificate(t, signer, x509.Certificate{IsCA: true}, -1000, 1000)
	return &ca
}

// ageCertificates replaces the certificates of nodes and players with ones of the directory's CA that are valid on other days.
func ageCertificates(t *testing.T, dir string, firstDay, lastDay int) {
	t.Helper()
	ca := &auth.Pair{Cert: []byte(readText(t, dir+"/ca.pem")), Key: []byte(readText(t, dir+"/ca.key"))}
	for _, name := range pairNames {
		old := readCertificates(dir + "/" + name + ".pem")[0]
		template := x509.Certificate{DNSNames: old.DNSNames, IPAddresses: old.IPAddresses, ExtKeyUsage: old.ExtKeyUsage}
		testkit.Must(t, secretsDir{path: dir}.replacePair(name, signCertificate(t, ca, template, firstDay, lastDay)))
	}
}

func TestInit_RenewsOwnCertificatesWhenDue(t *testing.T) {
	for _, tc := range []struct{ firstDay, lastDay, renewed int }{
		{firstDay: -240, lastDay: 125, renewed: 0}, {firstDay: -250, lastDay: 115, renewed: 2},
		{firstDay: -400, lastDay: -35, renewed: 2}, {firstDay: 100, lastDay: 465, renewed: 2},
	} {
		dir := t.TempDir()
		ok(t, "init", dir, "--hosts", "play.example.com")
		ca := readText(t, dir+"/ca.pem")
		ageCertificates(t, dir, tc.firstDay, tc.lastDay)

		if said := ok(t, "init", dir); strings.Count(said, "renewed") != tc.renewed || readText(t, dir+"/ca.pem") != ca {
			t.Errorf("%+v: init printed %q, or has changed the CA", tc, said)
		}
		expectTrusted(t, dir, ok(t, "token", "--auth-key-file", dir+"/auth.json", "ann"), readText(t, dir+"/admin.token"))
		testkit.Must(t, readCertificates(dir + "/node/players.pem")[0].VerifyHostname("play.example.com"))
	}
}

func TestInit_LeavesRenewalToPerson(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare func(dir string)
		kept    string
	}{
		"another issuer": {kept: "players.pem", prepare: func(dir string) {
			testkit.Must(t, signCertificate(t, newTestCA(t, nil), forNames("play.example.com"), -80, 10).Write(dir+"/players"))
		}},
		"a retired CA": {kept: "players.pem", prepare: func(dir string) {
			loseOriginals(t, dir)
		}},
		"a revoked certificate": {kept: "nodes.pem", prepare: func(dir string) { ok(t, "certs", "revoke", dir, "nodes") }},
	} {
		dir := t.TempDir()
		ok(t, "init", dir)
		ageCertificates(t, dir, -350, 15)
		tc.prepare(dir)

		before := readTree(t, dir)
		want := before[tc.kept] + before["node/"+tc.kept]
		said := ok(t, "init", dir, "--recover", "--hosts", "new.example.com")
		if !strings.Contains(want, readText(t, dir+"/node/"+tc.kept)) {
			t.Errorf("%s: %s was replaced; init printed %q", name, tc.kept, said)
		}
	}
}

// A certificate cannot outlast its CA. init must neither extend the CA, nor issue the same certificate again and again.
func TestInit_RenewsOnlyUntilCAExpires(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, signCertificate(t, nil, x509.Certificate{IsCA: true}, -3640, 10).Write(dir+"/ca"))
	ok(t, "init", dir)
	ageCertificates(t, dir, -354, 11)

	before := readTree(t, dir)
	if ok(t, "init", dir); !maps.Equal(before, readTree(t, dir)) {
		t.Error("init has changed files, although the CA expires before the certificates")
	}
}

// The power fails between the new key and the new certificate.
func TestInit_FinishesInterruptedRenewal(t *testing.T) {
	dir := t.TempDir()
	ok(t, "init", dir)
	next := signCertificate(t, newTestCA(t, nil), forNames("play.example.com"), -1, 89)
	testkit.Must(t, os.Rename(dir+"/players.pem", dir+"/old"))
	testkit.Must(t, os.Mkdir(dir+"/players.pem", 0o700))
	if (secretsDir{path: dir}).replacePair("players", next) == nil {
		t.Fatal("replacePair has overwritten a directory")
	}
	testkit.Must(t, os.Remove(dir+"/players.pem"))
	testkit.Must(t, os.Rename(dir+"/old", dir+"/players.pem"))

	ok(t, "init", dir)
	if files := readTree(t, dir); files["node/players.pem"] != string(next.Cert) || files["node/players.key"] != string(next.Key) {
		t.Error("the nodes do not have the new certificate and its key")
	}
}

func TestInit_ChecksPlayersCertificate(t *testing.T) {
	root := newTestCA(t, nil)
	intermediate := newTestCA(t, root)
	play := forNames("play.example.com")
	forClients := x509.Certificate{DNSNames: play.DNSNames, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}

	for name, tc := range map[string]struct {
		leaf      x509.Certificate
		firstDay  int
		hosts     string
		chain     []byte
		isRefused bool
		said      string
	}{
		"a name in use":         {leaf: play, chain: intermediate.Cert, said: "no public CA"},
		"a wildcard":            {leaf: forNames("*.example.com"), chain: intermediate.Cert},
		"a new host":            {leaf: forNames("www.example.com"), hosts: "www.example.com", chain: intermediate.Cert},
		"no chain":              {leaf: play, said: "fullchain.pem"},
		"the wrong chain":       {leaf: play, chain: root.Cert, said: "fullchain.pem"},
		"another name":          {leaf: forNames("www.example.com"), isRefused: true, said: "GAMED_HOSTS"},
		"only localhost shared": {leaf: forNames("www.example.com", "localhost"), isRefused: true, said: "play.example.com"},
		"expired":               {leaf: play, firstDay: -91, isRefused: true, said: "expired"},
		"not valid yet":         {leaf: play, firstDay: 1, isRefused: true, said: "not valid before"},
		"for clients":           {leaf: forClients, isRefused: true, said: "serverAuth"},
	} {
		dir := t.TempDir()
		ok(t, "init", dir, "--hosts", "play.example.com")
		before := readTree(t, dir)
		pair := signCertificate(t, intermediate, tc.leaf, tc.firstDay, tc.firstDay+90)

		tm := newTerminal()
		tm.Stdin = strings.NewReader(string(slices.Concat(pair.Cert, tc.chain, pair.Key)))
		code := tm.run("init", dir, "--hosts="+tc.hosts, "--players-certificate", "-")
		if (code != cmdkit.ExitOK) != tc.isRefused || !strings.Contains(tm.err.String(), tc.said) {
			t.Errorf("%s: exit code %d, %q; want a refusal: %t, and %q", name, code, tm.err.String(), tc.isRefused, tc.said)
		}

		after := readTree(t, dir)
		isInstalled := after["node/players.key"] == string(pair.Key)
		if isInstalled == tc.isRefused || maps.Equal(before, after) != tc.isRefused {
			t.Errorf("%s: installed = %t, or a refusal has changed files", name, isInstalled)
		}
	}
}

func TestInit_AcceptsCompleteChainSilently(t *testing.T) {
	root := newTestCA(t, nil)
	intermediate := newTestCA(t, root)
	file := t.TempDir() + "/file"
	testkit.Must(t, root.Write(file))
	pair := signCertificate(t, intermediate, forNames("play.example.com"), -1, 89)

	b, err := readBundle(standardStream, strings.NewReader(string(slices.Concat(pair.Cert, intermediate.Cert, pair.Key))))
	testkit.Must(t, err)
	if problem := b.diagnoseChain(readCertificates(file + ".pem")); problem != "" {
		t.Errorf("diagnoseChain = %q, want no problem", problem)
	}
}

func TestInit_InstallsCertificateOfDomain(t *testing.T) {
	dir, file := t.TempDir(), t.TempDir()+"/"+acmeFile
	env := []string{"GAMED_DOMAIN=play.example.com", "GAMED_INIT_ACME_FILE=" + file}
	public := newTestCA(t, nil)
	publish := func(name string, lastDay int) string {
		pair := signCertificate(t, public, forNames(name), lastDay-45, lastDay)
		testkit.Must(t, os.WriteFile(file, slices.Concat(pair.Key, pair.Cert), 0o600))
		return string(pair.Cert)
	}
	expectServed := func(when, want string) {
		t.Helper()
		if code := newTerminal(env...).run("init", dir); code != cmdkit.ExitOK || readText(t, dir+"/node/players.pem") != want {
			t.Fatalf("%s: exit code %d, or the nodes have another certificate", when, code)
		}
	}

	newTerminal(env...).run("init", dir)
	interim := readText(t, dir+"/node/players.pem")
	testkit.Must(t, readCertificates(dir + "/node/players.pem")[0].VerifyHostname("play.example.com"))

	first := publish("play.example.com", 40)
	testkit.Must(t, os.Chtimes(dir+"/players.pem", time.Time{}, time.Now().Add(5*time.Second))) // stays recent on a busy machine
	expectServed("before the nodes have read the interim certificate", interim)
	testkit.Must(t, os.Chtimes(dir+"/players.pem", time.Time{}, time.Now().Add(-time.Minute)))
	expectServed("the first certificate", first)

	publish("www.example.com", 44)
	expectServed("after one for another name", first)
	publish("play.example.com", -1)
	expectServed("after an expired one", first)
	expectServed("a renewal", publish("play.example.com", 44))

	if tm := newTerminal(env...); tm.run("init", dir, "--players-certificate", file) != cmdkit.ExitUsage {
		t.Error("--players-certificate was accepted beside GAMED_DOMAIN, whose certificate would replace it")
	}

	expired := signCertificate(t, public, forNames("play.example.com"), -46, -1)
	testkit.Must(t, expired.Write(dir+"/players"))
	publish("play.example.com", -1)
	expectServed("while the authority is down", string(expired.Cert))

	testkit.Must(t, os.Remove(file)) // a restore on a new machine
	newTerminal(env...).run("init", dir)
	expectTrusted(t, dir, ok(t, "token", "--auth-key-file", dir+"/auth.json", "ann"), readText(t, dir+"/admin.token"))
}

func TestInit_NamesWhatDomainNeeds(t *testing.T) {
	for _, tc := range []struct{ domain, bind, want string }{
		{domain: "play.example.com", bind: "127.0.0.1", want: "error: GAMED_DOMAIN needs GAMED_BIND"},
		{domain: "https://play.example.com", bind: "0.0.0.0", want: "error: GAMED_DOMAIN: "},
		{domain: "play.example.com", bind: "0.0.0.0", want: "the profile acme, and port 443"},
	} {
		tm := newTerminal("GAMED_DOMAIN="+tc.domain, "GAMED_INIT_ACME_FILE="+t.TempDir()+"/"+acmeFile)
		if code := tm.run("init", t.TempDir(), "--bind", tc.bind); code != cmdkit.ExitOK || !strings.Contains(tm.err.String(), tc.want) {
			t.Errorf("%+v: exit code %d, %q", tc, code, tm.err.String())
		}
	}
}

// GAMED_ACME_DIRECTORY may name a staging server, whose certificates no browser accepts.
func TestInit_WarnsOfChainOfDomain(t *testing.T) {
	dir, file := t.TempDir(), t.TempDir()+"/"+acmeFile
	intermediate := newTestCA(t, newTestCA(t, nil))
	pair := signCertificate(t, intermediate, forNames("play.example.com"), -1, 44)
	testkit.Must(t, os.WriteFile(file, slices.Concat(pair.Key, pair.Cert, intermediate.Cert), 0o600))
	ok(t, "init", dir, "--hosts", "play.example.com")
	testkit.Must(t, os.Chtimes(dir+"/players.pem", time.Time{}, time.Now().Add(-time.Minute)))

	tm := newTerminal("GAMED_DOMAIN=play.example.com", "GAMED_INIT_ACME_FILE="+file)
	tm.run("init", dir)
	if said := tm.out.String(); !strings.Contains(said, "staging") || readText(t, dir+"/node/players.key") != string(pair.Key) {
		t.Errorf("init printed %q, want the certificate installed with a warning", said)
	}
}
