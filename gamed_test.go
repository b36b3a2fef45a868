//go:build integration

package gamed_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"gamed"
	"gamed/client"
	"gamed/game"
	"gamed/internal/testkit"
	"gamed/protocol"
)

// TestMain makes the test binary the server of ExampleMainWith when a test starts it.
func TestMain(m *testing.M) {
	if os.Getenv("BE_ARCADE") != "" {
		ExampleMainWith()
	}
	slog.SetDefault(slog.New(slog.DiscardHandler))
	os.Exit(testkit.Run(m))
}

func start(t *testing.T, opt gamed.Options, flags ...string) gamed.Addrs {
	t.Helper()
	node, err := gamed.New(opt, append(flags, freePorts...)...)
	testkit.Must(t, err)
	done := make(chan error)
	go func() { done <- node.Run(t.Context()) }()
	t.Cleanup(func() { t.Log("the node exited:", <-done) }) // nodes that stop together may miss each other's leave message
	testkit.Must(t, node.WaitReady(t.Context()))
	return node.Addrs()
}

func get(t *testing.T, url string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	testkit.Must(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testkit.Must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	testkit.Must(t, err)
	return string(text)
}

func TestRoutesAndMetrics(t *testing.T) {
	visits := prometheus.NewCounter(prometheus.CounterOpts{Name: "arcade_visits_total"})
	addrs := start(t, gamed.Options{
		Metrics: []prometheus.Collector{visits},
		Routes: map[string]http.Handler{"GET /news": http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			visits.Inc()
			_, _ = io.WriteString(w, "none")
		})},
	})

	if got := get(t, "http://"+addrs.Players+"/news"); got != "none" {
		t.Errorf("GET /news = %q, want \"none\"", got)
	}
	if !strings.Contains(get(t, "http://"+addrs.Admin+"/metrics"), "\narcade_visits_total 1\n") {
		t.Error("/metrics is missing arcade_visits_total 1")
	}
}

func TestCheckToken(t *testing.T) {
	t.Parallel()
	var hasPanicked atomic.Bool
	entered := make(chan struct{})
	release := make(chan struct{})
	whoami := func(_ game.None, c *game.PlayerContext, _ game.None) (string, error) { return c.Player(), nil }
	addrs := start(t, gamed.Options{
		Games: []game.Game{{Name: "me", Player: game.PlayerOf(game.Read("name", whoami, game.Role("vip")))}},
		CheckToken: func(_ context.Context, token string) (gamed.Identity, error) {
			switch {
			case token == "forged":
				return gamed.Identity{}, errors.New("secret details")
			case token == "slow":
				close(entered)
				<-release
			case token == "flaky" && !hasPanicked.Swap(true):
				panic("on purpose")
			}
			return gamed.Identity{Player: "holder-of-" + token, Role: "vip"}, nil
		},
	})

	login := func(opt client.Options) (name string, err error) {
		c, err := client.Dial(t.Context(), []string{addrs.Players}, opt)
		if err != nil {
			return "", err
		}
		defer c.Close()
		answer, err := c.Call(t.Context(), "me:", "name", nil)
		return name, errors.Join(err, answer.Decode(&name))
	}

	slow := make(chan error)
	go func() {
		_, err := login(client.Options{Token: "slow"})
		slow <- err
	}()
	<-entered
	if name, err := login(client.Options{Token: "good"}); err != nil || name != "holder-of-good" {
		t.Errorf("login while another CheckToken blocks = %q, %v; want holder-of-good", name, err)
	}

	close(release)
	testkit.Must(t, <-slow)
	if _, err := login(client.Options{Token: "flaky"}); err != nil {
		t.Errorf("login after a panic in CheckToken = %v, want a successful retry", err)
	}

	for _, opt := range []client.Options{{Token: "forged"}, {Name: "ann"}} {
		_, err := login(opt)
		if away, ok := errors.AsType[*client.GoawayError](err); !ok || away.Code != protocol.CodeBadToken ||
			strings.Contains(away.Reason, "secret") {
			t.Errorf("login(%+v) = %v, want bad_token without the error's text", opt, err)
		}
	}
}

func TestNew_RejectsInvalidOptions(t *testing.T) {
	check := func(context.Context, string) (gamed.Identity, error) { return gamed.Identity{}, nil }
	taken := prometheus.NewGauge(prometheus.GaugeOpts{Name: "gamed_player_sessions"})
	for want, tc := range map[string]struct {
		opt  gamed.Options
		flag string
	}{
		"--lisen":               {flag: "--lisen=x"},
		`"serve" is not a flag`: {flag: "serve"},
		"not authenticated":     {flag: "--listen=0.0.0.0:0"},
		"in the clear":          {gamed.Options{CheckToken: check}, "--listen=0.0.0.0:0"},
		"needs a key":           {gamed.Options{CheckToken: check}, "--guests"},
		"gamed_player_sessions": {gamed.Options{Metrics: []prometheus.Collector{taken}}, "--node=a"},
	} {
		if _, err := gamed.New(tc.opt, append(freePorts[:4:4], tc.flag)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("New(%s) = %v, want an error containing %q", tc.flag, err, want)
		}
	}
}

func TestMainWith(t *testing.T) {
	for args, want := range map[string]string{
		"greet --loud ann": "hello [--loud ann]\n",
		"node --help":      "\n  arcade node list\n",
		"gret":             "arcade: unknown command \"gret\"; did you mean arcade greet?",
		"demo":             "unknown command",
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], strings.Fields(args)...)
		cmd.Env = append(os.Environ(), "BE_ARCADE=1")
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("output of arcade %s does not contain %q:\n%s", args, want, out)
		}
	}
}
