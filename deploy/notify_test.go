//go:build integration && unix

package deploy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/textproto"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

const alertmanagerProgram = "prometheus-alertmanager"

// inbox collects notifications.
type inbox struct {
	addr string

	mu       sync.Mutex
	messages []string
}

func (in *inbox) add(message string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.messages = append(in.messages, message)
}

// has reports whether one message has all of the words.
func (in *inbox) has(words ...string) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.ContainsFunc(in.messages, func(message string) bool {
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(message, word) })
	})
}

func (in *inbox) await(t *testing.T, words ...string) {
	t.Helper()
	if !testkit.Within(3*time.Minute, func() bool { return in.has(words...) }) {
		t.Fatalf("no notification with %q has arrived", words)
	}
}

// listenForWebhooks records the path and the body of each request.
func listenForWebhooks(t *testing.T, host string) *inbox {
	t.Helper()
	l, err := net.Listen("tcp", host+":0")
	testkit.Must(t, err)

	in := &inbox{addr: l.Addr().String()}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		in.add(r.URL.Path + " " + string(body))
	})}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return in
}

// listenForMail speaks enough SMTP to receive messages.
func listenForMail(t *testing.T) *inbox {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { _ = l.Close() })

	in := &inbox{addr: l.Addr().String()}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			text := textproto.NewConn(conn)
			_ = text.PrintfLine("220 ready")
			for line, err := text.ReadLine(); err == nil && line != "QUIT"; line, err = text.ReadLine() {
				if line == "DATA" {
					_ = text.PrintfLine("354 go on")
					message, _ := text.ReadDotBytes()
					in.add(string(message))
				}
				_ = text.PrintfLine("250 ok")
			}
			_ = text.PrintfLine("221 bye")
			_ = text.Close()
		}
	}()
	return in
}

// alertmanagerSettings runs gamed init with some variables, and returns the file that it has written.
func alertmanagerSettings(t *testing.T, env ...string) string {
	t.Helper()
	dir := t.TempDir()
	output(t, "", env, testkit.Gamed(t), "init", dir)
	return dir + "/monitoring/alertmanager.yml"
}

// startAlertmanager returns the address of an Alertmanager with the settings of gamed init.
func startAlertmanager(t *testing.T, env ...string) string {
	t.Helper()
	addr := fmt.Sprint("127.0.0.1:", port.Free(t))
	cmd := exec.CommandContext(t.Context(), tier.RequireProgram(t, alertmanagerProgram, alertmanagerProgram),
		"--config.file="+alertmanagerSettings(t, env...), "--storage.path="+t.TempDir(), "--cluster.listen-address=",
		"--web.listen-address="+addr, "--log.level=error")
	cmd.Stderr = os.Stderr
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // killed when the test's context was canceled
	return addr
}

// TestAlerts_ReachAPerson runs the real rules in a Prometheus that finds no node.
func TestAlerts_ReachAPerson(t *testing.T) {
	t.Parallel()
	hooks, mail := listenForWebhooks(t, "127.0.0.1"), listenForMail(t)
	prometheus(t, "1s", nil,
		startAlertmanager(t, "GAMED_ALERTS_TO=http://"+hooks.addr+"/person", "GAMED_HEARTBEAT_URL=http://"+hooks.addr+"/switch"),
		startAlertmanager(t, "GAMED_ALERTS_TO=ops@example.com", "GAMED_SMTP=smtp://"+mail.addr+"?from=gamed@example.com"))

	hooks.await(t, "/switch", "Watchdog")
	hooks.await(t, "/person", "ClusterDown", "Nobody can play")
	mail.await(t, "To: ops@example.com", "From: gamed@example.com", "ClusterDown")
	mail.await(t, "Watchdog")
	hooks.await(t, "/person", "Watchdog") // the switch cannot tell that the person's webhook was revoked
	if hooks.has("/switch", "ClusterDown") {
		t.Error("an alert has gone to the wrong receiver")
	}
}

func TestAlertmanager_AcceptsAllSettings(t *testing.T) {
	t.Parallel()
	amtool := tier.RequireProgram(t, "amtool", alertmanagerProgram)
	for _, env := range [][]string{
		nil,
		{"GAMED_ALERTS_TO=https://hooks.slack.com/services/a/b"},
		{"GAMED_ALERTS_TO=https://discord.com/api/webhooks/1/a"},
		{"GAMED_ALERTS_TO=https://example.com/hook?a=1&b='2'#x"},
		{"GAMED_ALERTS_TO=a@example.com, b@example.com", "GAMED_SMTP=smtp://a%40example.com:p%22%3A%20w@mail.example.com:465"},
	} {
		output(t, "", nil, amtool, "check-config", alertmanagerSettings(t, env...))
	}
}

func TestAlertmanager_FailsWithTheMistake(t *testing.T) {
	t.Parallel()
	said, err := exec.CommandContext(t.Context(), tier.RequireProgram(t, "amtool", alertmanagerProgram), "check-config",
		alertmanagerSettings(t, "GAMED_ALERTS_TO=ops@example.com")).CombinedOutput()
	if err == nil || !strings.Contains(string(said), "GAMED_SMTP must name a mail server") {
		t.Errorf("amtool: %v, %s; want a failure with the reason", err, said)
	}
}
