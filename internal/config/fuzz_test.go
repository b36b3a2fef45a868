package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/testkit/tier"
)

// FuzzFile: whatever a configuration file contains, Load returns valid settings, or an error of one line that says what is wrong.
func FuzzFile(base *testing.F) {
	f := tier.NewFuzzer(base)
	for _, text := range []string{"", "listen: 127.0.0.1:7300\njoin: [a:1, b:2]\n", "listen: [", "a: &x [*x]", "? {}\n: {}",
		"rate-limit: off\nexpect: 3 # three\n",
		"listen: !!binary AAAA", "---\n---\n", "heartbeat: 1e999", "- a\n- b", "listen: |\n  127.0.0.1:1\n", "store: postgres://u:hidden@h/d\n" +
			"listen: 1\n"} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		file := filepath.Join(t.TempDir(), "gamed.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := Load(Input{File: file})
		if err != nil {
			if strings.Contains(err.Error(), "\n") || strings.Contains(err.Error(), "hidden@") {
				t.Fatalf("error = %q, want a single line without the password", err)
			}
			return
		}
		if err := l.Validate(); err != nil {
			t.Fatalf("Load accepted an invalid configuration: %v", err)
		}
	})
}
