package secrets

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/config"
	"gamed/internal/testkit"
)

func TestPlayersCertificate_WarnsOfOtherNames(t *testing.T) {
	ca := []*issued{issue(t, nil, 400)}
	for history, wantsWarning := range map[string]bool{ // the names of each certificate in turn
		"play.example.com play.example.com":                               false,
		"play.example.com www.example.com":                                true,
		"play.example.com,localhost www.example.com,localhost":            true,
		"play.example.com www.example.com mail.example.com":               true,
		"play.example.com www.example.com play.example.com":               false,
		"play.example.com www.example.com mail.example.com *.example.com": false,
		"play.example.com www.example.com www.example.com":                false,
		"play.example.com,old.example.com play.example.com":               false,
		"*.example.com play.example.com":                                  false,
		"localhost play.example.com":                                      false,
	} {
		var s loaded
		for names := range strings.FieldsSeq(history) {
			next := issueFor(t, ca[0], -1, 89, strings.Split(names, ",")...)
			if s.Set == nil {
				s = load(t, ca, ca, []*issued{next})
			}
			writeChain(t, s.cfg.TLSCert, next)
			testkit.Must(t, s.Reload())
		}

		testkit.Must(t, s.Reload()) // a SIGHUP changes nothing
		hasWarning := strings.Contains(fmt.Sprint(s.Findings()), `the last one was for "play.example.com"`)
		if hasWarning != wantsWarning || s.wouldAlert(t) != wantsWarning {
			t.Errorf("%s: findings = %v, alert = %t, want a warning: %t", history, s.Findings(), s.wouldAlert(t), wantsWarning)
		}
	}
}

func TestPlayersCertificate_RefusesExpiredFile(t *testing.T) {
	ca := []*issued{issue(t, nil, 400)}
	s := load(t, ca, ca, ca)
	writeChain(t, s.cfg.TLSCert, issue(t, ca[0], -1))
	if err := s.Reload(); err == nil || !strings.Contains(err.Error(), "expired") || len(s.Findings()) != 1 {
		t.Errorf("Reload = %v, findings = %v, want an error about the expiry, and one finding", err, s.Findings())
	}
	if reasons := s.WhyNobodyCanLogIn(); len(reasons) > 0 {
		t.Errorf("WhyNobodyCanLogIn = %q, want the old certificate in use", reasons)
	}
}

// The kubelet writes a changed Secret into a new directory, and replaces the link ..data. The paths that the node knows do not change.
func TestPlayersCertificate_FollowsKubernetesSecret(t *testing.T) {
	dir := t.TempDir()
	publish := func(chain ...*issued) {
		version := t.TempDir()
		writeChain(t, filepath.Join(version, "tls.crt"), chain...)
		testkit.Must(t, os.Symlink(version, filepath.Join(dir, "..data_tmp")))
		testkit.Must(t, os.Rename(filepath.Join(dir, "..data_tmp"), filepath.Join(dir, "..data")))
	}

	ca := issue(t, nil, 400)
	publish(issue(t, ca, 100))
	cfg := &config.Config{TLSCert: filepath.Join(dir, "tls.crt"), TLSKey: filepath.Join(dir, "tls.key")}
	testkit.Must(t, os.Symlink("..data/tls.crt", cfg.TLSCert))
	testkit.Must(t, os.Symlink("..data/tls.crt.key", cfg.TLSKey))
	s, err := Load(cfg, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
	testkit.Must(t, err)

	renewed := issue(t, ca, 200)
	publish(renewed, ca) // a different size, so the change is detected even with the same mtime
	testkit.Must(t, s.reloadFiles(false))
	served, err := s.PlayersTLS.GetCertificate(nil)
	testkit.Must(t, err)
	if !served.Leaf.Equal(renewed.cert) {
		t.Errorf("the served certificate expires on %v, want the renewed one", served.Leaf.NotAfter)
	}
}
