package demo

import (
	"net/http"
	"testing"

	"gamed/internal/cli"
)

func TestQuizPage_RejectsOtherHostNames(t *testing.T) {
	url, err := (&demo{env: &cli.Env{Program: Program()}}).startPageServer(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	for host, want := range map[string]int{"localhost:80": 200, "127.0.0.1:80": 200, "evil.example:80": 404} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = host
		req.Close = true
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("status for Host %s = %s, want %d", host, res.Status, want)
		}
	}
}
