//go:build integration

package mesh

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"sync/atomic"
	"testing"

	"gamed/internal/testkit"
)

func TestTLS(t *testing.T) {
	ca := newAuthority(t)
	with := func(name string) func(*Options) { return func(o *Options) { o.TLS = ca.config(name) } }
	a := start(t, id("node_A.1", 1), with("node_A.1"))
	z := start(t, id("z", 2), with("z"))
	know(a, z)
	awaitLinks(t, a, z)

	const n = 2000
	for i := range n {
		testkit.Await(t, "the queue has space", func() bool { return a.Send(z.self(), text(uint64(i+1), "x")) == nil })
	}

	testkit.Await(t, "all messages arrive", func() bool { return len(z.messages()) == n })
	for i, m := range z.messages() {
		if m.ref != uint64(i+1) {
			t.Fatalf("message %d: ref = %d, want %d", i, m.ref, i+1)
		}
	}

	z.stop()
	testkit.Await(t, "the link closes", func() bool { return a.counted("down") == 1 })
}

// A process without a certificate of our CA for its name gets no link, whichever side dials.
func TestTLS_RejectsInvalidCertificates(t *testing.T) {
	ca := newAuthority(t)
	other := newAuthority(t)
	z := start(t, id("z", 2), func(o *Options) { o.TLS = ca.config("z") })
	for name, rogue := range map[string]func(*Options){
		"no TLS":                           nil,
		"another CA":                       func(o *Options) { o.TLS = other.config("m") },
		"it trusts us not":                 func(o *Options) { o.TLS = ca.config("m"); o.TLS().RootCAs = other.pool },
		"another's name":                   func(o *Options) { o.TLS = ca.config("k") },
		"a certificate of the player port": func(o *Options) { o.TLS = ca.configFor("m", x509.ExtKeyUsageServerAuth) },
		"a certificate of a client":        func(o *Options) { o.TLS = ca.configFor("m", x509.ExtKeyUsageClientAuth) },
		"another wildcard":                 func(o *Options) { o.TLS = ca.config("*.gamed.internal") },
		"the name in capitals": func(o *Options) {
			o.TLS = ca.config("M")
		},
		"no certificate": func(o *Options) {
			o.TLS = ca.config("m")
			c := o.TLS()
			c.Certificates = nil
			c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, nil }
			c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &tls.Certificate{}, nil }
		},
	} {
		before := z.refusals("us", RefusedCertificate)
		m := start(t, id("m", 9), rogue)
		m.SetPeers([]Peer{z.peerOf()})
		z.SetPeers([]Peer{m.peerOf()})
		testkit.Await(t, name+" is rejected: "+m.logged(), func() bool { return z.refusals("us", RefusedCertificate) >= before+2 })
		if z.counted("up") > 0 || m.counted("up") > 0 {
			t.Errorf("%s: a link opened, want a rejection", name)
		}
		testkit.Await(t, name+" has a DialError", func() bool { p := m.Peers(); return len(p) == 1 && p[0].DialError != "" })
		z.SetPeers(nil)
		m.stop()
	}

	testkit.Await(t, "all peers are removed", func() bool { return len(z.Peers()) == 0 })
	if !strings.Contains(z.logged(), "certificate") {
		t.Errorf("log = %s, want a certificate error", z.logged())
	}
}

func TestTLS_RejectsIncompleteConfig(t *testing.T) {
	z := start(t, id("z", 2), nil)
	for _, c := range []*tls.Config{{}, {RootCAs: x509.NewCertPool()}} {
		o := z.opt
		o.TLS = fixed(c)
		if _, err := New(o); err == nil || !strings.Contains(err.Error(), "TLS") {
			t.Errorf("New = %v, want a TLS configuration error", err)
		}
	}
}

// The test replaces the CA in steps: first both CAs are trusted, then the nodes get new certificates, then only the new CA is trusted.
// Links survive until the last step. That closes the links whose certificates come from the old CA, and no such certificate is accepted
// again.
func TestTLS_CARotation(t *testing.T) {
	old := newAuthority(t)
	other := newAuthority(t)
	both := x509.NewCertPool()
	both.AddCert(old.cert)
	both.AddCert(other.cert)

	var configs [3]atomic.Pointer[tls.Config] // the configurations of a, m and z
	names := []string{"a", "m", "z"}
	use := func(i int, from *authority, roots *x509.CertPool) {
		c := from.config(names[i])()
		c.RootCAs = roots
		configs[i].Store(c)
	}

	var all []*node
	for i, name := range names {
		use(i, old, old.pool)
		all = append(all, start(t, id(name, uint64(i+1)), func(o *Options) { o.TLS = configs[i].Load }))
	}

	know(all...)
	awaitLinks(t, all...)
	for _, step := range []func(i int){func(i int) { use(i, old, both) }, func(i int) { use(i, other, both) }} {
		for i := range names[:2] { // z is not updated
			step(i)
			all[i].RecheckCertificates()
		}
	}

	for i, n := range all {
		if ups := n.counted("up"); ups != 2 || n.counted("down") > 0 {
			t.Fatalf("%s: %d ups and %d downs while the old CA is trusted, want 2 and 0", names[i], ups, n.counted("down"))
		}
	}

	for i := range names[:2] {
		use(i, other, other.pool)
		all[i].RecheckCertificates()
	}

	a := all[0]
	m := all[1]
	z := all[2]
	testkit.Await(t, "a and m have a new link, without z", func() bool {
		return a.up(m.self()) && m.up(a.self()) && !a.up(z.self()) && !m.up(z.self()) && !z.up(a.self()) && a.counted("up") >= 3
	})
	refused := a.refusals("us", RefusedCertificate)
	testkit.Await(t, "z retries and is rejected", func() bool { return a.refusals("us", RefusedCertificate) > refused })

	if a.up(z.self()) || !strings.Contains(a.logged(), "reason=certificate") {
		t.Errorf("want z unlinked and reason=certificate in the log; log = %s", a.logged())
	}

	use(2, other, other.pool)
	awaitLinks(t, all...)
}
