//go:build integration

package demo

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"gamed/client"
	"gamed/games/quizzes"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// visitor is a person at the quiz page: a headless Chromium with the size of a phone.
type visitor struct {
	t     *testing.T
	ctx   context.Context
	shots string // directory for screenshots; "" for none
	n     int
}

func visit(t *testing.T, url string, width, height int64) *visitor {
	t.Helper()
	tier.SkipUnderRace(t, "it runs a browser")
	path := tier.RequireProgram(t, "chromium", "chromium")
	ctx, cancel := chromedp.NewContext(t.Context(), chromedp.WithAllocatorOptions(chromedp.ExecPath(path), chromedp.NoSandbox,
		chromedp.DisableGPU, chromedp.WSURLReadTimeout(testkit.Timeout)))
	t.Cleanup(cancel)

	if err := chromedp.Do(ctx); err != nil { // starts the browser, which lives as long as the context of this first call
		t.Fatal(err)
	}

	v := &visitor{t: t, ctx: ctx, shots: tier.ArtifactDir(t)}
	v.do(chromedp.EmulateViewport(width, height, chromedp.EmulateScale(2)), chromedp.Navigate(url))
	return v
}

func (v *visitor) do(steps ...chromedp.Action[chromedp.Void]) {
	v.t.Helper()
	ctx, cancel := context.WithTimeout(v.ctx, testkit.Timeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		v.shot("failed")
		v.t.Fatal(err)
	}
}

// until waits until a condition holds in the page.
func (v *visitor) until(condition string) {
	v.t.Helper()
	ctx, cancel := context.WithTimeout(v.ctx, testkit.Timeout)
	defer cancel()
	poll := chromedp.Poll[bool](condition, chromedp.WithPollingInterval(20*time.Millisecond), chromedp.WithPollingTimeout(testkit.Timeout))
	if _, err := chromedp.Run(ctx, poll); err != nil {
		v.shot("failed")
		v.t.Fatalf("waiting for %s: %v; the page shows: %s", condition, err, v.text("body"))
	}
}

func (v *visitor) text(selector string) string {
	v.t.Helper()
	ctx, cancel := context.WithTimeout(v.ctx, testkit.Timeout)
	defer cancel()
	s, err := chromedp.Run(ctx, chromedp.Evaluate[string](fmt.Sprintf("document.querySelector(%q).innerText", selector)))
	if err != nil {
		v.t.Fatal(err)
	}
	return s
}

// shot takes a screenshot if go test has -artifacts.
func (v *visitor) shot(name string) {
	if v.shots == "" {
		return
	}

	png, err := chromedp.Run(v.ctx, chromedp.CaptureScreenshot())
	if err != nil {
		v.t.Logf("screenshot: %v", err)
		return
	}

	v.n++
	if err := os.WriteFile(filepath.Join(v.shots, fmt.Sprintf("%s-%02d-%s.png", v.t.Name(), v.n, name)), png, 0o644); err != nil {
		v.t.Error(err)
	}
}

// choose presses the correct answer to the open question, or a wrong one.
func (v *visitor) choose(right bool) {
	v.t.Helper()
	text := v.text("#question")
	for _, q := range quizzes.General() {
		if q.Text == text {
			i := q.Answer
			if !right {
				i = (i + 1) % len(q.Choices)
			}
			v.do(chromedp.Click(fmt.Sprintf("#choices button:nth-child(%d)", i+1)))
			return
		}
	}
	v.t.Fatalf("the page shows question %q, want one of quizzes.General", text)
}

// hears waits until the page shows text below the choices.
func (v *visitor) hears(text string) {
	v.t.Helper()
	v.until(fmt.Sprintf("document.querySelector('#note')?.innerText.startsWith(%q)", text))
}

// A visitor misses the first question, answers the second wrongly, and reloads the page. While the third is open, the visitor unplugs the
// node to which the page is connected, and then answers. The answer counts, and the visitor wins.
func TestQuizPage_SurvivesNodeKill(t *testing.T) {
	t.Parallel()
	// The test moves the show on, not the clock. With two bots, any points are enough for one of the three places.
	tm, in, code := demoing(t, "--bots", "2", "--questions", "3", "--seconds", "2m", "--pause", "1m")
	t.Cleanup(func() {
		say(t, in, "quit")
		<-code
		in.Close()
		if t.Failed() {
			t.Logf("the demo:\n%s", tm.out.String())
		}
	})

	testkit.Await(t, "the first question", tm.has("Question 1 of 3"))
	addr := regexp.MustCompile(`--addr (\S+)`).FindStringSubmatch(tm.out.String())[1]
	director, err := client.Dial(t.Context(), []string{addr}, client.Options{Name: "director"})
	testkit.Must(t, err)
	defer director.Close()

	order := func(event string) {
		t.Helper()
		_, err := director.Call(t.Context(), "trivia:demo", event, nil)
		testkit.Must(t, err)
	}

	order("close")
	testkit.Await(t, "the first result", tm.has("Question 1: "))
	order("next")

	v := visit(t, regexp.MustCompile(`in your browser: (\S+)`).FindStringSubmatch(tm.out.String())[1], 390, 844)
	v.until("document.body.dataset.view == 'join'")
	v.shot("join")
	v.do(chromedp.SendKeys("#name", "ann"), chromedp.Click("#enter button"))
	v.until("document.querySelector('#step').innerText == 'Question 2 of 3'")
	v.shot("asked")
	v.choose(false)
	v.hears("Your answer is in")
	v.shot("answered")
	order("close")
	v.until("document.querySelector('#note').className == 'bad'")
	order("next")
	v.do(chromedp.Reload()) // the page resumes the session, and the player is still in the show
	v.until("document.querySelector('#step').innerText == 'Question 3 of 3'")
	before := v.text("#where")
	v.do(chromedp.Click("#kill"))
	v.choose(true)
	v.hears("Your answer is in")
	v.until(fmt.Sprintf("(where => where != %q && where.startsWith('You play on demo-'))(document.querySelector('#where').innerText)", before))
	v.shot("killed")
	order("close")
	v.hears("Right!")
	order("next")
	v.until("document.body.dataset.view == 'end'")
	v.shot("winners")

	if won := v.text("#outcome"); !strings.HasPrefix(won, "You won ") {
		t.Errorf("outcome = %q, want a win", won)
	}
}
