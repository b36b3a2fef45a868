//go:build integration

package main

import (
	"context"
	"encoding/json"
	"regexp"
	"testing"

	"github.com/chromedp/chromedp"

	"gamed"
	"gamed/game"
	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

func startServer(t *testing.T) (pageURL string, operator *admin.Client) {
	node, err := gamed.New(gamed.Options{Games: []game.Game{matches, profiles, ladders}},
		"--listen=127.0.0.1:0", "--mesh=127.0.0.1:0", "--gossip=127.0.0.1:0", "--admin=127.0.0.1:0", "--log-level=error", "--guests")
	testkit.Must(t, err)
	done := make(chan error)
	go func() { done <- node.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	testkit.Must(t, node.WaitReady(t.Context()))
	return "http://" + node.Addrs().Players + "/mail/", &admin.Client{URL: "http://" + node.Addrs().Admin}
}

func startBrowser(t *testing.T) context.Context {
	tier.RequireProgram(t, "chromium", "chromium")
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"), chromedp.NoSandbox, chromedp.WSURLReadTimeout(testkit.Timeout))...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	return ctx
}

// Two players take turns in one browser, while an operator watches.
func TestMail_PageAndOperator(t *testing.T) {
	url, operator := startServer(t)
	browser := startBrowser(t)
	await := func(pattern string) (match []string) {
		t.Helper()
		testkit.Await(t, pattern, func() bool {
			text, _ := chromedp.Run(browser, chromedp.Evaluate[string]("document.body.innerText")) // it fails during a navigation
			match = regexp.MustCompile(pattern).FindStringSubmatch(text)
			return match != nil
		})
		return match
	}
	run := func(script string) {
		_, err := chromedp.Run(browser, chromedp.Evaluate[bool](script+"; true"))
		testkit.Must(t, err)
	}

	testkit.Must(t, chromedp.Do(browser, chromedp.Navigate(url)))
	var host string
	testkit.Await(t, "the guest's token", func() bool {
		token, _ := chromedp.Run(browser, chromedp.Evaluate[string]("localStorage.mailToken"))
		host, _ = auth.PlayerNamedIn(token)
		return host != ""
	})
	run(`document.querySelector("#create").click()`)
	code := await(`Send the code (\w+)`)[1]
	run(`localStorage.host = localStorage.mailToken; delete localStorage.mailToken; location.reload()`)
	await(code + `\s+your turn`)

	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	var sender string
	testkit.Must(t, admin.Trace.Watch(ctx, operator, host, func(line admin.TraceLine) (bool, error) {
		if line.Text == "tracing "+host {
			run(`document.querySelector("[value='3']").click()`)
		}
		sender = line.From
		return sender == "", nil
	}))
	if sender != "mail:"+code {
		t.Errorf("the trace names the sender %q, want the match", sender)
	}

	run(`localStorage.mailToken = localStorage.host; location.reload()`)
	await(`Stones: 18\s+You must move`)
	run(`document.querySelector("#claim").click()`)
	await("Coins: 10")

	room, err := admin.GetRoomState.Call(t.Context(), operator, admin.RoomStateQuery{Topic: "mail:" + code})
	testkit.Must(t, err)
	player, err := admin.GetPlayerState.Call(t.Context(), operator, admin.PlayerStateQuery{Player: host})
	testkit.Must(t, err)
	shown, _ := json.Marshal([]any{room, player})
	if want := `"deadline":"20.*"AfterPlay","name":"turn".*"ExpireAfter".*"After","name":"reward"`; !regexp.MustCompile(want).Match(shown) {
		t.Errorf("the states are %s, want %s", shown, want)
	}
}
