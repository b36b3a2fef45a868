package auth

import (
	"bytes"
	"strings"
	"testing"

	"gamed/internal/testkit/tier"
)

func TestOperators(t *testing.T) {
	ada := NewOperatorToken()
	otto := NewOperatorToken()
	all, err := ParseOperators("# who may\n" + OperatorLine("admin", "ada", ada) + "\n\noperator otto " + otto + "\n")
	if err != nil || len(all) != 2 {
		t.Fatalf("ParseOperators = %v, %v, want 2 operators", all, err)
	}

	for token, want := range map[string]string{ada: "ada", otto: "otto", ada + "x": "", "": "", strings.ToUpper(ada): ""} {
		if o, ok := FindOperator(all, token); o.Name != want || ok != (want != "") {
			t.Errorf("FindOperator(%q) = %+v, want the name %q", token, o, want)
		}
	}

	if line := OperatorLine("admin", "ada", ada); strings.Contains(line, ada) {
		t.Error("OperatorLine leaks the token")
	}
	if one, err := ParseOperators(ada + "\n"); err != nil || one[0].Role != "admin" {
		t.Errorf("ParseOperators of a bare token = %v, %v, want an admin", one, err)
	}

	for text, want := range map[string]string{
		"":                                     "no admin token",
		"# nobody":                             "no admin token",
		"short":                                "at least 16",
		"root ada " + ada:                      "ROLE NAME TOKEN",
		"admin " + ada:                         "ROLE NAME TOKEN",
		ada + "\n" + otto:                      "ROLE NAME TOKEN",
		"admin ada sha256:00":                  "64 hexadecimal",
		"admin ada short":                      "at least 16",
		"admin a " + ada + "\nviewer b " + ada: "twice",
		strings.Repeat("viewer v "+ada+"\n", 300): "more than",
	} {
		all, err := ParseOperators(text)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseOperators(%.40q) = %v, %v, want an error with %q", text, all, err, want)
		} else if strings.Contains(err.Error(), ada) {
			t.Errorf("error leaks the token: %v", err)
		}
	}
}

func TestGossipKeyFiles(t *testing.T) {
	a := NewGossipKey()
	b := NewGossipKey()
	for _, keys := range []GossipKeys{{a}, {a, b}, {b, a}} {
		got, err := ParseGossipKeys(keys.Text())
		if err != nil || len(got) != len(keys) || !bytes.Equal(got[0], keys[0]) || !bytes.Equal(got[len(got)-1], keys[len(keys)-1]) {
			t.Errorf("ParseGossipKeys = %x, %v, want %x", got, err, keys)
		}
	}

	for text, want := range map[string]string{
		"":                  "no gossip key",
		"#x\n":              "no gossip key",
		"c2hvcnQ=":          "16, 24 or 32",
		"not base64 at all": "gossip key 1",
		GossipKeys{a}.Text() + GossipKeys{a}.Text():                 "the same",
		GossipKeys{a, b}.Text() + GossipKeys{NewGossipKey()}.Text(): "more than 2",
	} {
		if keys, err := ParseGossipKeys(text); err == nil || !strings.Contains(err.Error(), want) || keys != nil {
			t.Errorf("ParseGossipKeys(%.30q) = %v, want an error with %q", text, err, want)
		}
	}
}

// FuzzLines checks that parsing gossip keys and operators never panics, and returns only valid results.
func FuzzLines(base *testing.F) {
	f := tier.NewFuzzer(base)
	f.Add(GossipKeys{NewGossipKey()}.Text())
	f.Add("admin ada sha256:" + strings.Repeat("0", 64))
	f.Fuzz(func(t *testing.T, text string) {
		if keys, err := ParseGossipKeys(text); err == nil && (len(keys) < 1 || len(keys) > 2) {
			t.Fatalf("ParseGossipKeys = %v, want 1 or 2 keys", keys)
		}
		all, err := ParseOperators(text)
		for _, o := range all {
			if err != nil || o.Name == "" || o.Role == "" {
				t.Fatalf("ParseOperators returned %+v, %v, want a name, a role and no error", o, err)
			}
		}
	})
}
