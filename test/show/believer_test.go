//go:build integration && unix

package show

import (
	"testing"

	"github.com/chromedp/chromedp"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
)

// believe plays a person who does what the page says. She presses the first choice, but not while a notice tells her something else.
func (d *device) believe() {
	d.t.Helper()
	d.awaitTrue("!waiting.textContent || /answer now/.test(waiting.textContent)")
	d.choose(1)
}

// The host removes a player by mistake and lets her back in. Then the only node freezes during one question, and restarts during the next.
func TestPages_BelieverSurvivesFaults(t *testing.T) {
	long(t)
	dir := t.TempDir()
	nodes := testkit.StartNodes(t, cluster.NodesOptions{Count: 1, Args: []string{"--guests", "--data-dir", dir + "/data"}})
	addr := nodes.Process("a").Players
	write(t, dir, "questions.csv", "Question,Answer 1,Answer 2,Time limit,Correct answer\nOne?,Yes,No,60,A\nTwo?,Yes,No,60,A\n")
	gamed(t, dir, "show", "start", "questions.csv", "--addr", addr, "--as", "producer", "--read", "0")

	browser := startBrowser(t)
	pages := "http://" + addr + "/trivia/"
	ann := visit(browser, t, "ann", pages, 390, 664)
	ann.shows("Your name")
	ann.do(chromedp.SendKeys("#name", "Annie\r"))
	screen := visit(browser, t, "screen", pages+"screen.html", 1280, 720)
	host := visit(browser, t, "host", pages+"host.html", 390, 664)
	host.confirm("#arrivals .danger")
	ann.shows("taken you out")
	host.awaitTrue("removed.textContent.includes('Annie')")
	host.press("#removed button")
	ann.shows("You are in")

	play := func(button string, fail, repair func(node string) error) {
		host.press(button)
		ann.awaitTrue("!verdict.textContent && clock.textContent > 0 && clock.textContent < 58") // by now the store has the question
		testkit.Must(t, fail("a"))
		screen.awaitTrue("clock.textContent === '' && /answer now/.test(waiting.textContent)")
		ann.believe()
		ann.shows("Sending your answer")
		testkit.Must(t, repair("a"))
		ann.shows("Right!")
	}
	play("#start", nodes.Freeze, nodes.Thaw)
	play("#next", func(node string) error {
		_, err := nodes.Kill(node)
		ann.shows("Reconnecting")
		return err
	}, func(node string) error {
		return nodes.Start(t.Context(), node, cluster.StartOptions{Args: []string{"--listen", addr}})
	})
}
