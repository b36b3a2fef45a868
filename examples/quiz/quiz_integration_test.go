//go:build integration

package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"gamed"
	"gamed/game"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

func TestQuiz_ExactWithKilledNode(t *testing.T) {
	tier.Require(t, tier.Full)
	binary := filepath.Join(t.TempDir(), "quiz")
	for _, command := range [][]string{{"go", "build", "-o", binary}, {binary, "load", "--fault", "16s:kill n2"}} {
		if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", command, err, out)
		}
	}
}

func TestQuiz_Page(t *testing.T) {
	tier.RequireProgram(t, "chromium", "chromium")
	all := questions
	questions = all[:1]
	t.Cleanup(func() { questions = all })

	node, err := gamed.New(gamed.Options{Games: []game.Game{quiz}},
		"--listen=127.0.0.1:0", "--mesh=127.0.0.1:0", "--gossip=127.0.0.1:0", "--admin=127.0.0.1:0", "--log-level=error", "--guests")
	testkit.Must(t, err)
	done := make(chan error)
	go func() { done <- node.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	testkit.Must(t, node.WaitReady(t.Context()))

	ctx, cancel := chromedp.NewExecAllocator(t.Context(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"), chromedp.NoSandbox, chromedp.WSURLReadTimeout(testkit.Timeout))...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)

	await := func(want string) {
		t.Helper()
		testkit.Await(t, want, func() bool {
			text, _ := chromedp.Run(ctx, chromedp.Evaluate[string]("document.body.innerText")) // it fails during a navigation
			return strings.Contains(text, want)
		})
	}
	click := func(label string) {
		t.Helper()
		await(label)
		script := fmt.Sprintf(`[...document.querySelectorAll("button")].find((b) => b.textContent === %q).click(); true`, label)
		_, err := chromedp.Run(ctx, chromedp.Evaluate[bool](script))
		testkit.Must(t, err)
	}

	url := "http://" + node.Addrs().Players + "/quiz/"
	testkit.Must(t, chromedp.Do(ctx, chromedp.Navigate(url+"#host")))
	click("Start")
	click("Jupiter")
	await("Jupiter: 1 (correct)")
	await("You have 100 points, and rank 1.")

	testkit.Must(t, chromedp.Do(ctx, chromedp.Navigate(url+"?reloaded#host")))
	await("You have 100 points, and rank 1.")
	const script = `document.querySelector("[aria-pressed=true]").innerText.startsWith("Jupiter") &&
		document.querySelector("#best").innerText.startsWith(sessionStorage.nickname)`
	testkit.Await(t, "the chosen answer and the nickname", func() bool {
		isShown, _ := chromedp.Run(ctx, chromedp.Evaluate[bool](script)) // it fails until the room's view has come
		return isShown
	})
	click("Play again")
	await("Answers: 0")
}
