package command

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/testkit"
)

func TestCompose_VerifiesChainButNotName(t *testing.T) {
	ca, caPair, err := auth.NewCA("public", time.Hour)
	testkit.Must(t, err)
	pair, err := ca.IssueServer(time.Hour, "play.example.com")
	testkit.Must(t, err)
	certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
	testkit.Must(t, err)

	for _, tc := range []struct {
		project              string
		trustsCA, canConnect bool
	}{{project: "mygame", trustsCA: true, canConnect: true}, {project: "mygame"}, {trustsCA: true}} {
		o := options{players: 1, access: accessOptions{tls: true}, nodes: nodeOptions{compose: tc.project}}
		site, err := o.buildSite()
		testkit.Must(t, err)
		site.Load.TLS.RootCAs = x509.NewCertPool()
		if tc.trustsCA {
			site.Load.TLS.RootCAs.AppendCertsFromPEM(caPair.Cert)
		}

		ours, theirs := net.Pipe()
		go func() {
			defer theirs.Close()
			server := &tls.Config{Certificates: []tls.Certificate{certificate}, MaxVersion: tls.VersionTLS12}
			_ = tls.Server(theirs, server).Handshake() // the client's result counts
		}()

		config := site.Load.TLS.Clone()
		config.ServerName = "127.0.0.1"
		if err := tls.Client(ours, config).Handshake(); (err == nil) != tc.canConnect {
			t.Errorf("%+v: Handshake = %v", tc, err)
		}
		ours.Close()
	}
}
