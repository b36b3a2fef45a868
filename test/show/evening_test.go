//go:build integration && unix

package show

import (
	"bufio"
	"encoding/csv"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	server "gamed"
	"gamed/game"
	"gamed/games/trivia"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/protocol"
	shows "gamed/show"
)

// startEvening runs "gamed show start" without a file, with extra environment variables. It returns the host's link.
func startEvening(t *testing.T, dir string, env []string, flags ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testkit.Gamed(t), append([]string{"show", "start"}, flags...)...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), env...)
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // killed when the test's context is canceled

	found := make(chan string, 1)
	go func() {
		for lines := bufio.NewScanner(out); len(found) == 0 && lines.Scan(); {
			if link, ok := strings.CutPrefix(lines.Text(), "  Host "); ok {
				found <- strings.TrimSpace(link)
			}
		}
	}()
	testkit.Await(t, "the host's link", func() bool { return len(found) > 0 })
	return <-found
}

// writeWidePicture writes a PNG of 2,000 × 1,000 pixels that needs several chunks.
func writeWidePicture(t *testing.T, dir, name string) {
	t.Helper()
	picture := image.NewRGBA(image.Rect(0, 0, 2000, 1000))
	for i := range 2000 * 1000 {
		picture.SetRGBA(i%2000, i/2000, color.RGBA{R: uint8(i % 2000 / 8), G: uint8(i / 8000), B: uint8(i%2000 ^ i/2000), A: 255})
	}
	var file strings.Builder
	testkit.Must(t, png.Encode(&file, picture))
	write(t, dir, name, file.String())
}

func (d *device) awaitIdleEditor() {
	d.t.Helper()
	d.awaitTrue("editor.open && !editorBody.disabled")
}

func (d *device) pressInEditor(selector string) {
	d.t.Helper()
	d.awaitIdleEditor()
	d.press(selector)
}

func (d *device) upload(selector, dir, name string) {
	d.t.Helper()
	d.awaitIdleEditor()
	d.do(chromedp.SetUploadFiles(selector, []string{filepath.Join(dir, name)}))
}

// fill enters the values into the fields that match the selector, in order.
func (d *device) fill(selector string, values ...string) {
	d.t.Helper()
	for i, value := range values {
		d.awaitTrue(fmt.Sprintf(`Object.assign(document.querySelectorAll(%q)[%d], {value: %q})
			.dispatchEvent(new Event("input", {bubbles: true}))`, selector, i, value))
	}
}

// addQuestion writes a question whose first choice is correct.
func (d *device) addQuestion(text string, choices ...string) {
	d.t.Helper()
	d.pressInEditor("#addQuestion")
	d.fill("#questionText, #questionChoices textarea", append([]string{text}, choices...)...)
	d.fill("#questionSeconds", "120")
	d.press("#questionChoices input")
	d.press("#saveQuestion")
	d.awaitTrue("!questionDialog.open")
	d.shows(text)
}

func (d *device) openLobby() {
	d.t.Helper()
	d.pressInEditor("#openShow")
	d.awaitTrue("!editor.open")
}

func (d *device) answer(text string) {
	d.t.Helper()
	d.awaitTrue(fmt.Sprintf(`![...choices.children].find((b) => b.innerText.includes(%q) && !b.disabled).click()`, text))
}

// lookAtEditor checks that no dialog is wider than a display. It leaves the viewport at phone size.
func lookAtEditor(phase string, d *device) {
	d.t.Helper()
	for _, size := range [][2]int64{{1920, 1080}, {320, 568}, {390, 664}} {
		d.do(chromedp.EmulateViewport(size[0], size[1]))
		d.awaitTrue(`[editor, questionDialog].every((e) => e.scrollWidth <= e.clientWidth)`)
		look(fmt.Sprint(phase, "-", size[0]), d)
	}
}

func TestShow_TwiceFromBrowserOnly(t *testing.T) {
	long(t)
	dir := t.TempDir()
	writeWidePicture(t, dir, "paris.png")
	write(t, dir, "first.csv", "Question,Answer 1,Answer 2,Time limit,Correct answer,Picture\n"+
		"Which city is this?,Rome,Paris,120,2,photos/paris.png\nBroken?,yes,no,120,7,\nLargest ocaen?,Arctic,Pacific,120,2,\n"+
		"Llanfairpwllgwyngyllgogerychwyrndrobwllllantysiliogogogoch?,yes,no,120,1,\n")
	write(t, dir, "second.csv", "Frage;Richtig;Falsch;Notiz;Zeit\nHöchster Berg?;Everest;Zugspitze;leicht;120\n")
	link := startEvening(t, dir, nil, "--listen", "127.0.0.1:0", "--title", "Pub night", "--read", "0")
	site, _, _ := strings.Cut(link, "/trivia/")
	browser := startBrowser(t)
	host := visit(browser, t, "host", link, 390, 664)
	ann := visit(browser, t, "ann", site, 390, 664)
	host.shows("New show")
	lookAtEditor("1-empty", host)

	host.upload("#files", dir, "first.csv")
	host.shows("3 questions", "line 3: skipped", "the picture photos/paris.png is missing")
	lookAtEditor("2-warnings", host)
	host.upload("#files", dir, "paris.png")
	host.awaitTrue("warnings.children.length == 1")
	host.do(chromedp.Reload())
	host.openLobby()

	ann.enterName("Ann")
	bob := visit(browser, t, "bob", site, 390, 664)
	bob.enterName("Bob, Jr.")
	host.shows("Pub night", "2 players")
	host.press("#start")
	ann.awaitTrue(`picture.naturalWidth == 1600 && !picture.src.includes("paris")`)
	ann.answer("Rome")
	bob.answer("Paris")
	host.shows("Next question")
	editRunningShow(host, dir)

	for _, right := range []string{"Pacific", "=1+1"} {
		host.press("#next")
		ann.answer(right)
		host.shows("1 of 2 have answered")
		bob.answer(right)
	}
	host.press("#next")
	host.shows("The show is over")
	look("5-over", host)
	results := gamed(t, dir, "show", "export", "--addr", strings.TrimPrefix(site, "http://"), "--data-dir", "gamed-show")
	checkRankedResults(t, results)

	host.catchDownloads()
	host.press("#edit")
	host.upload("#files", dir, "second.csv")
	host.shows("What is in each column?", "Zugspitze")
	host.pressInEditor("#readColumns")
	host.shows("choose one column for the question")
	host.fill("#columns select", "question", "right", "choice", "", "time")
	lookAtEditor("6-columns", host)
	host.pressInEditor("#readColumns")
	host.shows("✓  Everest")
	host.fill("#showTitle, #showKind", "Second round", "elimination")
	host.openLobby()
	testkit.Await(t, "the results of the first show", func() bool { return host.text("saved.csv") == results })
	host.awaitTrue(`saved.json.includes("Largest ocean?")`)

	ann.shows("Second round", "You are in")
	host.press("#start")
	ann.answer("Everest")
	bob.answer("Zugspitze")
	host.press("#next")
	host.shows("The show is over", "1 winner")
	ann.shows("You won")
}

func editRunningShow(host *device, dir string) {
	host.t.Helper()
	host.press("#edit")
	host.shows("line 3: skipped", "ocaen")
	host.awaitIdleEditor()
	host.awaitTrue(`!questionList.firstChild.querySelector("button")`)
	lookAtEditor("3-list", host)

	host.press("#questionList > :nth-child(2) .change")
	host.fill("#questionText", "Largest ocean?")
	host.upload("#questionPicture", dir, "paris.png")
	host.awaitTrue("questionPreview.naturalWidth == 1600")
	lookAtEditor("4-form", host)
	host.pressInEditor("#saveQuestion")
	host.awaitTrue("!questionDialog.open")

	host.text("confirm = () => true")
	host.pressInEditor("#questionList > :nth-child(3) .danger")
	host.shows("2 questions")
	host.addQuestion(`Which is "two"?`, "=1+1", "=1+2")
	host.pressInEditor("#closeEditor")
}

func checkRankedResults(t *testing.T, file string) {
	t.Helper()
	rows, err := csv.NewReader(strings.NewReader(file)).ReadAll()
	testkit.Must(t, err)
	var got strings.Builder
	for _, row := range rows {
		fmt.Fprintln(&got, row[1], row[len(row)-4:])
	}

	const want = `nickname [rank 1. Which city is this? 2. Largest ocean? 3. Which is "two"?]
Bob, Jr. [1 Paris Pacific '=1+1]
Ann [2 Rome Pacific '=1+1]
`
	if got.String() != want {
		t.Errorf("exported results:\n%s\nwant these names, ranks and answers:\n%s", file, want)
	}
}

// The node through which the show was opened dies before anybody has asked for its PIN or its picture.
func TestShow_PINAndPicturesSurviveFailover(t *testing.T) {
	long(t)
	dir := t.TempDir()
	nodes := secured(t, dir)
	writeWidePicture(t, dir, "paris.png")
	write(t, dir, "quiz.csv", "Question,A,B,Time,Correct,Picture\nWhere?,Rome,Paris,120,2,paris.png\nAnd this?,Oslo,Bern,120,1,lost.png\n")
	token := gamed(t, dir, "token", "--auth-key-file", "keys.json", "--role", "host", "--topic", "trivia:friday", "eva")
	write(t, dir, "eva.token", token)
	gamed(t, dir, "show", "start", "quiz.csv", "--name", "friday",
		"--addr", nodes.Process("a").Players, "--tls-ca", "ca.pem", "--token-file", "eva.token")
	testkit.Must(t, nodes.AwaitHealthy(t.Context(), testkit.Timeout))
	_, err := nodes.Kill("a")
	testkit.Must(t, err)

	browser := startBrowser(t)
	site := func(node string) string { return "https://" + nodes.Process(node).Players }
	screen := visit(browser, t, "screen", site("b")+"/trivia/screen.html?show=friday", 1920, 1080)
	screen.shows("PIN")
	ann := visit(browser, t, "ann", site("c")+"/?pin=12", 320, 568)
	testkit.Await(t, "a wrong PIN to be rejected", func() bool {
		ann.do(chromedp.Reload()) // the node may not be ready during the failover
		return strings.Contains(ann.text("document.body.innerText"), "No show has this PIN")
	})
	look("pin", screen, ann)
	ann.do(chromedp.SendKeys("#pin", regexp.MustCompile(`\d{6}`).FindString(screen.text("address.innerText"))+"\r"))
	ann.enterName("Ann")

	host := visit(browser, t, "host", site("b")+"/trivia/host.html?show=friday&lang=de#"+strings.TrimSpace(token), 390, 664)
	host.press("#edit")
	host.shows("Fragen hochladen", `the picture "lost.png" is left out`)
	lookAtEditor("german", host)
	host.pressInEditor("#closeEditor")
	host.press("#start")
	for _, d := range []*device{ann, screen} {
		d.awaitTrue("picture.naturalWidth == 1600")
	}

	host.text(`import("./editor-texts.js").then((m) => window.keys = Object.values(m.editorLanguages).map((l) => String(Object.keys(l))))`)
	host.awaitTrue("window.keys.length == 4 && new Set(window.keys).size == 1")
}

type wallet struct{ Gems int64 }

// A studio's server has no bank, and no command prepares the show. Its wallet rejects the prize until an operator retries it.
func TestShow_OnCustomServer(t *testing.T) {
	long(t)
	repaired := make(chan struct{}, 1)
	wallets := game.Game{Name: "wallet", Player: game.PlayerOf(
		game.OnDeliver("credit", func(w *wallet, _ *game.PlayerContext, in trivia.Credit) error {
			if len(repaired) == 0 {
				return game.Refuse(protocol.CodeForbidden, "the wallet is frozen")
			}
			w.Gems += in.Amount
			return nil
		}))}
	options := server.Options{Games: []game.Game{wallets}, Extensions: []server.Extension{shows.New(shows.Options{Prizes: "wallet:"})}}
	node, err := server.New(options, cluster.OnLoopback...)
	testkit.Must(t, err)
	ended := make(chan error, 1)
	go func() { ended <- node.Run(t.Context()) }()
	t.Cleanup(func() { <-ended })
	testkit.Must(t, node.WaitReady(t.Context()))

	browser := startBrowser(t)
	pages := "http://" + node.Addrs().Players + "/trivia/"
	host := visit(browser, t, "host", pages+"host.html", 390, 664)
	host.addQuestion("Two and two?", "four", "five")
	host.fill("#showPrize", "777")
	host.openLobby()
	ann := visit(browser, t, "ann", pages, 390, 664)
	ann.enterName("Ann")
	host.press("#start")
	ann.answer("four")
	host.press("#next")
	host.confirm("#approve")
	host.shows("Prizes not paid yet: 1")
	ann.shows("You won!", "Your prize could not be paid")

	operate := func(args ...string) string { return gamed(t, "", append(args, "--admin", node.Addrs().Admin)...) }
	var letter []string
	testkit.Await(t, "the dead letter", func() bool {
		letter = regexp.MustCompile(`"id": ?"([^"]+)"`).FindStringSubmatch(operate("deadletters", "-o", "json"))
		return letter != nil
	})
	repaired <- struct{}{}
	operate("deadletters", "retry", letter[1])
	winner := ann.text("JSON.parse(localStorage.player).name")
	testkit.Await(t, "the prize", func() bool { return regexp.MustCompile(`"gems": ?777`).MatchString(operate("state", winner)) })
}
