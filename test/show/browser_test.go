//go:build integration && unix

package show

import (
	"context"
	"encoding/csv"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// device is a browser window with storage of its own.
type device struct {
	t    *testing.T
	ctx  context.Context
	name string

	evaluate func(expression string) (string, error)
}

func startBrowser(t *testing.T) context.Context {
	t.Helper()
	path := tier.RequireProgram(t, "chromium", "chromium")
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path),
		chromedp.NoSandbox, chromedp.IgnoreCertErrors, chromedp.Flag("force-prefers-reduced-motion", true))...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	testkit.Must(t, chromedp.Do(ctx))
	return ctx
}

func visit(browser context.Context, t *testing.T, name, url string, width, height int64) *device {
	t.Helper()
	ctx, cancel := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
	t.Cleanup(cancel)
	testkit.Must(t, chromedp.Do(ctx, chromedp.EmulateViewport(width, height)))

	messages := chromedp.Console(ctx)
	go func() {
		for m, err := range messages {
			if err == nil && ctx.Err() == nil {
				log.Printf("%s: %s", name, m.Text)
			}
		}
	}()

	testkit.Must(t, chromedp.Do(ctx, chromedp.Navigate(url)))
	evaluate := func(expression string) (string, error) {
		return chromedp.Run(ctx, chromedp.Evaluate[string](expression))
	}
	return &device{t: t, ctx: ctx, name: name, evaluate: evaluate}
}

func (d *device) do(steps ...chromedp.Action[chromedp.Void]) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.ctx, testkit.Timeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		d.t.Fatalf("%s: %v; it shows:\n%s", d.name, err, d.text("document.body.innerText"))
	}
}

func (d *device) text(expression string) string {
	text, _ := d.evaluate("String(" + expression + ")") // it fails while the page loads
	return text
}

// press waits until an element is visible and nothing covers it, and clicks it. It first opens a menu that holds the element. Finding and
// clicking are one step, because the host's buttons move when the phase changes.
func (d *device) press(selector string) {
	d.t.Helper()
	d.awaitTrue(fmt.Sprintf(`((e) => {
		if (e.hidden || e.matches(":disabled")) return false;
		for (const menu of document.querySelectorAll("details")) if (menu.open !== menu.contains(e)) menu.firstElementChild.click();
		e.scrollIntoView({ block: "nearest" });
		const { x, y, width, height } = e.getBoundingClientRect();
		return e.contains(document.elementFromPoint(x + width / 2, y + height / 2)) && !e.click();
	})(document.querySelector(%q))`, selector))
}

// confirm presses a button and accepts its confirmation dialog.
func (d *device) confirm(selector string) {
	d.t.Helper()
	d.text("confirm = () => true")
	d.press(selector)
}

func (d *device) choose(n int) {
	d.t.Helper()
	d.press(fmt.Sprintf("#choices button:nth-child(%d)", n))
}

// shows waits until the page has all these texts.
func (d *device) shows(texts ...string) {
	d.t.Helper()
	var page string
	if !testkit.Within(testkit.Timeout, func() bool {
		page = d.text("document.body.innerText")
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(page, text) })
	}) {
		d.t.Fatalf("%s: timed out waiting for %q; the page shows:\n%s", d.name, texts, page)
	}
}

// look checks that a player's page or the big screen does not overflow, and takes a screenshot.
func look(phase string, devices ...*device) {
	for _, d := range devices {
		d.t.Helper()
		hidden := d.text(`(main => main.scrollHeight - main.clientHeight + main.scrollWidth - main.clientWidth)(document.querySelector("main"))`)
		if hidden != "0" && !strings.HasPrefix(d.name, "host") {
			d.t.Errorf("%s, %s: overflow = %s pixels, want 0", d.name, phase, hidden)
		}
		if dir := tier.ArtifactDir(d.t); dir != "" {
			png, err := chromedp.Run(d.ctx, chromedp.CaptureScreenshot())
			testkit.Must(d.t, err)
			testkit.Must(d.t, os.WriteFile(filepath.Join(dir, d.name+"-"+phase+".png"), png, 0o644))
		}
	}
}

// secured starts three nodes with tokens, TLS for players, and certificates and keys between them. dir gets ca.pem and two tokens.
func secured(t *testing.T, dir string) *cluster.Nodes {
	t.Helper()
	for _, line := range []string{"certs ca .", "certs node . a b c d", "certs server . players 127.0.0.1", "certs gossip-key gossip.key",
		"token --new-key EdDSA --auth-key-file keys.json"} {
		gamed(t, dir, strings.Fields(line)...)
	}
	for _, name := range []string{"host", "producer"} {
		write(t, dir, name+".token", gamed(t, dir, "token", "--auth-key-file", "keys.json", "--role", "host", name))
	}

	flags := `--auth jwt --guests --auth-key-file @keys.json --tls-cert @players.pem --tls-key @players.key --gossip-key-file @gossip.key
		--mesh-ca @ca.pem --mesh-cert @{node}.pem --mesh-key @{node}.key --data-dir @data-{node}`
	return testkit.StartNodes(t, cluster.NodesOptions{Args: strings.Fields(strings.ReplaceAll(flags, "@", dir+"/"))})
}

// The second question is as long as Kahoot allows: 120 characters, and 75 for a choice.
var questions = "Question,Answer 1,Answer 2,Answer 3,Answer 4,Time limit,Correct answer,Explanation,Picture\n" +
	"\"Which planet\nhas the shortest day?\",Mercury,Earth,Jupiter,Neptune,120,3,Jupiter turns once in less than ten hours.,\n" +
	"Which of these four statements about the long journey of the Arctic tern between its two summers is the one that's true?," +
	"It flies from the Arctic to the Antarctic and back again in every year," +
	"It stays in Greenland and Iceland through the whole of the dark winter," +
	"It crosses the Sahara only by night and rests near the oases in the daytime," +
	"It rides on ships for the greater part of the way along the coast of Africa," +
	"120,2,,\n" +
	"Do you like this sun?,Yes,No,,,120,poll,,\"data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 4 2'>" +
	"<rect width='4' height='2' fill='skyblue'/><circle cx='2' cy='1' r='.6' fill='gold'/></svg>\"\n"

// A host, a screen and three phones play a show on a secured cluster. The host's node is killed during the first question, and a player's
// node during the second. The host continues from another device.
func TestShow_InBrowsers(t *testing.T) {
	long(t)
	dir := t.TempDir()
	nodes := secured(t, dir)
	write(t, dir, "questions.csv", questions)
	addr := func(node string) string { return nodes.Process(node).Players }
	out := gamed(t, dir, "show", "start", "questions.csv", "--title", "Friday quiz", "--prize", "100",
		"--addr", addr("a"), "--tls-ca", "ca.pem", "--token-file", "host.token", "--hosts", "producer", "--read", "0", "--auto-close=false")
	link := func(label, node string) string {
		return strings.Replace(regexp.MustCompile(label + ` +(\S+)`).FindStringSubmatch(out)[1], addr("a"), addr(node), 1)
	}
	browser := startBrowser(t)
	host := visit(browser, t, "host", link("Host", "a"), 390, 664)
	screen := visit(browser, t, "screen", link("Big screen", "c"), 1920, 1080)

	phone := func(name, nick, node string) *device {
		d := visit(browser, t, name, link("Players", node), 390, 664)
		d.shows("Your name")
		look("0-join", d)
		d.do(chromedp.SendKeys("#name", nick+"\r"))
		d.shows("You are in", nick)
		return d
	}

	ann := phone("ann", "Ann", "b")
	twin := phone("twin", "Ann", "c")
	anu := phone("anu", "अनुष्का", "c")

	kill := func(node string) {
		testkit.Must(t, nodes.AwaitHealthy(t.Context(), testkit.Timeout))
		_, err := nodes.Kill(node)
		testkit.Must(t, err)
	}

	screen.shows("3 players")
	testkit.Await(t, "the QR code", func() bool { return screen.text("code.naturalWidth > 0") == "true" })
	host.shows("3 players", "Which planet")
	look("1-lobby", host, screen, ann)

	host.press("#start")
	ann.shows("Question 1 of 3", "Which planet\nhas")
	look("2-question", ann)
	ann.choose(3)
	ann.shows("Your answer is in")
	kill("a")
	twin.shows("Question 1 of 3")
	twin.do(chromedp.KeyEvent("c"))
	anu.choose(1)
	host.shows("3 of 3 have answered")
	anu.do(chromedp.Reload())
	anu.shows("Your answer is in")
	screen.shows("3 answered")
	look("3-answered", host, screen, anu)
	host.confirm("#close")
	ann.shows("Right!", "number 1 of 3", "less than ten hours")
	anu.do(chromedp.Reload())
	anu.shows("It was C", "number 3 of 3")
	screen.shows("less than ten hours")
	host.shows("Next question")
	look("4-result", host, screen, ann, anu)

	testkit.Must(t, nodes.Start(t.Context(), "d", cluster.StartOptions{}))
	laptop := visit(browser, t, "hostwide", link("Host", "c"), 1920, 1080)
	host.shows("another window")
	laptop.press("#next")

	for _, d := range []*device{ann, twin, anu, screen, laptop} {
		d.shows("Question 2 of 3")
	}

	look("5-long", laptop, screen, ann)
	checkNoticeMovesNoChoice(anu)
	kill("b")
	for d, choice := range map[*device]int{ann: 1, twin: 3, anu: 1} {
		d.choose(choice)
		d.shows("Your answer is in")
	}

	laptop.confirm("#close")
	anu.shows("It was B")
	laptop.shows("To correct it")
	laptop.choose(1)
	laptop.choose(2)
	laptop.confirm("#correct")
	anu.shows("Right!")
	screen.shows("अनुष्का")
	look("6-corrected", laptop, screen, anu)

	laptop.press("#next")
	anu.shows("Poll")
	anu.choose(2)
	anu.shows("Your answer is in")
	look("7-poll", screen, anu)
	laptop.confirm("#close")
	laptop.press("#next")
	laptop.shows("Check the winners", "1 winner")
	anu.shows("winners are being found")
	look("8-approval", laptop, screen, anu)
	laptop.confirm("#approve")
	twin.shows("1 winner · 100 coins each", "You are number")
	twin.do(chromedp.Reload())
	twin.shows("1 winner · 100 coins each", "You are number")
	ann.shows("You won 100 coins")
	screen.shows("Congratulations")
	laptop.shows("The show is over")
	look("9-end", laptop, screen, ann, twin)

	file := gamed(t, dir, "show", "export", "--addr", addr("d"), "--tls-ca", "ca.pem", "--token-file", "producer.token")
	checkExport(t, file)
	laptop.text(`URL.createObjectURL = (blob) => { blob.text().then((text) => window.saved = text); return "#" }`)
	laptop.press("#export")
	testkit.Await(t, "the same export from the host's page", func() bool { return laptop.text("window.saved") == file })
}

// checkNoticeMovesNoChoice shows a notice of a stoppage for a moment. If the choices moved, a player would press the wrong one.
func checkNoticeMovesNoChoice(d *device) {
	d.t.Helper()
	const top = "choices.getBoundingClientRect().top"
	before := d.text(top)
	d.text(`waiting.textContent = "Your time is running: answer now. It is sent when you are back online."`)
	look("5-stoppage", d)
	after := d.text(top)
	d.text(`waiting.textContent = ""`)
	if after != before {
		d.t.Errorf("%s: a notice moved the choices from y = %s to %s, want no movement", d.name, before, after)
	}
}

func checkExport(t *testing.T, file string) {
	t.Helper()
	rows, err := csv.NewReader(strings.NewReader(file)).ReadAll()
	testkit.Must(t, err)
	var got []string
	for _, r := range rows {
		got = append(got, strings.Join([]string{r[1], r[2], r[4], r[5], r[6], r[9], r[10], r[13]}, " "))
	}

	slices.Sort(got)
	want := []string{"Ann placed 0 C 1 C 0 ", "Ann winner 100 C 1 A 1 ", "nickname role prize q1_answer q1_right q2_answer q2_right q3_answer",
		"अनुष्का placed 0 A 0 A 1 B"}
	if !slices.Equal(got, want) {
		t.Errorf("exported rows = %q, want %q:\n%s", got, want, file)
	}
}

// The host leads from the hub, and sees both islands. One is cut off, which is half of them, so the show waits until the host gives it up.
func TestIslandsInBrowsers(t *testing.T) {
	tier.Require(t, tier.Full)
	dir := t.TempDir()
	browser := startBrowser(t)
	hub := testkit.StartNodes(t, cluster.NodesOptions{Count: 1, Args: []string{"--guests"}})
	write(t, dir, "questions.csv", questions)

	page := func(nodes *cluster.Nodes, file string) string {
		return "http://" + players(nodes)[0] + "/trivia/" + file + "?show=show..8"
	}
	var phones []*device
	var bridge *exec.Cmd
	var screen *device
	for _, name := range []string{"ann", "bob"} {
		island, err := hub.AddIsland(t.Context())
		testkit.Must(t, err)
		bridge, err = hub.Bridge(t.Context(), island, lead)
		testkit.Must(t, err)
		d := visit(browser, t, name, page(island, ""), 390, 664)
		d.shows("Your name")
		d.do(chromedp.SendKeys("#name", name+"\r"))
		phones = append(phones, d)
		if screen == nil {
			screen = visit(browser, t, "screen", page(island, "screen.html"), 1920, 1080)
		}
	}

	gamed(t, dir, "show", "start", "questions.csv", "--name", "show..8", "--addr", players(hub)[0], "--as", "producer",
		"--read", "0", "--auto-close=false")
	host := visit(browser, t, "host", page(hub, "host.html"), 390, 664)
	ann := phones[0]
	bob := phones[1]
	console := visit(browser, t, "hostconsole", "http://"+hub.Process("a").Admin, 1280, 720)
	host.shows("2 players", "i1", "i2")
	screen.shows("2 players")
	host.press("#start")

	for _, d := range phones {
		d.shows("Question 1 of 3")
		d.choose(3)
	}

	host.shows("2 of 2 have answered")
	testkit.Must(t, bridge.Process.Signal(syscall.SIGSTOP))
	host.confirm("#close")
	host.shows("not connected")
	console.shows("island i1: 1 players", "island i2: 1 players, not connected, counted")
	look("islands-waiting", host, console)
	host.confirm("#islands li:nth-child(3) button")
	ann.shows("Right!", "number 1 of 1")
	testkit.Must(t, bridge.Process.Signal(syscall.SIGCONT))
	bob.shows("You are excused")
	host.shows("not counted")
	look("islands-result", host, screen, bob)
}

// A guest enters a show by its code. A stranger's link does not switch her account without asking, and a revoked host is logged out.
func TestCodesAndLinksInBrowsers(t *testing.T) {
	long(t)
	dir := t.TempDir()
	nodes := secured(t, dir)
	write(t, dir, "questions.csv", questions)
	node := nodes.Process("a")
	out := gamed(t, dir, "show", "start", "questions.csv", "--code", "SESAME", "--prize", "100",
		"--addr", node.Players, "--tls-ca", "ca.pem", "--token-file", "host.token", "--read", "0", "--auto-close=false")
	link := func(label string) string { return regexp.MustCompile(label + ` +(\S+)`).FindStringSubmatch(out)[1] }
	withoutCode, _, _ := strings.Cut(link("Players"), "?")
	browser := startBrowser(t)
	visit(browser, t, "screen", link("Big screen"), 1920, 1080).shows("code=SESAME")

	ann := visit(browser, t, "ann", withoutCode, 390, 664)
	ann.shows("This show has a code")
	ann.do(chromedp.SendKeys("#entryCode", "wrong!\r"))
	ann.shows("That is not this show's code")
	look("code", ann)
	ann.do(chromedp.SendKeys("#entryCode", "sesame\r"))
	ann.shows("Your name")
	ann.do(chromedp.SendKeys("#name", "Annabel\r"))
	ann.shows("You are in", "Annabel")

	open := func(d *device, url string) { d.do(chromedp.Navigate("about:blank"), chromedp.Navigate(url)) }
	strangers := link("Players") + "#" + strings.TrimSpace(gamed(t, dir, "token", "--auth-key-file", "keys.json", "eve"))
	open(ann, strangers)
	ann.shows("Annabel", "logs in as another player")
	look("offer", ann)
	open(ann, link("Players"))
	ann.shows("Annabel")

	twin := visit(browser, t, "twin", link("Players"), 390, 664)
	twin.shows("Your name")
	twin.do(chromedp.SendKeys("#name", "Twin\r"))
	twin.shows("You are in")
	host := visit(browser, t, "host", link("Host"), 390, 664)
	host.press("#start")
	for _, d := range []*device{ann, twin} {
		d.shows("shortest day")
		d.choose(3)
	}
	host.shows("2 of 2")
	host.confirm("#close")
	for _, next := range []string{"Arctic tern", "Do you like"} {
		host.shows(next, "Next question")
		host.confirm("#skip")
	}
	testkit.Await(t, "the last question to be skipped", func() bool { return host.text(`document.getElementById("skip").hidden`) == "true" })
	host.press("#next")
	host.shows("Winners who share an address")
	look("shared", host)

	open(ann, strangers)
	ann.press("#take")
	ann.shows("Your name")

	gamed(t, dir, "revoke", link("Host"), "--admin", nodes.Process("b").Admin)
	host.shows("was revoked")
	fresh := gamed(t, dir, "token", "--auth-key-file", "keys.json", "--role", "host", "host")
	open(host, withoutCode+"host.html#"+strings.TrimSpace(fresh))
	host.shows("Approve and pay")
}
