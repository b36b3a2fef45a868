//go:build integration && unix

package deploy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/testkit"
)

// testFullProxy shrinks the proxy and fills it with players. Operators must still get through, and see that it is full.
func (s *stack) testFullProxy(t *testing.T) {
	const openFiles = 600
	env := s.env
	s.env = append(s.env, fmt.Sprint("GAMED_PROXY_NOFILE=", openFiles))
	s.compose("up", "--detach", "--no-deps", "proxy")
	s.awaitHealthy(3)

	check := func() string {
		out, _ := s.try(testkit.Gamed(t), "check", "--limits", "--admin", s.console) // it fails when the proxy is full
		return out
	}
	var limit int
	_, row, _ := strings.Cut(check(), "\nproxy_connections")
	if _, err := fmt.Sscan(row, &limit); err != nil || limit < 1 || limit > openFiles/2 {
		t.Fatalf("the proxy's limit is %q, want 1 to %d", row, openFiles/2)
	}

	var players []*client.Client
	for i := range limit {
		players = append(players, logIn(t, s.players, fmt.Sprint("full-", i), nil))
	}
	if c, err := client.Dial(t.Context(), []string{s.players}, client.Options{Name: "extra", DialTimeout: time.Second}); err == nil {
		c.Abort()
		t.Errorf("the proxy accepted more than %d players", limit)
	}
	if out, want := check(), fmt.Sprintf("! proxy_connections: %d of %[1]d", limit); !strings.Contains(out, want) {
		t.Errorf("gamed check printed:\n%s\nwant %q", out, want)
	}

	ip := s.run("docker", "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", s.compose("ps", "-q", "proxy"))
	resp, metrics := get(t, nil, "http://"+ip+":8405/metrics?scope=global")
	for _, name := range []string{"haproxy_process_current_connections", "haproxy_process_max_connections"} {
		if resp.StatusCode != http.StatusOK || !strings.Contains(metrics, "\n"+name+" ") {
			t.Errorf("the proxy's metrics (%s) are missing %s, which the alert ProxyFull needs", resp.Status, name)
		}
	}

	for _, c := range players {
		testkit.Must(t, c.Close())
	}
	s.env = env
	s.compose("up", "--detach", "--no-deps", "proxy")
	s.awaitHealthy(3)
}
