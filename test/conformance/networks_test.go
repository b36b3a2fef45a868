//go:build integration && linux

package conformance

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"gamed"
	"gamed/game"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// noise returns a text that compresses badly, so that it is slow on a WebSocket too.
func noise(size int) string {
	b := make([]byte, size)
	_, _ = rand.Read(b)
	for i := range b {
		b[i] = '#' + b[i]%('~'-'#')
	}
	return strings.ReplaceAll(string(b), `\`, "!")
}

type (
	purse    struct{ Purchases int }
	world    struct{ Tiles []string }
	saveFile struct{ Data string }
)

var shop = game.Game{Name: "shop",
	Player: game.PlayerOf(
		game.On("buy", func(p *purse, _ *game.PlayerContext, _ saveFile) (purse, error) {
			p.Purchases++
			return *p, nil
		}),
		game.Read("load", func(purse, *game.PlayerContext, game.None) (saveFile, error) {
			return saveFile{Data: noise(100_000)}, nil
		}))}

var worlds = game.Game{Name: "world", Room: game.RoomOf(
	game.OnCreate(func(w *world, _ *game.RoomContext) {
		w.Tiles = slices.Repeat([]string{noise(15_000)}, 80) // each is compressed by itself
	}),
	game.Sync(func(w world, _ *game.RoomContext) world { return w }))}

// In the test's own network, packets to 10.9.0.0/24 and 2001:db8:dead::/64 vanish. The nodes listen on all other addresses.
const (
	networkSetup = `ip link set lo up; ip addr add 2001:db8::1/64 dev lo nodad; ip addr add 10.8.0.1/32 dev lo
		ip link add void type veth peer name void2; ip link set void up; ip link set void2 up
		ip addr add 10.9.0.1/24 dev void; ip addr add 2001:db8:dead::1/64 dev void nodad
		for dead in 10.9.0.2 10.9.0.3 2001:db8:dead::2; do ip neigh add $dead lladdr 02:00:00:00:00:01 dev void; done
		mount --bind "$0/hosts" /etc/hosts; mount --bind "$0/gai.conf" /etc/gai.conf; exec "$@"`
	hostsFile = `127.0.0.1 localhost
		2001:db8::1 only-ipv6.test
		2001:db8:dead::2 broken-ipv6.test
		10.8.0.1 broken-ipv6.test
		10.9.0.2 dead-addresses.test
		10.9.0.3 dead-addresses.test
		10.8.0.1 dead-addresses.test
		127.0.0.1 not-in-certificate.test
	`
	// The resolver would otherwise prefer the address of its own machine.
	resolverConfig = "precedence ::/0 40\nprecedence ::ffff:10.9.0.0/120 30\nprecedence ::ffff:0:0/96 10\n"
)

// runInOwnNetwork repeats the test in a process with its own network and host names. It returns false in that process.
func runInOwnNetwork(t *testing.T) (isDone bool) {
	const marker = "GAMED_TEST_IN_OWN_NETWORK"
	if os.Getenv(marker) != "" {
		return false
	}

	tier.RequireProgram(t, "ip", "iproute2")
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "hosts"), []byte(strings.ReplaceAll(hostsFile, "\t", "")), 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "gai.conf"), []byte(resolverConfig), 0o600))

	args := []string{"--net", "--mount", "sh", "-ec", networkSetup, dir, os.Args[0], "-test.v", "-test.run=^" + t.Name() + "$"}
	if os.Getuid() != 0 {
		args = append([]string{"--map-root-user"}, args...)
	}
	cmd := exec.CommandContext(t.Context(), tier.RequireProgram(t, "unshare", "util-linux"), args...)
	cmd.Env = append(os.Environ(), marker+"=1")
	out, err := cmd.CombinedOutput()
	t.Log(strings.ReplaceAll("\n"+string(out), "\n", "\n| "))
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
		t.Errorf("the test has not passed in its own network: %v", err)
	}
	return true
}

// writeCertificates writes ca.pem, and cert.pem and key.pem for a node, into a new folder.
func writeCertificates(t *testing.T, validFor time.Duration) (dir string) {
	dir = t.TempDir()
	write := func(name, kind string, der []byte, err error) {
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	caKey, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	now := time.Now()

	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "test CA"}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	write("ca.pem", "CERTIFICATE", der, err)
	ca, err = x509.ParseCertificate(der)
	testkit.Must(t, err)

	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "node"}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(validFor),
		DNSNames: []string{"localhost", "only-ipv6.test", "broken-ipv6.test", "dead-addresses.test"}}
	der, err = x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey)
	write("cert.pem", "CERTIFICATE", der, err)
	der, err = x509.MarshalPKCS8PrivateKey(key)
	write("key.pem", "PRIVATE KEY", der, err)
	return dir
}

// trial is one scenario with one library over one transport.
type trial struct {
	*testing.T
	startDriver func(t *testing.T) *Driver
	driver      *Driver // shared with other trials, unless the scenario replaces it
	app         *Client
	scheme      string
	port        string // of the node
	ca          string // file
	awaitOthers func() // waits until all trials have logged in. Starting the drivers takes the whole machine for seconds
}

func (tr *trial) newLink(down, up int) *mobileLink {
	return (&mobileLink{node: "127.0.0.1:" + tr.port, down: down, up: up}).open(tr.T)
}

func (tr *trial) do(command ...any) {
	tr.Helper()
	testkit.Must(tr, tr.app.Do(command))
}

// dial begins to connect a new app.
func (tr *trial) dial(host, port string, options map[string]any) {
	tr.app = tr.driver.Client(tr.Name())
	options["addresses"] = []any{tr.scheme + "://" + host + ":" + port}
	options["ca"] = tr.ca
	if options["guest"] == nil {
		options["name"] = strings.ReplaceAll(strings.TrimPrefix(tr.Name(), "TestBadNetworks/"), "/", ".")
	}
	tr.do("connect", options)
	tr.Cleanup(func() { _ = tr.app.Do([]any{"close"}) })
}

func (tr *trial) connectOver(link *mobileLink, timeout time.Duration) {
	tr.Helper()
	_, port, _ := net.SplitHostPort(link.addr)
	tr.dial("localhost", port, map[string]any{"timeout": timeout.Seconds()})
	tr.see(`["connected",{}]`)
	tr.awaitOthers()
}

// see waits for reports, in any order. Any other reply fails the test. A busy machine may cause further reconnects and errors.
func (tr *trial) see(patterns ...string) {
	tr.Helper()
	for timeout := time.After(testkit.Timeout); len(patterns) > 0; {
		select {
		case report := <-tr.app.Reports():
			i := slices.IndexFunc(patterns, func(text string) bool {
				pattern, _ := decode([]byte(text))
				return names{}.match(pattern, report)
			})
			switch {
			case i >= 0:
				patterns = slices.Delete(patterns, i, i+1)
			case len(report) == 0 || report[0] == "reply" || report[0] == "lost":
				tr.Fatalf("the app reports %.200s, want one of %s", encode(report), patterns)
			}
		case <-timeout:
			tr.Fatalf("timed out waiting for %s", patterns)
		}
	}
}

func (tr *trial) buy(number int, data string) {
	tr.do("call", number, "shop:", "buy", map[string]any{"data": data})
}

// logInByName also needs POST /guest, which opens a connection of its own.
func logInByName(host string) func(*trial) {
	return func(tr *trial) {
		tr.dial(host, tr.port, map[string]any{"guest": true})
		tr.see(`["connected",{}]`)
	}
}

// Each slow transfer takes longer than a library waits for a silent node. A library that reconnects because of that never completes it.
var scenarios = map[string]func(tr *trial){
	"only_ipv6":      logInByName("only-ipv6.test"),
	"broken_ipv6":    logInByName("broken-ipv6.test"),
	"dead_addresses": logInByName("dead-addresses.test"),

	"slow_reply": func(tr *trial) {
		tr.connectOver(tr.newLink(13_000, 0), time.Minute)
		tr.do("call", 1, "shop:", "load", map[string]any{})
		tr.see(`["reply",1,"ok"]`)
	},
	"slow_call": func(tr *trial) {
		tr.connectOver(tr.newLink(0, 9000), time.Minute)
		tr.buy(1, noise(55_000))
		tr.see(`["reply",1,"ok",{"purchases":1}]`)
	},
	"slow_view": func(tr *trial) {
		tr.connectOver(tr.newLink(100_000, 0), 9*time.Second) // the view takes longer than that
		tr.do("join", 1, "world:a")
		tr.see(`["reply",1,"ok",{"tiles":"_"}]`)
	},

	"nat_forgets": func(tr *trial) {
		link := tr.newLink(0, 0)
		tr.connectOver(link, time.Minute)
		link.forget(nil)
		began := time.Now()
		tr.buy(1, "")
		tr.see(`["reconnecting"]`)
		tier.CheckTime(tr, tr.Name(), time.Since(began), 6*time.Second)
		tr.see(`["connected",{"resumed":true}]`, `["reply",1,"ok",{"purchases":1}]`)
	},
	"new_source_address": func(tr *trial) {
		link := tr.newLink(0, 0)
		tr.connectOver(link, time.Minute)
		link.forget(net.IPv4(127, 0, 0, 2))
		began := time.Now()
		tr.do("reconnect")
		tr.see(`["reconnecting"]`, `["connected",{"resumed":true}]`)
		if took := time.Since(began); took > 25*time.Second {
			tr.Errorf("the reconnect took %v, as long as without the app's help", took)
		}
	},

	// One purchase is executed, and its reply is lost. A second one cannot be sent. Then the app sleeps three times, offline in between.
	"suspended": func(tr *trial) {
		const timeout, asleep, awake = 12 * time.Second, 8 * time.Second, 2500 * time.Millisecond
		tr.driver = tr.startDriver(tr.T)
		link := tr.newLink(0, 0)
		tr.connectOver(link, timeout)
		for warmUp := range 2 { // afterwards no PONG is on its way
			tr.buy(warmUp, "")
			tr.see(`["reply","_","ok"]`)
		}

		link.loseReplies()
		tr.buy(3, "")
		testkit.Await(tr, "the reply", func() bool { return link.dropped.Load() > 0 })
		link.setOffline(true)
		tr.see(`["reconnecting"]`)
		tr.buy(4, "")
		for range 2 { // a driver may start a call only after the command that follows it
			tr.do("clock")
			tr.see(`["clock"]`)
		}

		for range 2 {
			testkit.Must(tr, tr.driver.process.Signal(syscall.SIGSTOP))
			time.Sleep(asleep)
			testkit.Must(tr, tr.driver.process.Signal(syscall.SIGCONT))
			time.Sleep(awake)
		}
		testkit.Must(tr, tr.driver.process.Signal(syscall.SIGSTOP))
		time.Sleep(5 * time.Second) // the longest pause between two attempts
		link.setOffline(false)
		testkit.Must(tr, tr.driver.process.Signal(syscall.SIGCONT))
		tr.see(`["connected",{"resumed":true}]`, `["reply",3,"ok",{"purchases":3}]`, `["reply",4,"timeout"]`)
		tr.buy(5, "")
		tr.see(`["reply",5,"ok",{"purchases":4}]`)
	},
}

// serveEverywhere runs a node in this process, and returns its port on all addresses. certs is "" for no TLS.
func serveEverywhere(t *testing.T, certs string) (port string) {
	flags := []string{"--listen=[::]:0", "--insecure", "--guests", "--advertise-players=off", "--log-level=error"}
	if certs != "" {
		flags = append(flags, "--tls-cert="+filepath.Join(certs, "cert.pem"), "--tls-key="+filepath.Join(certs, "key.pem"))
	}
	_, port, _ = net.SplitHostPort(serve(t, gamed.Options{Games: []game.Game{shop, worlds}}, flags...))
	return port
}

// TestBadNetworks plays each scenario with each library over each transport, with real nodes. All run at once, because they mostly wait.
func TestBadNetworks(t *testing.T) {
	t.Parallel()
	if runInOwnNetwork(t) {
		return
	}

	certs := writeCertificates(t, time.Hour)
	ca := filepath.Join(certs, "ca.pem")
	plain := serveEverywhere(t, "")
	secure := serveEverywhere(t, certs)
	commands := map[string][]string{
		"go":     {"env", "SSL_CERT_FILE=" + ca, os.Args[0], goDriverArg},
		"python": {tier.RequireProgram(t, "python3", "python3"), "-B", "../../sdk/python/driver.py"},
		"js":     {"env", "NODE_EXTRA_CA_CERTS=" + ca, tier.RequireProgram(t, "node", "nodejs"), "../../sdk/js/driver.js"},
		"csharp": {tier.RequireProgram(t, "mono", "mono-runtime"), compileCSharpDriver(t)},
	}

	var all, logins sync.WaitGroup
	defer all.Wait()
	logins.Add(1)
	defer logins.Done()
	for lib, command := range commands {
		start := func(t *testing.T) *Driver { return program(t, command[0], command[1:]...) }
		driver := start(t)
		for scheme, port := range map[string]string{"tcp": plain, "tls": secure, "wss": secure} {
			for name, play := range scenarios {
				logins.Add(1)
				together(t, &all, fmt.Sprint(lib, "/", scheme, "/", name), func(t *testing.T) {
					arrive := sync.OnceFunc(logins.Done)
					defer arrive()
					awaitOthers := func() {
						arrive()
						logins.Wait()
					}
					play(&trial{T: t, startDriver: start, driver: driver, scheme: scheme, port: port, ca: ca, awaitOthers: awaitOthers})
				})
			}
		}

		if lib == "csharp" { // the others leave this to their platforms
			other := writeCertificates(t, time.Hour)
			expired := writeCertificates(t, -time.Minute)
			for name, c := range map[string]struct{ host, port, certs string }{
				"other_ca":   {host: "localhost", port: secure, certs: other},
				"other_name": {host: "not-in-certificate.test", port: secure, certs: certs},
				"expired":    {host: "localhost", port: serveTLS(t, expired), certs: expired},
			} {
				together(t, &all, "csharp/rejects/"+name, func(t *testing.T) {
					tr := &trial{T: t, driver: driver, scheme: "tls", ca: filepath.Join(c.certs, "ca.pem")}
					tr.dial(c.host, c.port, map[string]any{"errors": true})
					tr.see(`["error","…CERTIFICATE_VERIFY_FAILED"]`)
				})
			}
		}
	}
}

// serveTLS only shakes hands, with a certificate that a node may refuse to load.
func serveTLS(t *testing.T, certs string) (port string) {
	pair, err := tls.LoadX509KeyPair(filepath.Join(certs, "cert.pem"), filepath.Join(certs, "key.pem"))
	testkit.Must(t, err)
	server := httptest.NewUnstartedServer(nil)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.StartTLS()
	t.Cleanup(server.Close)
	_, port, _ = net.SplitHostPort(server.Listener.Addr().String())
	return port
}
