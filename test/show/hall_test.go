//go:build integration && unix

package show

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/base/limit"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// pageFiles are what a browser loads for the players' page. It loads the files of one row at the same time.
var pageFiles = [][]string{
	{"trivia/"},
	{"trivia/spartan.woff2", "trivia/style.css"},
	{"trivia/manrope.woff2", "config.json"},
}

// dialFromTheHall names the hall's address in a PROXY header, because loopback has no limits.
func dialFromTheHall(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		_, err = io.WriteString(conn, "PROXY TCP4 203.0.113.7 127.0.0.1 4711 7300\r\n")
	}
	return conn, err
}

func loadFile(ctx context.Context, browser http.RoundTripper, address string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	answer, err := browser.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("%s: %w", address, err)
	}
	defer answer.Body.Close()

	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", address, answer.Status)
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return err
}

// scanAndJoin does what a phone does after it has scanned the code. Its connections stay open until the test ends.
func scanAndJoin(t *testing.T, addr string) error {
	browser := &http.Transport{MaxIdleConnsPerHost: 6}
	browser.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) { return dialFromTheHall(ctx, addr) }
	t.Cleanup(browser.CloseIdleConnections)

	for _, files := range pageFiles {
		errs := make([]error, len(files))
		var loading sync.WaitGroup
		for i, file := range files {
			loading.Go(func() { errs[i] = loadFile(t.Context(), browser, "http://"+addr+"/"+file) })
		}
		loading.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}

	c, err := client.Dial(t.Context(), []string{addr}, client.Options{Guest: true, Dialer: dialFromTheHall, DialTimeout: testkit.Timeout})
	if err != nil {
		return err
	}
	t.Cleanup(func() { c.Close() })
	_, err = c.Call(t.Context(), "trivia:show", "join", nil)
	return err
}

// A hundred phones per second scan the QR code. A browser does not retry a file that failed to load.
func TestHall_BehindOneAddress(t *testing.T) {
	players, err := url.Parse(startLocalShow(t, "--", "--proxy-networks", "127.0.0.0/8")["Players"])
	testkit.Must(t, err)

	count := tier.Pick(300, 300, 1000)
	arrivals := limit.NewLimiter(limit.PerSecond(100, 10))
	loadingPhones := make(chan struct{}, 50) // on a busy machine the phones come more slowly
	var phones sync.WaitGroup
	began := time.Now()
	for i := 0; i < count && !t.Failed(); i++ {
		loadingPhones <- struct{}{}
		testkit.Must(t, arrivals.Wait(t.Context()))
		phones.Go(func() {
			if err := scanAndJoin(t, players.Host); err != nil {
				t.Errorf("phone %d: %v", i, err)
			}
			<-loadingPhones
		})
	}

	phones.Wait()
	t.Logf("%d phones have joined in %v", count, time.Since(began))
	tier.ReportTime(t, "joining with all phones", time.Since(began), 12*time.Second)
}
