//go:build integration && unix

package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/testkit"
)

// The commands at the top of docker-compose.islands.yml work: a player on each island wins half of the prize.
//
// It is not parallel. Docker starts a process for each health check, here five in two seconds, and beside four other stacks on two cores
// they exceed the check's timeout.
func TestComposeIslands(t *testing.T) {
	s := newStack(t, ".", "COMPOSE_FILE=docker-compose.islands.yml")
	hub := s.choosePort("GAMED_PORT_1")
	islands := []string{s.choosePort("GAMED_PORT_2"), s.choosePort("GAMED_PORT_3")}
	s.choosePort("GAMED_ADMIN_PORT_1")
	s.run("docker", "tag", serverImage(t), s.image)
	s.compose("up", "--detach")

	s.await(time.Minute, "five healthy containers", func() error {
		if got := s.run("docker", "ps", "--quiet", "--filter", "health=healthy", "--filter", "name="+s.project); len(strings.Fields(got)) != 5 {
			return fmt.Errorf("healthy containers: %q", got)
		}
		return nil
	})

	for _, addr := range islands {
		asked := make(chan struct{}, 1)
		c, err := client.Dial(t.Context(), []string{addr}, client.Options{Name: "ann", OnPush: func(p client.Push) {
			if p.Event == "question" {
				asked <- struct{}{}
			}
		}})

		testkit.Must(t, err)
		defer c.Close()

		topic, err := c.Branch(t.Context(), "trivia:friday..4")
		testkit.Must(t, err)
		_, err = c.Join(t.Context(), topic)
		testkit.Must(t, err)

		go func() {
			select {
			case <-asked:
				_, _ = c.Call(t.Context(), topic, "answer", map[string]int{"q": 1, "choice": 0}) // a failure shows in the winners
			case <-t.Context().Done():
			}
		}()
	}

	file := filepath.Join(t.TempDir(), "show.json")
	testkit.Must(t, os.WriteFile(file, []byte(`[{"text":"?","choices":["a","b"],"answer":0,"seconds":5}]`), 0o600))
	out := s.run(testkit.Gamed(t), "show", "run", "friday..4", file, "--addr", hub, "--prize=100", "--pause=0s", "--wait-players=2")
	if !strings.Contains(out, "2 winners, 50 each") {
		t.Errorf("gamed show run printed:\n%s\nwant 2 winners with 50 each", out)
	}
}
